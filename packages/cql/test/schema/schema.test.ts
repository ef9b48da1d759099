import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { keyspaceId } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode } from '../../src/common/errors'
import {
  decodeSchema,
  describeSchema,
  editForRestore,
  editSchema,
  encodeSchema,
  type RestoreEdit,
  SCHEMA_BYTES_MAX,
  type Schema,
  type StoredSchema,
  schemaChanges,
  schemaFromStatements,
  schemaOf,
  schemaRows,
  storedSchemaOf,
  type TableStatement,
} from '../../src/schema'
import { type DescribeStatement, parseStatement } from '../../src/syntax'
import { toJson } from '../../src/types'

/** The text files beside this one are the answers of Cassandra 5.0.9. */
const recorded = (name: string) => readFileSync(join(__dirname, `${name}.txt`), 'utf8')

const KEYSPACE = { name: 'd', id: keyspaceId({ count: 1, number: 1 }), replicationFactor: 1 }

/** A stored schema that passes through its encoding after each edit. */
class Edited {
  stored: StoredSchema = { lastNumber: 0, keyspaces: [] }
  schema: Schema = schemaOf(this.map())
  warnings: string[] = []

  constructor(...statements: string[]) {
    for (const text of statements) this.run(text)
  }

  map() {
    const { lastNumber, keyspaces } = this.stored
    const cqlSchema = { lastNumber, content: encodeSchema(keyspaces), edits: Buffer.alloc(0) }
    const member = { id: '', address: '', rack: '', datacenter: 'dc1', weight: 1 }
    const members = [{ ...member, state: 'normal' as const }]
    return { epoch: 1, members, replicationFactor: 1, keyspaces: [KEYSPACE], cqlSchema }
  }

  /** @returns the events that other clients get. */
  run(text: string): string[] {
    const { schema } = editSchema(this.stored, parseStatement(text).statement as TableStatement, {
      keyspaceIds: new Map([['d', KEYSPACE.id]]),
      keyspace: undefined,
      wallMs: 5_000,
      tableId: String(this.stored.lastNumber).padStart(32, '0'),
      warn: (message) => this.warnings.push(message),
    })
    return this.set(schema)
  }

  restore(edit: RestoreEdit): string[] {
    return this.set(editForRestore(this.stored, edit, 'd'))
  }

  private set(stored: StoredSchema): string[] {
    const before = this.schema
    this.stored = stored
    this.stored = storedSchemaOf(this.map())
    this.schema = schemaOf(this.map(), before)
    return schemaChanges(before, this.schema).map((each) => `${each.change} ${each.name}`)
  }
}

function outcomeOf(work: () => unknown): string {
  try {
    work()
    return 'ok'
  } catch (error) {
    if (!(error instanceof CqlError)) throw error
    return Object.entries(CqlErrorCode).find(([, code]) => code === error.code)![0]
  }
}

function described(schema: Schema, text: string, keyspace?: string): string[][] {
  const statement = parseStatement(text).statement as DescribeStatement
  const { rows } = describeSchema(statement, schema, { keyspace, clusterName: 'test' })
  return rows.map((row) => row.map(String))
}

test('schema: recorded statements: outcomes, DESCRIBE and system_schema equal those of Cassandra', () => {
  const edited = new Edited()
  const outcomes = recorded('statements').replace(
    /^\w+ +(.*)$/gm,
    (_, text: string) => outcomeOf(() => edited.run(text)).padEnd(14) + text,
  )
  expect(outcomes).toBe(recorded('statements'))
  const { schema } = edited
  const elements = described(schema, 'describe keyspace d')
  const texts = elements.map((row) => `${row.slice(0, 3).join(' ')}\n${row[3]}\n`)
  expect(texts.join('')).toBe(recorded('described'))
  const rows = ['keyspaces', 'types', 'columns', 'dropped_columns', 'indexes'].flatMap((name) => {
    const table = schema.table('system_schema', name)
    const own = schemaRows(schema, table).filter(([keyspace]) => String(keyspace) === 'd')
    return own.map((row) =>
      table.columns.map(({ name, type, index }) => `"${name}": ${toJson(type, row[index]!)}`),
    )
  })
  expect(rows.map((fields) => `{${fields.join(', ')}}\n`).join('')).toBe(recorded('rows'))
  const again = schemaFromStatements(elements.map((row) => row[3]!))
  expect(described(again, 'describe keyspace d')).toEqual(elements)
})

