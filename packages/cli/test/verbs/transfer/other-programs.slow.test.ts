/** Imports the files of other programs as keys, SQL rows and CQL rows, and follows the advice. */
import { PassThrough } from 'node:stream'
import { CassioClient } from '@cassiopeia/client'
import { type LoopbackCluster, startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES, COMMAND_DEADLINES, until } from '../../../../../test/integration/world'
import { main } from '../../../src/main'
import { makeIo } from '../../../src/process/io'

type Kind = 'keys' | 'sql' | 'cql'

const KINDS: Kind[] = ['keys', 'sql', 'cql']
const TABLES: Kind[] = ['sql', 'cql']
const LAMP = [['a', 'Lamp']]

let cluster: LoopbackCluster
let client: CassioClient
let prefixes = 0

beforeAll(async () => {
  cluster = await startCluster({ nodes: 1, node: { partitionBits: 10, sync: 'none' } })
  client = new CassioClient({ contactPoints: cluster.contactPoints, ...CLIENT_DEADLINES })
  await client.connect()
  const table = 'items (id text PRIMARY KEY, full_name text, size double)'
  await until('a leader', () => client.cql.execute(`CREATE TABLE IF NOT EXISTS ${table}`))
  await client.sql.applySchema(
    'CREATE TABLE items (id TEXT PRIMARY KEY, full_name TEXT, size REAL) STRICT',
  )
})
afterAll(async () => {
  await client.disconnect()
  await cluster.close()
})

/** Imports into an empty target. Returns all that the command prints. */
async function load(kind: Kind, text: string, ...flags: string[]): Promise<string> {
  if (kind === 'sql') await client.sql.write('DELETE FROM items')
  for (const [id] of kind === 'cql' ? await rowsOf(kind) : []) {
    await client.cql.execute(`DELETE FROM items WHERE id = '${id}'`)
  }
  const command = {
    keys: `import - ${flags.includes('--key') ? '' : '--key id '}--prefix ${++prefixes}/`,
    sql: 'sql --import - --into items',
    cql: 'import - --table items',
  }[kind]
  const environment = COMMAND_DEADLINES
  let printed = ''
  const output = new PassThrough().on('data', (chunk) => {
    printed += chunk
  })
  await main(
    [...command.split(' '), ...flags, '--contact', cluster.contactPoints[0]!],
    makeIo({ input: new PassThrough().end(text), output, errors: output, environment }),
  )
  return printed
}

/** Returns the id and `column` of each row. For keys, it returns the id and all fields. */
async function rowsOf(kind: Kind, column = 'full_name'): Promise<unknown[][]> {
  const query = `SELECT id, ${column} FROM items`
  if (kind === 'sql') return (await client.sql.queryValues(query)).rows.map((row) => [...row])
  if (kind === 'cql') return (await client.cql.execute(query)).rows.map(Object.values).sort()
  const rows: unknown[][] = []
  for (const id of ['a', 'b', 'c']) {
    const value = await client.get<object>(`${prefixes}/${id}`)
    if (value) rows.push([id, ...Object.values(value)])
  }
  return rows
}

/** Returns a flag and its value from a message, as a shell would pass them. */
function advised(printed: string, flag: string): string[] {
  const [, inQuotes, bare] = new RegExp(`${flag} (?:'([^']*)'|([\\w,=]*\\w))`).exec(printed)!
  return [flag, inQuotes ?? bare!]
}

test.each(KINDS)('import of %s: other names: the advised --header skips them', async (kind) => {
  const [text, columns] = ['Article no,Title\na,Lamp\n', ['--columns', 'id,full_name']]
  expect(await load(kind, text)).toContain('--columns')
  expect(await load(kind, text, ...columns)).toContain('--header')
  await load(kind, text, ...columns, '--header')
  expect(await rowsOf(kind)).toEqual(LAMP)
  await load(kind, `Stock\n\n${text}`, '--rename', 'Article no=id,Title=full_name')
  expect(await rowsOf(kind)).toEqual(LAMP)
})

test.each(TABLES)('import of %s: unknown columns: the advised flags work', async (kind) => {
  const text = 'id,x,"Price, net",fullName\na,1,2,Lamp\n'
  await load(kind, text, ...advised(await load(kind, text, '--omit', 'x'), '--omit'))
  expect(await rowsOf(kind)).toEqual(LAMP)
  const [flag, pairs] = advised(await load(kind, text, '--omit', 'x'), '--rename')
  await load(kind, text, '--omit', 'x', flag!, pairs!.replace('COLUMN', 'size'))
  expect(await rowsOf(kind, 'size')).toEqual([['a', 2]])
})

