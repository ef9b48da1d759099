import {
  asciiUpper,
  type CassioError,
  invariant,
  NO_STAMP,
  type SqlAccess,
  type SqlStatement,
  type SqlValue,
  type SqlWriteResult,
  type StampText,
  sqlNameOf,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { type SqlLimits, WRITE_KEYS_MAX } from '../options'
import type { FoundKey, SqlPorts } from '../ports'
import { fieldsOf, keyValues, parseRow, rowKey } from '../rows'
import type { Table } from '../schema/schema'
import type { CompiledStatement } from '../statements/compile'
import { violation } from '../statements/constraints'
import type { KeyTableNames } from '../statements/requests'
import { budgetOf, type Deadline, type Statements } from '../statements/statements'
import { changeClaims, holdersOf } from '../unique/claims'
import { claimedOf, type OwnWrite } from '../unique/own-keys'
import { raiseSequences } from '../unique/sequence'
import type { Tables } from '../view/tables'
import type { View } from '../view/view'
import { type TouchedKey, tooManyRows } from './transaction'

export interface WriteRequest {
  readonly statements: readonly SqlStatement[]
  readonly tables: KeyTableNames
  readonly access: SqlAccess | undefined
  readonly deadline: Deadline
}

/**
 * A key as read from the cluster after a conflict, or because a dry run (`dryRun`) needed it. It
 * overrides the key's version in the local SQLite copy (the view), which had the stamp `viewStamp`.
 */
export interface Correction extends FoundKey {
  readonly viewStamp: StampText | undefined
  /** When the read finished. */
  readonly readMs: number
}

export interface DryRun {
  readonly results: SqlWriteResult[]
  /** The keys to write: first the rows, then UNIQUE claims and sequences. */
  readonly touched: TouchedKey[]
  /** If set, the run has no result. The caller must do these reads, and repeat the run. */
  readonly lacks?: MissingReads
}

export interface MissingReads {
  /** Keys that must be read from the cluster, and passed in as corrections. */
  readonly names: readonly string[]
  /** The view must first have all writes that were acknowledged up to this time. */
  readonly currentMs?: number
}

interface ChangedRow {
  readonly table: Table
  readonly key: SqlValue[]
  wasDeleted: boolean
}

/** Ends a dry run before a statement for which the view may be too stale. */
class TooStale {
  constructor(readonly currentMs: number) {}
}

/**
 * Runs the statements of a write on the view (the local SQLite copy of the tables), records the
 * rows that they change, and rolls back. `Writer` then commits these rows to the cluster.
 *
 * All of this is one synchronous step, including the lookup of the rows' stamps. A stamp that was
 * looked up later could belong to a version that the statements never saw, and the commit would
 * then overwrite that version.
 *
 * The changed rows come from SQLite's pre-update hook. A changeset of SQLite's session extension
 * would omit an UPDATE that changes nothing in the view, and that update would be lost if the view
 * is stale.
 */
export function dryRun(
  statements: Statements,
  request: WriteRequest,
  corrections: ReadonlyMap<string, Correction>,
  { ports, limits }: { readonly ports: SqlPorts; readonly limits: SqlLimits },
): DryRun {
  const { db, tables } = statements.view
  const changed = new Map<string, ChangedRow>()
  /** For each corrected key: whether its new value is skipped, because it is no valid row. */
  const replaced = new Map<string, boolean>()
  let runningSql = ''
  const onChange = (name: string, valueAt: (column: number) => SqlValue, isDelete: boolean) => {
    const table = tables.schema.tables.get(name)!
    // Read every column: text that is not UTF-8 cannot be stored, and reading it throws.
    const values = table.columns.map(({ isGenerated }, at) => (isGenerated ? null : valueAt(at)))
    const key = keyValues(table, values)
    if (key.includes(null)) {
      // SQLite allows this in tables that are not STRICT, but such a row would have no key.
      const column = table.columns[table.key[key.indexOf(null)]!]!
      const constraint = { kind: 'not-null', table: name, columns: [column.name] } as const
      throw violation(`NOT NULL constraint failed: ${name}.${column.name}`, constraint)
    }
    const row = rowKey(table, key)
    const isDuplicate = tables.duplicates.isSkipped(row) && !replaced.has(row) && !changed.has(row)
    if (isDuplicate && !replacesByKey(runningSql, table)) throw keyOfSkippedRow(table, row)
    const { wasDeleted = false } = changed.get(row) ?? {}
    changed.set(row, { table, key, wasDeleted: isDelete || wasDeleted })
    if (changed.size > WRITE_KEYS_MAX) throw tooManyRows(table)
  }
  const budget = budgetOf(limits.resultRowsMax, limits.resultBytesMax)
  const beforeRun = (compiled: CompiledStatement) => checkCurrent(statements.view, compiled)
  const terms = { tables: request.tables, access: request.access, mayWrite: true, beforeRun }
  const runOne = (statement: SqlStatement): SqlWriteResult => {
    runningSql = statement.sql
    const startMs = ports.clock.monotonicMs()
    const { columns, rows, isWrite } = statements.run(statement, terms, budget)
    const tookMs = ports.clock.monotonicMs() - startMs
    return { columns, rows, rowsAffected: isWrite ? db.changes : 0, tookMs }
  }
  // Skip the corrections for which the view has a newer version by now.
  const current = new Map(
    [...corrections].filter(([name, { stamp, viewStamp }]) => {
      const shown = tables.lastStampOf(name)
      return shown === viewStamp || (shown ?? '') <= stamp
    }),
  )
  invariant(!db.isInTransaction, 'a trial has the database to itself')
  db.run('BEGIN')
  try {
    const colliding = showCorrections(tables, current, replaced)
    // Two rows break a UNIQUE: the corrections were read at different times, or a row in the view
    // is stale. Read both rows again.
    if (colliding.length > 0) return lacking(colliding, ports.clock.monotonicMs())
    if (current.size > 0) db.run('SAVEPOINT statements')
    const runAll = () => request.statements.map(runOne)
    const results = statements.guarded(request.deadline, runAll, onChange)
    const isSkipped = (name: string) => replaced.get(name) ?? tables.isSkipped(name)
    const unproven = proveSkipped(statements.view, [...changed.keys()].filter(isSkipped), current)
    if (unproven !== undefined) return unproven
    const touched = [...changed].map(([name, row]) =>
      touchedOf(tables, name, row, current.get(name)),
    )
    const fieldsAt = (name: string) => {
      const value = current.has(name) ? current.get(name)!.value : tables.looseValueOf(name)
      return value && fieldsOf(value)
    }
    const own = raiseSequences(changed.values(), fieldsAt)
    if (touched.some(({ table }) => claimedOf(table).length > 0)) {
      const after = holdersOf(tables, changed)
      db.run(current.size > 0 ? 'ROLLBACK TO statements' : 'ROLLBACK')
      const before = holdersOf(tables, changed)
      const { writes, unread } = changeClaims(tables, changed, { before, after }, current)
      if (unread.length > 0) return lacking(unread)
      own.push(...writes)
    }
    for (const write of own) touched.push(touchedOwn(tables, write, current.get(write.name)))
    return { results, touched }
  } catch (error) {
    if (error instanceof TooStale) return lacking([], error.currentMs)
    throw error
  } finally {
    if (db.isInTransaction) db.run('ROLLBACK')
  }
}

function lacking(names: readonly string[], currentMs?: number): DryRun {
  const lacks = { names, ...(currentMs !== undefined && { currentMs }) }
  return { results: [], touched: [], lacks }
}

/**
 * The view skips values that are not valid rows. Such a value may be valid under a schema that has
 * not arrived yet. So a write may replace the value only after reading it from the cluster, and
 * once the view has all writes up to the time of that read.
 * @returns a `DryRun` with `lacks` if these conditions are not met yet.
 */
function proveSkipped(
  { state }: View,
  names: readonly string[],
  corrections: ReadonlyMap<string, Correction>,
): DryRun | undefined {
  const unread = names.filter((name) => !corrections.has(name))
  if (unread.length > 0) return lacking(unread)
  const readMs = Math.max(...names.map((name) => corrections.get(name)!.readMs))
  return state.currentMs < readMs ? lacking([], readMs) : undefined
}

/**
 * Checks that the view is current enough for a statement on a table with a UNIQUE. A stale view can
 * miss two kinds of rows. One is a row that the view skips as a duplicate until another row's
 * update arrives. The other is a row that is older than a new UNIQUE, and so has no claim (the key
 * that reserves a unique value).
 * @throws TooStale.
 */
function checkCurrent(
  { tables, state, schemaMs }: View,
  { reads, writes }: CompiledStatement,
): void {
  for (const name of reads) {
    const table = tables.schema.tables.get(name)
    if (table === undefined || claimedOf(table).length === 0) continue
    const skippedMs = tables.duplicates.doubtfulSinceMs(name)
    const sinceMs = writes.has(name) ? Math.max(skippedMs, schemaMs) : skippedMs
    if (state.currentMs < sinceMs) throw new TooStale(sinceMs)
  }
}

/**
 * Puts the corrections into the view's tables, and records their keys in `replaced`.
 * @returns the keys of the rows that cannot be in a table together, because of a UNIQUE.
 */
function showCorrections(
  tables: Tables,
  corrections: ReadonlyMap<string, Correction>,
  replaced: Map<string, boolean>,
): string[] {
  const collides = ([name, { value }]: readonly [string, Correction]) => {
    const parsed = tables.show(name, value, value && fieldsOf(value))
    replaced.set(name, parsed.row === undefined && parsed.reason !== undefined)
    return parsed.row === undefined && parsed.hasCollided === true
  }
  const differing = [...corrections].filter(
    ([name, { stamp, value }]) => value === undefined || stamp !== tables.stampOf(name),
  )
  // Filter twice: the first pass removes all old versions, so rows that swapped values then fit.
  return differing
    .filter(collides)
    .filter(collides)
    .flatMap(([name, { value }]) => [name, ...tables.collisionOf(name, fieldsOf(value!)).blockers])
}

function versionOf(
  tables: Tables,
  name: string,
  correction: Correction | undefined,
): Pick<TouchedKey, 'stamp' | 'isThere'> {
  return {
    stamp: correction?.stamp ?? tables.lastStampOf(name) ?? NO_STAMP,
    isThere: (correction === undefined ? tables.stampOf(name) : correction.value) !== undefined,
  }
}

function touchedOwn(
  tables: Tables,
  { name, table, fields }: OwnWrite,
  correction: Correction | undefined,
): TouchedKey {
  const version = versionOf(tables, name, correction)
  return { name, table, row: undefined, ...version, kept: fields, expiryMs: 0 }
}

function touchedOf(
  tables: Tables,
  name: string,
  { table, key, wasDeleted }: ChangedRow,
  correction: Correction | undefined,
): TouchedKey {
  const row = tables.rowsOf(table.name)!.get(key)
  const value = correction === undefined ? tables.looseValueOf(name) : correction.value
  const fields = value && fieldsOf(value)
  const isUpdate =
    row !== undefined && !wasDeleted && parseRow(table, name, fields).row !== undefined
  return {
    name,
    table,
    row,
    ...versionOf(tables, name, correction),
    kept: isUpdate ? fields : undefined,
    expiryMs: isUpdate ? value!.expiryMs : 0,
  }
}

/**
 * Whether a statement has the mode REPLACE, and does not leave the primary key to SQLite.
 *
 * Only such a statement may overwrite a row that the view skips as a duplicate. That row is not in
 * SQLite's table, so SQLite finds its primary key free, and may even pick that key for a new row.
 */
function replacesByKey(sql: string, { key, columns }: Table): boolean {
  const tokens = tokenizeSql(sql)
  const into = tokens.findIndex(({ text, depth }) => text === 'INTO' && depth === 0)
  if (tokens[into - 1]?.text !== 'REPLACE') return false
  const end = tokens.findIndex(({ text }, i) => i > into && /^(VALUES|SELECT|WITH)$/.test(text))
  const listed = tokens.slice(into, end).filter(({ depth }) => depth > 0)
  const isListed = (at: number) => listed.map(sqlNameOf).includes(asciiUpper(columns[at]!.name))
  return end >= 0 && (listed.length === 0 || key.every(isListed))
}

function keyOfSkippedRow(table: Table, name: string): CassioError {
  const columns = table.key.map((at) => table.columns[at]!.name)
  const message = `UNIQUE constraint failed: the skipped row ${name} has the same primary key`
  const advice = 'Delete that key, or give its row another value by INSERT OR REPLACE.'
  return violation(message, { kind: 'primary-key', table: table.name, columns }, advice)
}
