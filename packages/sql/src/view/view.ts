import {
  MIRROR_DEFAULTS,
  MirrorDriver,
  type MirrorSink,
  type MirrorState,
  nameOfKey,
  type Removal,
} from '@cassiopeia/mirror'
import {
  type CassioError,
  CELL_STAMP_AT,
  cellExpiryMs,
  cellKind,
  cellValue,
  invariant,
  parseStamp,
  type StampText,
  type StoredValue,
  stampMs,
  stampText,
  stampTextMs,
  type ValueKind,
} from '@cassiopeia/protocol'
import type { Database } from '../database'
import { formatKibOrMib, refused } from '../errors'
import type { SqlLimits } from '../options'
import type { SqlPorts, SqlStore } from '../ports'
import { fieldsOf, SCHEMA_KEY, SQL_PREFIX, tableIn, writeMarkIn } from '../rows'
import { EMPTY_SCHEMA, type Schema } from '../schema/schema'
import { decodeSchema } from '../schema/stored-schema'
import { Barriers } from './barriers'
import { HoldBack, type RowVersion } from './hold-back'
import { KeyTable } from './key-table'
import { type OversizedTables, tooLarge } from './oversized'
import { type RowChange, Tables } from './tables'

export interface ViewOwner {
  readonly store: SqlStore
  readonly ports: SqlPorts
  readonly limits: SqlLimits
  readonly oversized: OversizedTables
  openDatabase(): Database
  /** Whether `onChanges` should be called with the row changes of this table. */
  isFollowed(table: string): boolean
  /** Whether a table over a key prefix must stay loaded even if no request has used it lately. */
  isKept(table: KeyTable): boolean
  /** Rows have changed. For a `KeyTable`, `changes` is empty and `keyTable` is its name. */
  onChanges(changes: readonly RowChange[], keyTable?: string): void
  /** Tables have been created, changed or dropped. */
  onSchema(): void
  /** The view may have become ready, fresher, or may have failed. */
  onProgress(): void
  /** The view is unusable. The owner must close it, and fill a new view. */
  onOutdated(): void
  onProblem(error: Error): void
}

/**
 * A version that a mark names as replaced cannot have been skipped without a gap if it is older
 * than this. Such a mark is a copy, as in an import.
 */
const SKIPPED_MS_MAX = 60_000
/** During the initial load, a row older than this does not wait for the other rows of its write. */
const SETTLED_MS = 5_000
/** The view is filled again if its held rows exceed this size, and a quarter of `bytesMax`. */
const HELD_BYTES_MAX = 16 * 1024 * 1024
/** Memory use is measured again after this many bytes have arrived. */
const MEASURE_BYTES = 32 * 1024
const KEY_TABLES_MAX = 32
/** A `KeyTable` is dropped when it has not been used for this long. */
const KEY_TABLE_IDLE_MS = 600_000
/** At most this many tables are left out as too large: leaving one out costs a full reload. */
const OVERSIZED_MAX = 16

/**
 * An SQLite database with a copy of all tables. A mirror (a scan and then a watch of the SQL keys)
 * keeps it current. Each batch from the mirror is applied in one step, between statements. A new
 * schema is applied in place. Rarer events need a new view: a table that exceeds the memory limit,
 * or a failure of SQLite.
 */
export class View implements MirrorSink {
  readonly db: Database
  readonly tables: Tables
  readonly holdBack: HoldBack
  /** The tables over existing keys, by prefix. */
  readonly keyTables = new Map<string, KeyTable>()
  /** How complete and current the database is. It lags the mirror while rows are held back. */
  state: MirrorState = { isComplete: false, currentMs: Number.NEGATIVE_INFINITY }
  /** The stamp of the last schema that arrived. If it is unusable, `schemaProblem` says why. */
  schemaStamp: StampText | undefined
  schemaProblem: string | undefined
  /** When the last schema arrived. */
  schemaMs = Number.NEGATIVE_INFINITY
  /** The size of the database, as last measured. */
  databaseBytes = 0
  private readonly driver: MirrorDriver
  private readonly barriers: Barriers
  /** A mirror state that becomes `state` once `holdBack` has released `count` versions. */
  private next: { readonly state: MirrorState; readonly count: number } | undefined
  private mirrorState = this.state
  private unmeasuredBytes = 0

  constructor(private readonly owner: ViewOwner) {
    const { store, ports, oversized } = owner
    this.db = owner.openDatabase()
    this.tables = new Tables(this.db)
    this.holdBack = new HoldBack(store.isLocal !== true)
    this.barriers = new Barriers(this.holdBack, owner, {
      currentMs: () => this.mirrorState.currentMs,
      catchUp: () => this.catchUp(),
      release: () => this.release(),
      fail: (error) => this.close(error),
    })
    const source = oversized.measuring(store.source(Buffer.from(SQL_PREFIX)), () => this.outdate())
    this.driver = new MirrorDriver(source, this, ports, {
      bytesMax: Number.POSITIVE_INFINITY,
      rescanMs: MIRROR_DEFAULTS.rescanMs,
      accepts: (key) => oversized.accepts(key),
      onProblem: (error) => owner.onProblem(error),
      onEnd: () => {
        this.barriers.close()
        for (const table of this.keyTables.values()) table.close(this.error)
        owner.onProgress()
      },
    })
    this.driver.start()
  }

