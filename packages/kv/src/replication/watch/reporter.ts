import { sleep, type Timers } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellKey,
  cellKind,
  cellValue,
  compareStamps,
  isHeaderCell,
  KeyMap,
  omittedCell,
  type StampText,
  ValueKind,
} from '@cassiopeia/protocol'
import type { WatchCursor } from './cursor'
import type { Change } from './key-versions'
import type { WatchEvent, Watcher } from './watcher'

export interface ReporterPorts {
  readonly timers: Timers
  /** Reads a key's decided cell: see `readDecided`. */
  read(key: Buffer, proposed?: StampText): Promise<Buffer>
  /** Whether a large collection, given by its header, is too large to be sent as one value. */
  isTooLarge(header: Buffer): boolean
  /** Reads a large collection into one cell. Undefined if its header has changed meanwhile. */
  assemble(cell: Buffer): Promise<Buffer | undefined>
}

/** A failed read is tried this many times in all. */
const READS_MAX = 5
const RETRY_MS = 200

/**
 * Passes a feed's changes, cursors and gaps (notices that changes may be missing) to its watchers.
 * The watchers get these in the order of the calls, even if a call has to wait for a read: the
 * replicas' journals of changes omit large values, so such a value must be read first.
 *
 * Watchers never get the header cell of a large collection. The collection comes as one value, or
 * is omitted if it is too large for that. The header in the journal has the collection's size, so
 * an omitted collection costs no read at all.
 */
export class Reporter {
  readonly watchers = new Set<Watcher>()
  /** Resolves when all calls so far have reached the watchers. */
  done: Promise<void> = Promise.resolve()
  private pendingCalls = 0
  private isGapPending = false
  private isClosed = false

  constructor(
    /** Everything up to here has been reported. */
    public cursor: WatchCursor,
    private readonly batchBytes: number,
    private readonly ports: ReporterPorts,
  ) {}

  get isIdle(): boolean {
    return this.pendingCalls === 0
  }

  report(changes: readonly Change[]): void {
    if (changes.length === 0) return
    this.inOrder(async () => {
      const events: WatchEvent[] = []
      let bytes = 0
      let latest: ReadonlySet<Change> | undefined
      for (const change of changes) {
        const { cell, isValueless, parent } = change
        const isHeader = isHeaderCell(cell, 0)
        const known = isHeader ? omittedCell(cell) : cell
        const isComplete = isHeader ? this.ports.isTooLarge(cellValue(cell, 0)) : !isValueless
        if (!isComplete) latest ??= latestOfEachKey(changes)
        const isRead = !isComplete && this.mustRead(cell) && (!isHeader || latest!.has(change))
        const whole = isRead ? await this.readVersion(cell) : undefined
        const isOverwritten = !isComplete && !whole
        events.push({ type: 'change', cell: whole ?? known, isOverwritten, parent })
        bytes += known.length
        // A large value is passed on alone.
        if (!isRead && bytes < this.batchBytes) continue
        this.pass(events.splice(0))
        bytes = 0
      }
      this.pass(events)
    })
  }

  /** Reports that changes may be missing, unless an earlier gap has yet to reach the watchers. */
  reportGap(reason: string): void {
    if (this.isGapPending) return
    this.isGapPending = true
    this.inOrder(async () => {
      this.isGapPending = false
      this.pass([{ type: 'gap', reason }])
    })
  }

  /** @param currentMs See `WatchBatch`. */
  reportProgress(cursor: WatchCursor, currentMs: number): void {
    this.inOrder(async () => {
      this.cursor = cursor
      for (const watcher of this.watchers) watcher.report({ events: [], cursor, currentMs })
    })
  }

  /** @returns undefined if all attempts to read the key have failed. The watchers get a gap. */
  read(key: Buffer, proposed?: StampText): Promise<Buffer | undefined> {
    return this.withRetries(() => this.ports.read(key, proposed))
  }

  close(why: Error): void {
    this.isClosed = true
    for (const watcher of this.watchers) watcher.fail(why)
  }

  /** Whether to read a value that the journal has omitted. False if no watcher needs values. */
  private mustRead(cell: Buffer): boolean {
    // The type of a small collection is stored only in its value.
    if (cellKind(cell, 0) === ValueKind.dataType) return true
    for (const { needsValues } of this.watchers) if (needsValues) return true
    return this.watchers.size === 0
  }

  /** @returns the cell with its value. Undefined if it was overwritten, or cannot be read. */
  private async readVersion(cell: Buffer): Promise<Buffer | undefined> {
    if (isHeaderCell(cell, 0)) return this.withRetries(() => this.ports.assemble(cell))
    const whole = await this.read(cellKey(cell, 0))
    return whole !== undefined && isSameVersion(whole, cell) ? whole : undefined
  }

  private async withRetries(read: () => Promise<Buffer | undefined>): Promise<Buffer | undefined> {
    for (let i = 0; i < READS_MAX && !this.isClosed; i += 1) {
      try {
        return await read()
      } catch {
        if (!this.isClosed) await sleep(this.ports.timers, RETRY_MS)
      }
    }
    this.reportGap('a change could not be read')
    return undefined
  }

  private pass(events: readonly WatchEvent[]): void {
    if (events.length === 0) return
    for (const watcher of this.watchers) watcher.report({ events, cursor: this.cursor })
  }

  private inOrder(run: () => Promise<void>): void {
    this.pendingCalls += 1
    this.done = this.done.then(run).finally(() => {
      this.pendingCalls -= 1
    })
  }
}

/** Returns the changes that no later one of the list overwrites. */
function latestOfEachKey(changes: readonly Change[]): ReadonlySet<Change> {
  const byKey = new KeyMap(changes.map((each) => [cellKey(each.cell, 0).toString('latin1'), each]))
  return new Set(byKey.values())
}

export function isSameVersion(a: Buffer, b: Buffer): boolean {
  return compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) === 0
}
