import {
  asciiUpper,
  CassioError,
  invalid,
  type SqlSchemaAnswer,
  type SqlState,
  type SqlTableInfo,
  type SqlValue,
  splitTokens,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { quoted } from '@cassiopeia/sql'
import { affinityOf, explainStaging, type StagedObject, Staging } from './staging'
import { definitionsIn } from './statements'

/** How to copy one table from the in-memory staging database into the cluster. */
export interface TablePlan {
  readonly name: string
  readonly isNew: boolean
  readonly columns: readonly string[]
  /** The indexes in `columns` of the primary key's columns. */
  readonly key: readonly number[]
  /**
   * A query on the staging database. For each row it returns the parameters of `values`: first the
   * row's values, then flags that say which of them are of type REAL.
   */
  readonly select: string
  /** For each column, its SQL expression in the INSERT, with numbered parameters such as `?1`. */
  readonly values: readonly string[]
  readonly rows: number
  /** The estimated size of all rows, in bytes. */
  readonly bytes: number
  /** The last id that AUTOINCREMENT gave out, if its row has been deleted; otherwise null. */
  readonly lastId: SqlValue
}

export interface ImportPlan {
  readonly tables: readonly TablePlan[]
  /** The CREATE statements that the cluster's schema lacks. */
  readonly additions: readonly string[]
  /** Sentences that tell the user how the result will differ from the file. */
  readonly remarks: readonly string[]
}

/** The column that becomes the primary key of a table that has none. */
const ROW_ID = 'rowid'
const TABLE_CONSTRAINTS = ['CONSTRAINT', 'UNIQUE', 'CHECK', 'FOREIGN']
/** The largest row: the size limit of one write, minus space for the statement's text. */
const ROW_BYTES_MAX = 1_000 * 1024
/** A row's overhead in a node's *view*, the SQLite database with its copy of the tables. */
const ROW_OVERHEAD_BYTES = 300

/**
 * Compares the staged tables with the cluster's. A table that the cluster already has keeps its
 * definition. Every other table is created, with its indexes.
 * @throws CassioError CASSIO_INVALID if the rows cannot be stored.
 */
export function planImport(staging: Staging, schema: SqlSchemaAnswer): ImportPlan {
  const existing = definitionsIn(schema.sql)
  const objects = staging.objects()
  const tables: TablePlan[] = []
  const additions: string[] = []
  const keyless: string[] = []
  const indexes: string[] = []
  for (const object of objects.filter(({ type }) => type !== 'trigger')) {
    const isNew = !existing.has(asciiUpper(object.table))
    let { sql } = object
    if (object.type === 'table') {
      const target = schema.tables.find(({ name }) => asciiUpper(name) === asciiUpper(object.name))
      const table = planTable(staging, object.name, target)
      if (target !== undefined) checkRows(staging, table, schema.sql)
      tables.push(table)
      if (isNew && staging.columns(object.name).every(({ keyPosition }) => keyPosition === 0)) {
        keyless.push(object.name)
        sql = withRowId(sql)
      }
    }
    if (isNew) additions.push(sql)
    else if (!existing.has(asciiUpper(object.name))) indexes.push(object.name)
  }
  const triggers = objects.filter(({ type }) => type === 'trigger').map(nameOf)
  const remarks = [
    remarkOn(keyless, `have no primary key in the file, and got the column ${ROW_ID}`, 'tables'),
    remarkOn(indexes, 'were left out, as their tables exist', 'indexes'),
    remarkOn(triggers, 'were left out, as the cluster has none', 'triggers'),
    remarkOn([...staging.virtualTables.keys()], 'were left out with their rows', 'virtual tables'),
  ].flat()
  return { tables, additions, remarks }
}

/** @throws CassioError CASSIO_REFUSED if the tables would exceed a node's --sql-bytes-max. */
export function checkSize({ tables }: ImportPlan, state: SqlState): void {
  let bytes = state.bytes
  for (const table of tables) {
    // Existing rows may come from an earlier run of this import, so do not count them twice.
    const present = state.tables.find(({ name }) => name === table.name)?.bytes ?? 0
    bytes += Math.max(0, table.bytes + table.rows * ROW_OVERHEAD_BYTES - present)
  }
  if (bytes <= state.bytesMax) return
  const [needed, limit] = [bytes, state.bytesMax].map((each) => Math.ceil(each / 2 ** 20))
  const message = `the tables would need about ${needed} MiB in a view, and the node allows ${limit} MiB`
  const advice = 'Nothing was imported. Raise --sql-bytes-max of the nodes, or import fewer rows.'
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}

function planTable(staging: Staging, name: string, target: SqlTableInfo | undefined): TablePlan {
  const given = staging.givenColumns.get(asciiUpper(name))
  const staged = staging.columns(name).filter((column) => given?.has(column.name) ?? true)
  const stagedKey = staged
    .filter(({ keyPosition }) => keyPosition > 0)
    .sort((a, b) => a.keyPosition - b.keyPosition)
    .map(nameOf)
  const keyNames = target?.primaryKey ?? (stagedKey.length > 0 ? stagedKey : [ROW_ID])
  const columns = staged.map(nameOf)
  if (keyNames[0] === ROW_ID && positionOf(columns, ROW_ID) < 0) columns.push(ROW_ID)
  if (target !== undefined) checkColumns(columns, target)
  const key = keyNames.map((column) => positionOf(columns, column))

  const selected = columns.map(quoted)
  const values = columns.map((_, i) => `?${i + 1}`)
  // A JavaScript number cannot tell 1.0 from 1, but TEXT and BLOB columns store them differently.
  // So pass a flag that says whether the value is a REAL.
  for (const [i, column] of staged.entries()) {
    const stored = target?.columns[positionOf(target.columns.map(nameOf), column.name)] ?? column
    const keepsApart = /TEXT|BLOB/.test(affinityOf(asciiUpper(stored.type)))
    if (!keepsApart || affinityOf(column.type) === 'TEXT') continue
    selected.push(`typeof(${selected[i]}) = 'real'`)
    values[i] = `iif(?${selected.length}, CAST(?${i + 1} AS REAL), ?${i + 1})`
  }
  const select = `SELECT ${selected} FROM ${quoted(name)}`
  const sizes = measure(staging, name, columns, key)
  const hasId = key.length === 1 && columns[key[0]!] === staging.idColumn(name)
  const lastId = hasId ? lastIdOf(staging, name, columns[key[0]!]!) : null
  const isNew = target === undefined
  return { name: target?.name ?? name, isNew, columns, key, select, values, lastId, ...sizes }
}

/**
 * Trial-inserts the rows into a copy of the cluster's table, whose types and keys may differ from
 * the file's. Otherwise two rows that collide only in that table would be taken for one row.
 */
function checkRows(staging: Staging, table: TablePlan, schema: string): void {
  if (staging.borrowed.has(asciiUpper(table.name))) return
  const copy = new Staging(staging.origin)
  copy.borrow(schema, table.name)
  const select = staging.db.prepare(table.select)
  let count = 0
  try {
    const insert = copy.db.prepare(insertOf('INSERT', table))
    copy.db.run('BEGIN')
    for (const row of select.iterate()) {
      count += 1
      insert.each(row)
    }
  } catch (error) {
    const where = `row ${count} of the table ${table.name} does not fit the cluster's table`
    throw explainStaging(error, where, 'Change the row or the table.')
  } finally {
    select.free()
  }
}

/** Returns the statement whose parameters are one row of the plan's `select`. */
export function insertOf(verb: 'INSERT' | 'REPLACE', { name, columns, values }: TablePlan): string {
  return `${verb} INTO ${quoted(name)} (${columns.map(quoted)}) VALUES (${values})`
}

function lastIdOf({ db }: Staging, name: string, id: string): SqlValue {
  if (db.run("SELECT 1 FROM sqlite_schema WHERE name = 'sqlite_sequence'").length === 0) return null
  const highest = `SELECT ifnull(max(${quoted(id)}), 0) FROM ${quoted(name)}`
  const counter = `SELECT max(seq) FROM sqlite_sequence WHERE name = ? AND seq > (${highest})`
  return db.run(counter, [name])[0]![0]!
}

function checkColumns(columns: readonly string[], target: SqlTableInfo): void {
  const advice = 'Nothing was imported. Change the table first: cassio sql --schema FILE'
  const surplus = columns.find((column) => positionOf(target.columns.map(nameOf), column) < 0)
  if (surplus !== undefined) {
    throw invalid(`the cluster's table ${target.name} lacks the column ${surplus}`, advice)
  }
  const missing = target.primaryKey.find((column) => positionOf(columns, column) < 0)
  if (missing !== undefined) {
    throw invalid(`the file lacks ${missing}, the primary key of the table ${target.name}`, advice)
  }
}

/** Counts the rows and their bytes. Throws for a row that is too large or has NULL in its key. */
function measure(
  { db }: Staging,
  name: string,
  columns: readonly string[],
  key: readonly number[],
): Pick<TablePlan, 'rows' | 'bytes'> {
  let [rows, bytes] = [0, 0]
  const statement = db.prepare(`SELECT ${columns.map(quoted)} FROM ${quoted(name)}`)
  try {
    for (const row of statement.iterate()) {
      const size = sizeOf(row)
      rows += 1
      bytes += size
      if (size <= ROW_BYTES_MAX && key.every((at) => row[at] !== null)) continue
      const fault = size > ROW_BYTES_MAX ? 'more than 1,000 KiB' : 'NULL in its primary key'
      const advice = 'Nothing was imported. Change or delete the row. Large values can be files.'
      throw invalid(`row ${rows} of the table ${name} has ${fault}`, advice)
    }
    return { rows, bytes }
  } catch (error) {
    throw explainStaging(
      error,
      `row ${rows + 1} of the table ${name}`,
      'Check the file with sqlite3.',
    )
  } finally {
    statement.free()
  }
}

/** Estimates the bytes of a row's values. */
export function sizeOf(row: readonly SqlValue[]): number {
  let bytes = 0
  for (const value of row) {
    bytes += typeof value === 'string' || value instanceof Uint8Array ? Buffer.byteLength(value) : 2
  }
  return bytes
}

/** Adds a primary key after the last column of a CREATE TABLE. */
function withRowId(sql: string): string {
  const tokens = tokenizeSql(sql).filter(({ depth }) => depth > 0)
  const columns = splitTokens(tokens, ',', 1).filter(
    ([first]) => !TABLE_CONSTRAINTS.includes(first!.text),
  )
  const end = columns.at(-1)!.at(-1)!.to
  return `${sql.slice(0, end)}, ${ROW_ID} INTEGER PRIMARY KEY${sql.slice(end)}`
}

function positionOf(names: readonly string[], name: string): number {
  return names.findIndex((each) => asciiUpper(each) === asciiUpper(name))
}

function nameOf({ name }: Pick<StagedObject, 'name'>): string {
  return name
}

function remarkOn(names: readonly string[], what: string, kind: string): string[] {
  return names.length === 0 ? [] : [`These ${kind} ${what}: ${names.join(', ')}.`]
}
