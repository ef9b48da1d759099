import {
  type SqlTableState,
  type SqlValue,
  type StampText,
  type StoredValue,
  ValueKind,
} from '@cassiopeia/protocol'
import { type Database, DatabaseError, quoted } from '../database'
import {
  encodeRow,
  type Fields,
  fieldsOf,
  keyValues,
  type ParsedRow,
  parseRow,
  parseRowKey,
  type Row,
  rowKey,
  tableIn,
} from '../rows'
import { addsChecks } from '../schema/plan-schema'
import { EMPTY_SCHEMA, type Schema, statementsOf, type Table } from '../schema/schema'
import { Duplicates } from '../unique/duplicates'
import { isReleased, ownKindOf } from '../unique/own-keys'
import { showSequence } from '../unique/sequence'
import { type Collision, isCollision } from '../unique/unique-rows'
import { forgetOlderHalf, type RowVersion } from './hold-back'
import { canCopy, replaceTable } from './replace-table'
import { TableRows } from './table-rows'

export interface RowChange {
  readonly table: string
  readonly key: readonly SqlValue[]
  readonly before: Row | undefined
  readonly after: Row | undefined
}

/** What we know about the keys under one table's prefix. The table need not be in the schema. */
interface Keys {
  /** The stamp of every key that has a value. */
  readonly stamps: Map<string, StampText>
  /** How many of those keys are not rows, but UNIQUE claims or the AUTOINCREMENT sequence. */
  ownKeys: number
  /**
   * Stored values that cannot be rebuilt from SQLite: rows with an expiry or extra fields, and
   * values that are not rows. UNIQUE claims are kept only once they are released. Writes and later
   * schemas need these values.
   */
  readonly loose: Map<string, Loose>
  looseBytes: number
  /** For rows not in `loose`: the columns that their stored value lacks, for later schemas. */
  readonly lacking: Map<string, readonly string[]>
  /** The list last put into `lacking`. Most rows can share the same array. */
  lastLacked: readonly string[]
  /** The number and total size of all versions applied so far, for the average size. */
  versions: number
  versionBytes: number
}

interface Loose {
  readonly value: StoredValue
  readonly isRow: boolean
  /** Why the value is not shown as a row. Undefined for a row, and for a deleted row. */
  readonly reason: string | undefined
}

/** The bytes that a key takes outside SQLite: its name, and its stamp here and in the mirror. */
export const KEY_BYTES = 300
const LOOSE_BYTES = 250
const LACKING_BYTES = 40
/** The stamps of this many deleted keys are remembered. */
const DELETED_MAX = 20_000
const EXAMPLES_MAX = 5
const NO_TABLE = 'the schema has no such table'

/** Applies versions of keys to the schema's tables in SQLite, and tracks each key's stamp. */
export class Tables {
  schema: Schema = EMPTY_SCHEMA
  readonly duplicates = new Duplicates({
    stampOf: (name) => this.stampOf(name),
    retry: (name) => this.retry(name),
    skip: (name, reason) => this.skip(name, reason),
  })
  /** Rows that `duplicates` is inserting or removing, each as it was at the last `settle`. */
  private readonly moved = new Map<string, Row | undefined>()
  private readonly rows = new Map<string, TableRows>()
  private readonly keys = new Map<string, Keys>()
  private readonly deleted = new Map<string, StampText>()

  constructor(private readonly db: Database) {}

  /** The memory used outside SQLite. */
  get bytes(): number {
    let bytes = 0
    for (const keys of this.keys.values()) bytes += memoryOf(keys)
    return bytes
  }

  /** The names of all tables that have keys or are declared. */
  get names(): string[] {
    return [...new Set([...this.schema.tables.keys(), ...this.keys.keys()])]
  }

  rowsOf(table: string): TableRows | undefined {
    return this.rows.get(table)
  }

  stampOf(name: string): StampText | undefined {
    return this.keys.get(tableIn(name))?.stamps.get(name)
  }

  /** The stamps of all keys of a table that have a value. */
  stampsIn(table: string): ReadonlyMap<string, StampText> {
    return this.keys.get(table)?.stamps ?? new Map()
  }

  /** The stamp of a key's value, or of its recent delete. */
  lastStampOf(name: string): StampText | undefined {
    return this.stampOf(name) ?? this.deleted.get(name)
  }

  wasDeleted(name: string): boolean {
    return this.deleted.has(name)
  }

  /** The stored value of a key, if it cannot be rebuilt from SQLite: see `Keys.loose`. */
  looseValueOf(name: string): StoredValue | undefined {
    return this.keys.get(tableIn(name))?.loose.get(name)?.value
  }

