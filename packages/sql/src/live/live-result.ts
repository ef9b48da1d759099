import type { SqlChange, SqlValue } from '@cassiopeia/protocol'
import { fingerprint, memoryOfValues, type Row } from '../rows'

interface Entry {
  readonly rowId: number
  readonly values: Row
}

/** How many changes are kept for resuming subscribers. The number is from Fly.io's Corrosion. */
const LOG_CHANGES = 500
/** Limits the size of those changes. */
const LOG_BYTES = 8 * 1024 * 1024
/** The memory of an entry or a change besides its values. */
const OVERHEAD_BYTES = 120

/**
 * The result rows of a subscription, and a log of their latest changes. A result row is identified
 * by its primary key if it comes from one table row, and otherwise by its values. Pure.
 */
export class LiveResult {
  changeId = 0
  /** Whether the rows are in the query's order. `set` does not maintain the order. */
  isOrdered = true
  rowBytes = 0
  private entries = new Map<string, Entry>()
  private lastRowId = 0
  private log: SqlChange[] = []
  private logBytes = 0
  /** The changes that `take` has not returned yet. */
  private pending: SqlChange[] = []

  constructor(private readonly firstChangeId = 0) {}

  get size(): number {
    return this.entries.size
  }

  get bytes(): number {
    return this.rowBytes + this.logBytes + (2 * this.size + this.log.length) * OVERHEAD_BYTES
  }

  get hasPendingChanges(): boolean {
    return this.pending.length > 0
  }

  get rows(): Entry[] {
    return [...this.entries.values()]
  }

  /** Sets or removes one row. */
  set(identity: string, values: Row | undefined): void {
    const old = this.entries.get(identity)
    if (old === undefined && values === undefined) return
    // The row's sort position may have changed, even if the selected values are the same.
    this.isOrdered = false
    if (values === undefined) {
      this.entries.delete(identity)
      this.record('delete', old!)
    } else this.entries.set(identity, this.changed(old, values))
    this.rowBytes += (values ? memoryOfValues(values) : 0) - (old ? memoryOfValues(old.values) : 0)
  }

  /**
   * Replaces all rows, and records the differences as changes.
   * @param pairing A removed and an added row that agree in these columns count as one update.
   */
  replace(rows: readonly (readonly [string, Row])[], pairing: readonly number[] | undefined): void {
    const old = this.entries
    const identities = new Set(rows.map(([identity]) => identity))
    const pairOf = (values: Row) => fingerprint(pairing?.map((at) => values[at] ?? null) ?? [])
    const gone = new Map<string, Entry[]>()
    for (const [identity, entry] of old) {
      if (identities.has(identity)) continue
      const pair = pairOf(entry.values)
      if (!gone.has(pair)) gone.set(pair, [])
      gone.get(pair)!.push(entry)
    }
    this.entries = new Map()
    this.rowBytes = 0
    for (const [identity, values] of rows) {
      const before = old.get(identity) ?? (pairing && gone.get(pairOf(values))?.pop())
      this.entries.set(identity, this.changed(before, values))
      this.rowBytes += memoryOfValues(values)
    }
    for (const entry of [...gone.values()].flat()) this.record('delete', entry)
    this.isOrdered = true
  }

  /** Makes the current rows the initial result, and discards the changes that led to them. */
  begin(): void {
    this.pending = []
    this.changeId = this.firstChangeId
  }

  /** Returns an empty result with higher change ids, so that old ids cannot be resumed from. */
  successor(): LiveResult {
    return new LiveResult(this.changeId + 1)
  }

  /** Returns the changes since the last call, and adds them to the log. */
  take(): SqlChange[] {
    const { pending } = this
    if (pending.length === 0) return pending
    this.pending = []
    if (pending.length > LOG_CHANGES) [this.log, this.logBytes] = [[], 0]
    for (const change of pending.slice(-LOG_CHANGES)) {
      this.log.push(change)
      this.logBytes += memoryOfValues(change.values)
    }
    while (this.log.length > LOG_CHANGES || this.logBytes > LOG_BYTES) {
      this.logBytes -= memoryOfValues(this.log.shift()!.values)
    }
    return pending
  }

  /** @returns undefined if the log lacks some changes after `changeId`, or the id is unknown. */
  changesAfter(changeId: number): SqlChange[] | undefined {
    const count = this.changeId - this.pending.length - changeId
    if (!Number.isInteger(count) || count < 0 || count > this.log.length) return undefined
    return this.log.slice(this.log.length - count)
  }

  private changed(old: Entry | undefined, values: Row): Entry {
    if (old !== undefined && fingerprint(old.values) === fingerprint(values)) return old
    if (old === undefined) this.lastRowId += 1
    const entry = { rowId: old?.rowId ?? this.lastRowId, values }
    this.record(old === undefined ? 'insert' : 'update', entry)
    return entry
  }

  private record(type: SqlChange['type'], { rowId, values }: Entry): void {
    this.changeId += 1
    this.pending.push({ type, rowId, values, changeId: this.changeId })
  }
}

/** Gives each row an identity: its values, plus a counter that tells duplicates apart. */
export function byValues(rows: readonly SqlValue[][]): [string, Row][] {
  const counts = new Map<string, number>()
  return rows.map((values) => {
    const print = fingerprint(values)
    const count = counts.get(print) ?? 0
    counts.set(print, count + 1)
    return [`${count}#${print}`, values]
  })
}