test.each(KINDS)('import of %s: a misspelled --omit: refused with the names', async (kind) => {
  const printed = await load(kind, 'id,secret\na,1\n', '--omit', 'secert')
  expect(printed).toMatch(/no column "secert".*id, secret/s)
  expect(await rowsOf(kind)).toEqual([])
})

test.each<Kind>(['keys', 'cql'])(
  'import of %s: JSON: fields are omitted and renamed',
  async (kind) => {
    const text = '{"_id":{"$oid":["}\'",{}]},"id":"a","title":"Lamp","__v":0}\n'
    const rename = ['--rename', 'title=full_name']
    if (kind === 'cql')
      expect(advised(await load(kind, text, ...rename), '--omit')[1]).toBe('_id,__v')
    expect(await load(kind, text, '--columns', 'id,-')).toMatch(/--columns is for CSV.*--omit/s)
    expect(await load(kind, text, ...rename, '--omit', '_id,__v,x')).toContain('the field "x"')
    expect(await rowsOf(kind)).toEqual(LAMP)
  },
)

test.each(KINDS)('import of %s: \\N: the advised --null reads it, unless quoted', async (kind) => {
  const text = 'id\tfull_name\na\t\\N\nb\t"\\N"\nc\t\n'
  await load(kind, text, ...advised(await load(kind, text), '--null'))
  expect(await rowsOf(kind)).toEqual([
    ['a', null],
    ['b', '\\N'],
    ['c', ''],
  ])
})

test.each(TABLES)('import of %s: \\N and inf as numbers: null and infinity', async (kind) => {
  const text = 'id,size\na,\\N\nb,inf\nc,-Inf\n'
  await load(kind, text, ...advised(await load(kind, text), '--null'))
  expect(await rowsOf(kind, 'size')).toEqual([
    ['a', null],
    ['b', Infinity],
    ['c', -Infinity],
  ])
})

test.each(KINDS)("import of %s: pandas' index: left out, or renamed", async (kind) => {
  const text = ',id,full_name\n0,a,Lamp\n'
  const printed = await load(kind, text)
  if (kind === 'keys') await load(kind, text, ...advised(printed, '--omit'))
  expect(await rowsOf(kind)).toEqual(LAMP)
  expect(printed).toContain('--rename column1=')
  const byIndex = ',full_name\na,Lamp\n'
  const flag = kind === 'keys' ? "--key(?= '')" : '--rename'
  const [, value] = advised(await load(kind, byIndex), flag)
  await load(kind, byIndex, kind === 'keys' ? '--key' : flag, value!)
  expect(await rowsOf(kind)).toEqual(LAMP)
})

test.each(KINDS)(
  'import of %s: --dry-run: lists bad rows in order, up to a bound',
  async (kind) => {
    const bad = kind === 'keys' ? ',1' : 'b,x'
    const printed = await load(kind, `id,size\n${bad}\na,1\nc,1,2\n`, '--dry-run')
    expect(printed).toMatch(/2 rows cannot be imported:\n +line 2.*\n +line 4/)
    expect(await rowsOf(kind)).toEqual([])
    const many = await load(kind, `id,size\n${`${bad}\n`.repeat(1_100)}`, '--dry-run')
    expect(many).toMatch(/at least 1,001 rows.*line 21\b[^\n]*\n +and 980 more\n +reading stopped/s)
  },
)

test('import of keys: too many elements: refused before the rest is parsed', async () => {
  const list = `[${'1,'.repeat(3_000_001)}oops`
  const refusal = /more than 1000000 elements/
  expect(await load('keys', `{"id":"a","v":${list}`)).toMatch(refusal)
  const cell = `id,v\na,"${list.slice(-2_100_000)}"`
  expect(await load('keys', cell, '--value', 'v', '--as', 'json')).toMatch(refusal)
})

test('import of keys: --dry-run: lists keys and values that are too large', async () => {
  const text = `id,v\n${'k'.repeat(65_535)},1\na,1\nb,${'é'.repeat(8 * 1024 * 1024 + 1)}\n`
  const printed = await load('keys', text, '--value', 'v', '--dry-run')
  expect(printed).toMatch(/2 rows cannot.*\n +line 2.*the key has more.*\n +line 4.*the value has/)
})