  /** Whether a key has a value that is not shown as a row. */
  isSkipped(name: string): boolean {
    return this.keys.get(tableIn(name))?.loose.get(name)?.reason !== undefined
  }

  /** Estimates the size of a table's keys and values in the cluster, and its memory here. */
  sizeOf(table: string): { readonly storedBytes: number; readonly bytes: number } {
    const keys = this.keys.get(table)
    if (keys === undefined) return { storedBytes: 0, bytes: 0 }
    const storedBytes = Math.round((keys.stamps.size * keys.versionBytes) / keys.versions)
    return { storedBytes, bytes: storedBytes + memoryOf(keys) }
  }

  stateOf(name: string): SqlTableState {
    const keys = this.keys.get(name)
    const examples: { key: string; reason: string }[] = []
    let rows = keys === undefined ? 0 : keys.stamps.size - keys.ownKeys
    let skipped = 0
    for (const [key, { isRow, reason }] of keys?.loose ?? []) {
      if (!isRow && ownKindOf(key) === undefined) rows -= 1
      if (reason === undefined) continue
      skipped += 1
      if (examples.length < EXAMPLES_MAX) examples.push({ key, reason })
    }
    return { name, rows, bytes: this.sizeOf(name).bytes, isRefused: false, skipped, examples }
  }

  /**
   * Applies a version to its table. Call it, and then `settle`, within a transaction.
   * @param changes If given, the change of the row is appended to it.
   */
  apply({ name, stamp, value, fields }: RowVersion, changes: RowChange[] | undefined): void {
    const table = tableIn(name)
    const keys = this.keysOf(table)
    const own = ownKindOf(name)
    if (own !== undefined)
      keys.ownKeys += Number(value !== undefined) - Number(keys.stamps.has(name))
    if (value === undefined) {
      keys.stamps.delete(name)
      if (stamp !== undefined) this.deleted.set(name, stamp)
      if (this.deleted.size > DELETED_MAX) forgetOlderHalf(this.deleted)
    } else {
      keys.stamps.set(name, stamp!)
      keys.versions += 1
      keys.versionBytes += name.length + value.bytes.length
      this.deleted.delete(name)
    }
    const rows = this.rows.get(table)
    const key = own === undefined ? changes && rows && parseRowKey(rows.table, name) : undefined
    const before = key && rows!.get(key)
    const parsed = this.load(
      keys,
      name,
      own === 'claim' && !isReleased(fields) ? undefined : value,
      fields,
    )
    if (keys.stamps.size === 0) this.keys.delete(table)
    if (key === undefined || this.moved.has(name)) return
    if (parsed.row === undefined && parsed.hasCollided) {
      this.moved.set(name, before)
      return
    }
    const isAsParsed = parsed.row === undefined || (parsed.isWhole && !rows!.hasGenerated)
    const after = isAsParsed ? parsed.row : rows!.get(key)
    const row = after ?? before
    if (row !== undefined) changes!.push({ table, key: keyValues(rows!.table, row), before, after })
  }

  /**
   * Resolves UNIQUE collisions: decides which of the colliding rows are shown.
   * @param changesOf Returns the list to which a table's changes are appended, if there is one.
   */
  settle(nowMs: number, changesOf: (table: string) => RowChange[] | undefined): void {
    this.duplicates.settle(nowMs)
    for (const [name, before] of this.moved) {
      const rows = this.rows.get(tableIn(name))!
      const after = rows.get(parseRowKey(rows.table, name)!)
      const row = after ?? before
      const table = rows.table.name
      if (row !== undefined)
        changesOf(table)?.push({ table, key: keyValues(rows.table, row), before, after })
    }
    this.moved.clear()
  }

  /** Finds the rows and claims that a value collides with, after `show` reported a collision. */
  collisionOf(name: string, fields: Fields | undefined): Collision {
    const rows = this.rows.get(tableIn(name))!
    return rows.collisionOf(parseRow(rows.table, name, fields).row!)
  }