test('schema: options of Cassandra 4: are stored as 5.0 spells them', () => {
  const textOf = (options: string) => {
    const { schema } = new Edited(`create table d.t (a int primary key) with ${options}`)
    return described(schema, 'describe d.t')[0]![3]
  }
  const compressed = (options: string) => textOf(`compression = ${options}`)
  expect(compressed("{'sstable_compression': 'SnappyCompressor', 'chunk_length_kb': 64}")).toBe(
    compressed("{'class': 'SnappyCompressor', 'chunk_length_in_kb': 64}"),
  )
  expect(compressed("{'sstable_compression': ''}")).toBe(compressed("{'enabled': false}"))
  expect(compressed("{'class': 'LZ4Compressor', 'crc_check_chance': 0.5}")).toBe(
    textOf('crc_check_chance = 0.5'),
  )
  for (const wrong of [
    "'sstable_compression': ''",
    "'chunk_length_kb': 3",
    "'crc_check_chance': 2",
  ]) {
    expect(outcomeOf(() => compressed(`{'class': 'LZ4Compressor', ${wrong}}`))).toBe('config')
  }
  expect(
    textOf("compaction = {'class': 'DateTieredCompactionStrategy', 'base_time_seconds': 60}"),
  ).toContain('compaction.DateTieredCompactionStrategy')
})

test('schema: DESCRIBE: finds what each form names', () => {
  const { schema } = new Edited(
    'create type d.u (a int)',
    'create table d.t (a int primary key, b int, c int)',
    'create index i on d.t (b)',
    'alter table d.t drop c',
  )
  const names = (text: string, keyspace?: string) =>
    described(schema, text, keyspace).map((row) => row[2])
  expect(names('describe schema')).toEqual(['d', 'u', 't', 'i'])
  expect(names('describe full schema')).toContain('peers_v2')
  expect(names('describe keyspaces').slice(0, 3)).toEqual(['d', 'default', 'system'])
  expect(names('describe only keyspace', 'd')).toEqual(['d'])
  expect(names('describe tables', 'd')).toEqual(['t'])
  expect(names('describe types')).toEqual(['u'])
  expect(names('describe functions')).toEqual([])
  expect(names('describe d', 'system')).toEqual(['d', 'u', 't', 'i'])
  expect(names('describe t', 'd')).toEqual(['t', 'i'])
  expect(names('describe d.i')).toEqual(['i'])
  expect(names('describe type d.u')).toEqual(['u'])
  expect(described(schema, 'describe cluster')[0]).toHaveLength(3)
  expect(described(schema, 'describe cluster', 'd')[0]).toHaveLength(4)
  expect(described(schema, 'describe table d.t with internals')[0]![3]).toMatch(
    /c int\n\) WITH ID = 0{8}-.*;\nALTER TABLE d.t DROP c USING TIMESTAMP 5000000;$/s,
  )
  for (const text of ['i', 'keyspace', 'table t', 'table d.i', 'index d.t', 'function d.f']) {
    expect(outcomeOf(() => names(`describe ${text}`))).toBe('invalid')
  }
})

test('schema: numbers: die with their table or column, and are never given again', () => {
  const edited = new Edited('create table d.t (a int primary key, b int)')
  const first = edited.schema.table('d', 't')
  const b = first.columnsByName.get('b')!.number
  expect(edited.run('truncate d.t')).toEqual([])
  expect([first.number, b].map((each) => edited.schema.isDead(each))).toEqual([true, false])
  expect(edited.run('alter table d.t drop b')).toEqual(['UPDATED t'])
  edited.run('alter table d.t add b int')
  const { number, columnsByName } = edited.schema.table('d', 't')
  expect(edited.schema.isDead(b)).toBe(true)
  expect(columnsByName.get('b')!.number).toBe(edited.stored.lastNumber)
  expect(edited.schema.isDead(edited.stored.lastNumber + 1)).toBe(false)
  const dropped = schemaOf({ ...edited.map(), keyspaces: [{ ...KEYSPACE, isDropped: true }] })
  expect([dropped.tableByNumber(number), dropped.isDead(number)]).toEqual([undefined, false])
  expect(schemaOf({ ...edited.map(), keyspaces: [] }, dropped).isDead(number)).toBe(true)
})