  /** Why the view has ended. */
  get error(): Error | undefined {
    return this.driver.error
  }

  /** An estimate of the memory that all tables take. */
  get bytes(): number {
    let bytes = this.databaseBytes + this.tables.bytes
    for (const table of this.keyTables.values()) bytes += table.bytes
    return bytes
  }

  /** The stamp of the last version of a key that the view shows, as far as it is remembered. */
  lastStampOf(name: string): StampText | undefined {
    return name === SCHEMA_KEY ? this.schemaStamp : this.tables.lastStampOf(name)
  }

  /** The age of data that is current up to `currentMs`, including the time that the host slept. */
  ageMs(currentMs: number): number {
    return this.driver.age.of(currentMs)
  }

  catchUp(): void {
    this.driver.catchUp()
  }

  lacks(cell: Buffer): boolean {
    return this.driver.lacks(cell)
  }

  /** See `MirrorDriver.reread`. Keys that do not belong to SQL are ignored. */
  reread(keys: readonly Buffer[]): void {
    this.driver.reread(keys.filter((key) => nameOfKey(key).startsWith(SQL_PREFIX)))
  }

  put(name: string, cell: Buffer): void {
    const kind = cellKind(cell, 0) as ValueKind
    const value = { kind, bytes: Buffer.from(cellValue(cell, 0)), expiryMs: cellExpiryMs(cell, 0) }
    const fields = fieldsOf(value)
    const wallMs = this.driver.wallMs ?? Number.POSITIVE_INFINITY
    const isSettled = wallMs - stampMs(cell, CELL_STAMP_AT) >= SETTLED_MS
    let mark = isSettled && !this.mirrorState.isComplete ? undefined : writeMarkIn(fields)
    if (mark?.replaced && wallMs - stampTextMs(mark.replaced) > SKIPPED_MS_MAX) {
      mark = { ...mark, replaced: '' }
    }
    this.unmeasuredBytes += cell.length
    this.add({ name, stamp: stampText(cell, CELL_STAMP_AT), value, fields, mark })
  }

  remove(name: string, removal: Removal): void {
    const stamp = removal.stamp === undefined ? undefined : stampText(parseStamp(removal.stamp), 0)
    this.add({ name, stamp, value: undefined, fields: undefined, mark: undefined })
  }

  onSkip(): void {
    this.holdBack.onSkip()
  }

  flush(state: MirrorState): void {
    this.mirrorState = state
    this.release()
  }

  /** Returns the table over a key prefix. If there is none, creates it and starts loading it. */
  keyTable(prefix: string): KeyTable {
    const { owner, db } = this
    let table = this.keyTables.get(prefix)
    if (table === undefined) {
      if (this.keyTables.size >= KEY_TABLES_MAX) this.dropKeyTables(this.nowMs() - 60_000)
      if (this.keyTables.size >= KEY_TABLES_MAX) {
        const advice = 'Use a shorter prefix for several of them, or try again in a minute.'
        throw refused(`the view already has tables over ${KEY_TABLES_MAX} prefixes`, advice)
      }
      table = new KeyTable(prefix, owner.store.source(Buffer.from(prefix)), db, owner.ports, {
        change: (changed, change) => {
          this.transact(change)
          this.checkMemory()
          owner.onChanges([], changed.name)
        },
        onFlush: () => owner.onProgress(),
        // Make the table's subscriptions run again, so that they get the error.
        onEnd: ({ name }) => {
          if (this.error === undefined) owner.onChanges([], name)
          owner.onProgress()
        },
        onProblem: (error) => owner.onProblem(error),
      })
      this.keyTables.set(prefix, table)
    }
    // A failed table does not count as used, so it is dropped and retried after a while.
    if (table.error === undefined) table.usedMs = this.nowMs()
    return table
  }

  /** Asks the owner to replace this view with a new one. */
  outdate(): void {
    if (this.error === undefined) this.owner.onOutdated()
  }

  close(error?: Error): void {
    this.driver.close(error)
  }

  private add(version: RowVersion): void {
    this.holdBack.add(version, this.lastStampOf(version.name), this.nowMs())
  }