  /** Puts a value into the database, without updating the stamps. A dry run can roll this back. */
  show(name: string, value: StoredValue | undefined, fields: Fields | undefined): ParsedRow {
    const rows = this.rows.get(tableIn(name))
    const own = ownKindOf(name)
    if (own === 'sequence' && rows !== undefined) showSequence(this.db, rows.table, fields)
    if (own !== undefined) return { reason: undefined }
    if (rows === undefined) return { reason: NO_TABLE }
    let parsed: ParsedRow = value ? parseRow(rows.table, name, fields) : { reason: undefined }
    try {
      if (parsed.row !== undefined) rows.putStored(parsed.row)
    } catch (error) {
      if (!this.isFaultOfRow(error)) throw error
      parsed = { reason: error.message, hasCollided: isCollision(error) }
    }
    const key = parsed.row === undefined ? parseRowKey(rows.table, name) : undefined
    if (key !== undefined) rows.remove(key)
    return parsed
  }

  /**
   * Switches to the schema `next`, with the same result as loading the keys anew. Unchanged tables
   * cost nothing. Call it, and then `settle`, within a transaction.
   * @throws DatabaseError if a row does not fit. The tables must not be used after that.
   */
  migrate(next: Schema): void {
    const { db } = this
    const old = new Map(this.schema.tables)
    const isSame = (table: Table) => old.get(table.name)?.sql === table.sql
    const keptIndexes = new Set<string>()
    for (const { name } of this.schema.views.values()) db.run(`DROP VIEW ${quoted(name)}`)
    for (const before of this.schema.tables.values()) {
      const table = next.tables.get(before.name)
      if (table === undefined || !canCopy(before, table)) {
        this.unload(before)
        old.delete(before.name)
        continue
      }
      this.addLacked(before, table)
      for (const index of before.indexes) {
        const isKept = isSame(table) && table.indexes.some(({ sql }) => sql === index.sql)
        if (isKept) keptIndexes.add(index.name)
        else db.run(`DROP INDEX ${quoted(index.name)}`)
      }
    }
    this.schema = next
    for (const table of next.tables.values()) {
      if (!isSame(table)) replaceTable(db, old.get(table.name), table)
      for (const { name, sql } of table.indexes) if (!keptIndexes.has(name)) db.run(sql)
      this.rows.get(table.name)?.free()
      this.rows.set(table.name, new TableRows(db, table))
    }
    for (const { sql } of next.views.values()) db.run(sql)
    for (const [table, keys] of this.keys) {
      if (showsSameRows(old.get(table), next.tables.get(table))) continue
      for (const [name, { value }] of [...keys.loose]) this.load(keys, name, value, fieldsOf(value))
    }
  }

  /**
   * Tries out a table's next definition, and rolls back.
   * @returns why one of the table's rows would not fit that definition; undefined if all rows fit.
   */
  misfitOf(next: Table): string | undefined {
    const { db } = this
    const old = this.schema.tables.get(next.name)
    if (old === undefined) return undefined
    let rows: TableRows | undefined
    db.run('BEGIN')
    try {
      // A row that views show despite an existing CHECK must not block other changes.
      if (!addsChecks(old, next)) db.run('PRAGMA ignore_check_constraints = ON')
      replaceTable(db, old, next)
      for (const { name, sql } of next.indexes) {
        db.run(`DROP INDEX IF EXISTS ${quoted(name)}`)
        db.run(sql)
      }
      rows = new TableRows(db, next)
      // Loose values may have extra fields that match the new columns, so test them too.
      for (const [name, { value, isRow }] of this.keys.get(next.name)?.loose ?? []) {
        if (!isRow) continue
        const parsed = parseRow(next, name, fieldsOf(value))
        if (parsed.row === undefined) return parsed.reason
        rows.put(parsed.row)
      }
      return undefined
    } catch (error) {
      if (!this.isFaultOfRow(error)) throw error
      return error.message
    } finally {
      rows?.free()
      if (!db.isBroken) db.run('PRAGMA ignore_check_constraints = OFF')
      if (db.isInTransaction) db.run('ROLLBACK')
    }
  }

  /** Puts a value into SQLite, and also into `loose` if it cannot be rebuilt from the row. */
  private load(
    keys: Keys,
    name: string,
    value: StoredValue | undefined,
    fields: Fields | undefined,
  ): ParsedRow {
    const parsed = this.show(name, value, fields)
    this.updateLoose(keys, name, value, parsed)
    this.duplicates.onShown(name, parsed.row === undefined && parsed.hasCollided === true)
    return parsed
  }

  private retry(name: string): Collision | undefined {
    const keys = this.keys.get(tableIn(name))!
    const { value } = keys.loose.get(name)!
    const fields = fieldsOf(value)
    const parsed = this.show(name, value, fields)
    if (parsed.row === undefined && parsed.hasCollided) return this.collisionOf(name, fields)
    this.updateLoose(keys, name, value, parsed)
    if (parsed.row !== undefined && !this.moved.has(name)) this.moved.set(name, undefined)
    return undefined
  }