test('schema: an edit: rebuilds only the tables that it concerns', () => {
  const edited = new Edited(
    'create type d.u (a int)',
    'create table d.plain (a int primary key, l list<int>)',
    'create table d.typed (a int primary key, l list<frozen<u>>)',
  )
  const before = edited.schema
  expect(schemaOf({ ...edited.map(), epoch: 9 }, before)).toBe(before)
  expect(edited.run('alter type d.u add b int')).toEqual(['UPDATED u', 'UPDATED typed'])
  expect(edited.schema.table('d', 'plain')).toBe(before.table('d', 'plain'))
  expect(edited.schema.version).not.toEqual(before.version)
})

test.each([
  ['create table d.x (a int primary key) with compact storage', 'COMPACT STORAGE'],
  ['alter table d.t with cdc = true', 'change data capture'],
  ["create custom index on d.t (b) using 'org.apache.cassandra.index.sasi.SASIIndex'", 'SASIIndex'],
])('schema: %s: is refused by name', (text, name) => {
  const edited = new Edited('create table d.t (a int primary key, b text)')
  expect(() => edited.run(text)).toThrow(new RegExp(`does not support .*${name}`))
})

test('schema: user types that double or nest without end: are refused', () => {
  const chain = (fields: (inner: string) => string) => () => {
    const edited = new Edited('create type d.t0 (a int)')
    for (let at = 1; at < 40; at += 1) edited.run(`create type d.t${at} (${fields(`t${at - 1}`)})`)
  }
  expect(chain((inner) => `a frozen<${inner}>, b frozen<${inner}>`)).toThrow('4096 parts')
  expect(chain((inner) => `a frozen<${inner}>`)).toThrow('32 levels')
})

test('schema: tables of ten columns with names of twelve letters: 950 fit', () => {
  const columns = Array.from({ length: 10 }, (_, at) => `column_name${at} text`).join(', ')
  const edited = new Edited(`create table d.table_name00 (${columns}, primary key (column_name0))`)
  const [keyspace] = edited.stored.keyspaces
  const [table] = keyspace!.tables
  const numbered = table!.columns.map((column) => ({ ...column, number: 11_000 }))
  const tables = new Array(950).fill({ ...table, number: 11_000, columns: numbered })
  const { length } = encodeSchema([{ ...keyspace!, tables }])
  expect(length).toBeLessThan(SCHEMA_BYTES_MAX)
  expect(length * 1.1).toBeGreaterThan(SCHEMA_BYTES_MAX)
})

test('schema: a restore: fills a table beside the present one, and switches or abandons', () => {
  const saved = new Edited(
    'create type d.u (a int, b int)',
    'create table d.t (k text primary key, v frozen<u>)',
    'create table d.gone (k int primary key)',
  )
  const source = encodeSchema(saved.stored.keyspaces)
  const edited = new Edited('create type d.u (a int)', 'create table d.t (other int primary key)')
  const { id: keyspaceId } = KEYSPACE
  const present = edited.schema.table('d', 't').number
  const fill = () => edited.restore({ action: 'fill', keyspaceId, source })
  const filling = () => edited.schema.table('d', 't').stored.filling!.number
  expect(fill()).toEqual(['UPDATED u', 'CREATED gone'])
  const abandoned = filling()
  expect(edited.schema.tableByNumber(abandoned)).toBeUndefined()
  expect(edited.schema.isDead(abandoned)).toBe(false)
  expect(() => edited.run('drop type d.u')).toThrow('still used')
  edited.restore({ action: 'abandon', keyspaceId, numbers: [abandoned] })
  expect(edited.schema.isDead(abandoned)).toBe(true)
  expect(() => edited.restore({ action: 'switch', keyspaceId, numbers: [abandoned] })).toThrow(
    'while it was restored',
  )
  fill()
  const filled = edited.schema.fillingByNumber(filling())!
  const switching = { action: 'switch', keyspaceId, numbers: [filled.number] } as const
  expect(edited.restore(switching)).toEqual(['UPDATED t'])
  expect(edited.restore(switching)).toEqual([])
  expect(edited.schema.table('d', 't')).toEqual(filled)
  expect(filled.columns.map(({ name }) => name)).toEqual(['k', 'v'])
  expect(edited.schema.isDead(present)).toBe(true)
  const contrary = new Edited('create type d.u (a text)')
  expect(() => contrary.restore({ action: 'adopt', keyspaceId, source })).toThrow('other fields')
})