  private release(): void {
    const { holdBack, owner } = this
    const changes: RowChange[] = []
    // No query sees a view that is being filled, so its rows need not wait for the first barrier.
    const isFilling = !this.state.isComplete && holdBack.needsBarrier && !this.barriers.isScanning
    const versions = isFilling ? holdBack.takeAll() : holdBack.take()
    const schema = versions.findLast(({ name }) => name === SCHEMA_KEY)
    if (schema !== undefined) this.changeSchema(schema)
    const heldBytesMax = Math.max(HELD_BYTES_MAX, owner.limits.bytesMax / 4)
    if (this.db.isBroken || holdBack.bytes > heldBytesMax) this.outdate()
    if (this.error !== undefined) return
    if (versions.length > 0) {
      const changesOf = (table: string) => (owner.isFollowed(table) ? changes : undefined)
      this.transact(() => {
        for (const version of versions) {
          if (version.name === SCHEMA_KEY) continue
          this.tables.apply(version, changesOf(tableIn(version.name)))
        }
        this.tables.settle(this.nowMs(), changesOf)
      })
    }
    if (this.unmeasuredBytes >= MEASURE_BYTES) this.checkMemory()
    if (this.error !== undefined) return
    this.dropKeyTables(this.nowMs() - KEY_TABLE_IDLE_MS)
    if (!holdBack.isFrozen) this.advance()
    this.barriers.check()
    if (changes.length > 0) owner.onChanges(changes)
    owner.onProgress()
  }

  private advance(): void {
    const { addedCount, releasedCount } = this.holdBack
    invariant(releasedCount <= addedCount, 'only versions that have come are released')
    if (this.next !== undefined && this.next.count <= releasedCount) {
      this.state = this.next.state
      this.next = undefined
    }
    if (addedCount === releasedCount) this.state = this.mirrorState
    else this.next ??= { state: this.mirrorState, count: addedCount }
  }

  private changeSchema({ stamp, value }: RowVersion): void {
    this.schemaStamp = stamp
    this.schemaMs = this.nowMs()
    this.schemaProblem = undefined
    let next: Schema
    try {
      next = readSchema(value, this.owner)
    } catch (error) {
      if (isOfLaterRelease(error)) throw error
      this.schemaProblem = `${SCHEMA_KEY} cannot be used: ${(error as Error).message}`
      return
    }
    const old = this.tables.schema
    try {
      this.transact(() => {
        this.tables.migrate(next)
        this.tables.settle(this.nowMs(), () => undefined)
      })
    } catch (error) {
      // If there were no tables to migrate, a new view would fail in the same way.
      if (old.tables.size === 0) throw error
      this.outdate()
    }
    if (this.error !== undefined) return
    this.unmeasuredBytes = MEASURE_BYTES
    this.owner.onSchema()
  }

  private transact(change: () => void): void {
    const { db } = this
    invariant(!db.isInTransaction, 'changes are applied between statements')
    db.run('BEGIN')
    try {
      change()
      db.run('COMMIT')
    } finally {
      if (db.isInTransaction) db.run('ROLLBACK')
    }
  }

  /** Evicts the largest table if the view is over its memory limit. A `KeyTable` goes first. */
  private checkMemory(): void {
    const { db, tables } = this
    const { limits, oversized } = this.owner
    const pragma = (name: string) => Number(db.run(`PRAGMA ${name}`)[0]![0])
    this.unmeasuredBytes = 0
    this.databaseBytes = (pragma('page_count') - pragma('freelist_count')) * pragma('page_size')
    if (this.bytes <= limits.bytesMax) return
    const [keyTable] = [...this.keyTables.values()].sort((a, b) => b.bytes - a.bytes)
    if (keyTable !== undefined && keyTable.bytes > 0) {
      const { prefix, rows, bytes } = keyTable
      const has = `at least ${rows} keys with ${formatKibOrMib(bytes)}`
      keyTable.close(tooLarge(`the prefix ${JSON.stringify(prefix)} has ${has}`, limits.bytesMax))
      keyTable.empty()
      this.checkMemory()
      return
    }
    const [name] = tables.names.sort((a, b) => tables.sizeOf(b).bytes - tables.sizeOf(a).bytes)
    if (name === undefined || tables.bytes === 0 || oversized.tables.size >= OVERSIZED_MAX) {
      this.close(tooLarge(`the tables need ${formatKibOrMib(this.bytes)}`, limits.bytesMax))
      return
    }
    oversized.add(name, { rows: tables.stateOf(name).rows, ...tables.sizeOf(name) })
    this.outdate()
  }

  private dropKeyTables(usedBeforeMs: number): void {
    for (const table of this.keyTables.values()) {
      const isUsed = table.error === undefined && this.owner.isKept(table)
      if (isUsed || table.usedMs >= usedBeforeMs) continue
      this.keyTables.delete(table.prefix)
      table.close()
      table.drop()
      this.owner.onSchema()
    }
  }

  private nowMs(): number {
    return this.owner.ports.clock.monotonicMs()
  }
}

/** Whether `readSchema` met a later release's schema, which must not be ignored or replaced. */
export function isOfLaterRelease(error: unknown): boolean {
  return (error as CassioError).code === 'CASSIO_REFUSED'
}

/** @throws like `decodeSchema`. */
export function readSchema(
  value: StoredValue | undefined,
  databases: Pick<ViewOwner, 'openDatabase'>,
): Schema {
  if (value === undefined) return EMPTY_SCHEMA
  return decodeSchema(value.bytes, databases.openDatabase())
}