  private skip(name: string, reason: string): void {
    const keys = this.keys.get(tableIn(name))!
    const rows = this.rows.get(tableIn(name))!
    const key = parseRowKey(rows.table, name)!
    const row = rows.get(key)
    if (!this.moved.has(name)) this.moved.set(name, row)
    const value =
      keys.loose.get(name)?.value ?? storedValueOf(rows.table, row!, keys.lacking.get(name))
    rows.remove(key)
    this.updateLoose(keys, name, value, { reason })
  }

  /** Drops a table from SQLite, and keeps its rows as stored values in `loose`. */
  private unload(table: Table): void {
    const rows = this.rows.get(table.name)!
    const keys = this.keys.get(table.name)
    rows.each((row) => {
      const name = rowKey(table, keyValues(table, row))
      if (keys!.loose.has(name)) return
      this.updateLoose(keys!, name, storedValueOf(table, row, keys!.lacking.get(name)), {
        reason: NO_TABLE,
      })
    })
    rows.free()
    this.rows.delete(table.name)
    this.db.run(`DROP TABLE ${quoted(table.name)}`)
  }

  /** Records that the existing stored values lack the columns that `next` adds. */
  private addLacked(old: Table, next: Table): void {
    const keys = this.keys.get(next.name)
    const added = next.columns
      .filter(({ name, isGenerated }) => !isGenerated && !old.columns.some((c) => c.name === name))
      .map(({ name }) => name)
    if (keys === undefined || added.length === 0) return
    for (const name of keys.stamps.keys()) {
      if (!keys.loose.has(name) && ownKindOf(name) === undefined)
        setLacked(keys, name, keys.lacking.get(name)?.concat(added) ?? added)
    }
  }

  private isFaultOfRow(error: unknown): error is DatabaseError {
    return error instanceof DatabaseError && error.failure !== 'memory' && !this.db.isBroken
  }

  private updateLoose(
    keys: Keys,
    name: string,
    value: StoredValue | undefined,
    parsed: ParsedRow,
  ): void {
    const old = keys.loose.get(name)
    if (old !== undefined) {
      keys.loose.delete(name)
      keys.looseBytes -= old.value.bytes.length + LOOSE_BYTES
    }
    if (keys.lacking.size > 0) keys.lacking.delete(name)
    if (value === undefined) return
    const isRow = parsed.row !== undefined
    if (isRow && parsed.isWhole && value.expiryMs === 0) {
      if (parsed.lacked !== undefined) setLacked(keys, name, parsed.lacked)
      return
    }
    // Copied, because a small Buffer keeps its whole pool alive.
    const bytes = Buffer.from(new Uint8Array(value.bytes).buffer)
    const reason = isRow ? undefined : parsed.reason
    keys.loose.set(name, { value: { ...value, bytes }, isRow, reason })
    keys.looseBytes += bytes.length + LOOSE_BYTES
  }

  private keysOf(table: string): Keys {
    let keys = this.keys.get(table)
    if (keys === undefined) {
      keys = {
        stamps: new Map(),
        ownKeys: 0,
        loose: new Map(),
        looseBytes: 0,
        lacking: new Map(),
        lastLacked: [],
        versions: 0,
        versionBytes: 0,
      }
      this.keys.set(table, keys)
    }
    return keys
  }
}

/** Rebuilds a key's stored value from its row. Only for keys that are not in `loose`. */
function storedValueOf(table: Table, row: Row, lacked: readonly string[] | undefined): StoredValue {
  const bytes = encodeRow(table, row, undefined, undefined, lacked)
  return { kind: ValueKind.messagePack, bytes, expiryMs: 0 }
}

/** Whether two definitions of a table show the same rows. False if either is undefined. */
function showsSameRows(old: Table | undefined, next: Table | undefined): boolean {
  if (old === undefined || next === undefined) return false
  return (
    old.hasLaterChecks === next.hasLaterChecks && `${statementsOf(old)}` === `${statementsOf(next)}`
  )
}

function setLacked(keys: Keys, name: string, lacked: readonly string[]): void {
  const last = keys.lastLacked
  const isSame = last.length === lacked.length && last.every((column, i) => column === lacked[i])
  if (!isSame) keys.lastLacked = lacked
  keys.lacking.set(name, keys.lastLacked)
}

function memoryOf({ stamps, looseBytes, lacking }: Keys): number {
  return stamps.size * KEY_BYTES + looseBytes + lacking.size * LACKING_BYTES
}