/** A schema as release 0.5.0 stores it. Never write it anew. */
const FORMAT_1 =
  'kgGRlc0BAcPDkZKhdZGSoWGjaW50kZihdMQQAAAAAAAAAAAAAAAAAAAAAQGTlKFrAqNpbnQClKFjA6R0ZXh0BJSh' +
  'cwSSpmZyb3plbpKkdXNlcqF1AZGSsGdjX2dyYWNlX3NlY29uZHOhNZGVoWmhY6Z2YWx1ZXOgkJGUoXijaW50wqEw' +
  'wA=='

test('schema: format 1: is read, and written in the same bytes', () => {
  const content = Buffer.from(FORMAT_1, 'base64')
  const map = new Edited().map()
  const schema = schemaOf({ ...map, cqlSchema: { ...map.cqlSchema, lastNumber: 5, content } })
  const table = schema.table('d', 't')
  expect(table.columns).toMatchObject([
    { name: 'k', number: 2, kind: 'partition', type: { kind: 'int' } },
    { name: 'c', number: 3, kind: 'clustering', isDescending: true },
    { name: 's', number: 4, kind: 'static', type: { fieldNames: ['a'], isFrozen: true } },
  ])
  expect(table).toMatchObject({ number: 1, gcGraceSeconds: 5, indexes: [{ name: 'i' }] })
  expect(schema.keyspaces.get('d')!.replication[1]).toEqual(['dc1', '1'])
  expect(encodeSchema(decodeSchema(content))).toEqual(content)
})

/** The same for a table whose `gc_grace_seconds` was raised. */
const FORMAT_1_RAISED =
  'kgGRlc0BAcPDkZKhdZGSoWGjaW50kZmhdMQQAAAAAAAAAAAAAAAAAAAAAQGTlKFrAqNpbnQClKFjA6R0ZXh0BJSh' +
  'cwSSpmZyb3plbpKkdXNlcqF1AZGSsGdjX2dyYWNlX3NlY29uZHOhNZGVoWmhY6Z2YWx1ZXOgkJGUoXijaW50wqEw' +
  'wMtCejGFxQAAAA=='

test('schema: format 1 with a raised grace period: keeps the time of the oldest batches', () => {
  const content = Buffer.from(FORMAT_1_RAISED, 'base64')
  const keyspaces = decodeSchema(content)
  expect(keyspaces[0]!.tables).toMatchObject([{ name: 't', batchesFromMs: 1_800_000_000_000 }])
  expect(encodeSchema(keyspaces)).toEqual(content)
})

test.each([
  ['create type d."date" (y int)', 'create table d.t (k int primary key, v "date")'],
  [
    'create table d.t (k int, c int, v int, primary key (k, c))',
    'alter table d.t drop v',
    'alter table d.t rename c to v',
  ],
])('schema: DESCRIBE after %s: its statements create the same schema', (...statements) => {
  const scriptOf = ({ schema }: Edited) =>
    described(schema, 'describe keyspace d with internals')
      .slice(1)
      .flatMap((row) => row[3]!.split(';\n'))
  const script = scriptOf(new Edited(...statements))
  expect(scriptOf(new Edited(...script))).toEqual(script)
})
