import type { FoundColumn, FoundTable } from '../../src/cassandra/read-schema'
import { formatCassandra, readCassandraUrl } from '../../src/cassandra/source-url'
import { SchemaTranslator } from '../../src/cassandra/translate-schema'

function column(name: string, type: string, kind: FoundColumn['kind'] = 'regular'): FoundColumn {
  return { name, type, kind, position: 0, isDescending: false, isMasked: false }
}

const KEY = column('k', 'int', 'partition_key')
const CLUSTERING = column('c', 'text', 'clustering')
const SASI = new Map([
  ['target', 'v'],
  ['class_name', 'org.apache.cassandra.index.sasi.SASIIndex'],
])
const TYPES = [
  { name: 'odd', fields: [['v', "'x.Y'"]] as const },
  { name: 'date', fields: [['y', 'int']] as const },
]

test.each<[string, Partial<FoundTable>, string[], string | undefined]>([
  [
    'a view with a function of its own, and triggers',
    {
      views: [{ name: 'v', columns: [KEY], row: { where_clause: 'k = ks.f(1)' } }],
      triggers: ['g'],
    },
    ['triggers', 'views'],
    'k int, v text,',
  ],
  [
    'a custom type in a type',
    { columns: [KEY, column('e', 'frozen<odd>')] },
    ['types'],
    '(k int, P',
  ],
  [
    'a vector with a custom index',
    {
      columns: [KEY, column('v', 'vector<float, 2>')],
      indexes: [{ name: 'i', isCustom: true, options: SASI }],
    },
    ['indexes'],
    'v vector<float, 2>,',
  ],
  ['a type named date', { columns: [KEY, column('d', 'frozen<"date">')] }, [], 'd frozen<"date">'],
  ['a custom key', { columns: [column('k', "'x.Y'", 'partition_key')] }, ['types'], undefined],
  ['a mask', { columns: [KEY, { ...column('v', 'text'), isMasked: true }] }, ['masks'], 'v text,'],
  ['SASI', { indexes: [{ name: 'i', isCustom: true, options: SASI }] }, ['indexes'], 'v text,'],
  ['cdc', { row: { cdc: true, comment: "it's" } }, ['options'], "WITH comment = 'it''s'"],
  [
    'options of 3.11',
    {
      row: {
        speculative_retry: '99PERCENTILE',
        read_repair_chance: 0,
        min_index_interval: 4096,
        max_index_interval: 8192,
      },
    },
    [],
    '8192',
  ],
  [
    'a compact table without clustering',
    {
      flags: [],
      columns: [KEY, CLUSTERING, column('s', 'int', 'static'), column('value', 'blob')],
    },
    ['compact'],
    '(k int, s int, PRIMARY KEY ((k)))',
  ],
  [
    'a compact table without values',
    { flags: ['dense'], columns: [KEY, CLUSTERING, column('', 'empty')] },
    ['compact'],
    '(k int, c text, PRIMARY KEY ((k), c))',
  ],
  ['super columns', { flags: ['super', 'dense'] }, ['compact'], undefined],
])('schema of Cassandra: %s', (_, changes, kinds, part) => {
  const table: FoundTable = {
    ...{ name: 't', flags: ['compound'], row: {}, columns: [KEY, column('v', 'text')] },
    ...{ indexes: [], triggers: [], views: [], ...changes },
  }
  const source = {
    name: 'ks',
    replication: new Map(),
    tables: [table],
    types: TYPES,
    functions: [],
  }
  const translator = new SchemaTranslator(source, 'ks')
  const statements = translator.translate(table)?.statements
  expect(statements).toEqual(part && [expect.stringContaining(part)])
  expect(translator.gaps.map(({ kind }) => kind)).toEqual(kinds)
})

test.each<[string[], string[]]>([
  [[], []],
  [['views'], ['views']],
  [['indexes'], []],
])('schema of Cassandra: accepting %j: omits %j', (accepted, kinds) => {
  const index = (name: string, rest: Record<string, string> = {}) => {
    const options = new Map<string, string>(
      Object.entries({ class_name: 'sai', target: name, ...rest }),
    )
    return { name, isCustom: true, options }
  }
  const table: FoundTable = {
    ...{ name: 't', flags: ['compound'], row: {}, triggers: [] },
    columns: [KEY, column('a', 'text'), column('b', 'text'), column('c', 'vector<float, 2>')],
    indexes: [index('a'), index('b', { case_sensitive: 'false' }), index('c')],
    views: [{ name: 'v', columns: [KEY], row: { where_clause: 'k IS NOT NULL' } }],
  }
  const source = { name: 'ks', replication: new Map(), tables: [table], types: [], functions: [] }
  const translator = new SchemaTranslator(source, 'ks', { accepted })
  expect(translator.translate(table)?.statements).toHaveLength(5 - kinds.length)
  expect(translator.gaps.map(({ kind }) => kind)).toEqual(kinds)
})

test('address of Cassandra: no text repeats the password', () => {
  const address = readCassandraUrl('cassandras://ann:hush%2F@[::1]/shop')
  expect(address).toMatchObject({ user: 'ann', password: 'hush/', host: '::1', isEncrypted: true })
  expect(formatCassandra(address)).toBe('cassandras://[::1]:9042/shop')
  for (const rest of ['@h', '/@h/ks', '%@h/ks', '@h/ks?x', '@h:0/ks', '@a,b/ks']) {
    expect(() => readCassandraUrl(`cassandra://ann:hush${rest}`)).toThrow(/^(?!.*hush)this is not/)
  }
})
