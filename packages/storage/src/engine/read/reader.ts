import { type Clock, messageOf } from '@cassiopeia/env'
import { CassioError, CELL_STAMP_AT, stampMs } from '@cassiopeia/protocol'
import type { ReadSink } from '../../store'
import type { MemtableWithLog } from '../memtable-with-log'
import type { TableSet } from '../versions/table-set'
import type { CellCache } from './cell-cache'
import type { InlineReads } from './inline-reads'
import { Lookup, Step } from './lookup'

/** At most this many ended lookups are kept for reuse. */
const POOL_MAX = 1_024
/** Larger values are read asynchronously. The page cache delivers this much in about 50 µs. */
const IN_PLACE_BYTES_MAX = 256 * 1024

/**
 * The disk counts as behind with its reads if more lookups than this are waiting, and the oldest
 * has waited for `BEHIND_MS`. A disk with 50 ms latency serves about this many lookups a second.
 */
const BEHIND_LOOKUPS = 1_024
const BEHIND_MS = 500
/** With this many waiting lookups the disk is behind, however short their wait has been. */
const WAITING_MAX = 16_384

/** A lookup that waits until a file was read. */
class WaitingLookup {
  sink: ReadSink | undefined
  token = 0
  sinceMs = 0

  lookup = new Lookup()

  constructor(
    private readonly resume: (waiting: WaitingLookup) => void,
    private readonly fail: (waiting: WaitingLookup, error: Error) => void,
  ) {}

  onLoaded(error: Error | undefined): void {
    if (error === undefined) this.resume(this)
    else this.fail(this, error)
  }
}

/**
 * Finds the newest cell of a key, in this order:
 *
 * 1. Search the memtables, newest first.
 * 2. If no table can have a newer stamp than the cell that was found, that is the answer.
 * 3. If no memtable has the key, search the cache of single cells.
 * 4. Search the tables, newest stamps first, and skip those that cannot have a newer stamp.
 *
 * The result goes to the caller's `ReadSink`: before `read` returns if everything is in memory or
 * can be read quickly, and otherwise later.
 */
export class Reader {
  /** Lookups that wait for the disk, the oldest first. */
  private readonly waiting = new Set<WaitingLookup>()
  private lookup = new Lookup()
  private readonly pool: WaitingLookup[] = []
  private whenIdle: (() => void)[] = []

  /**
   * @param memtables Oldest first; the caller changes the list as memtables come and go.
   * @param cells The cell cache. The committer removes from it every key that is written.
   * @param inlineReads Decides whether `read` reads files on the event loop.
   */
  constructor(
    private readonly tables: TableSet,
    private readonly memtables: readonly MemtableWithLog[],
    private readonly clock: Clock,
    private readonly cells: CellCache,
    private readonly inlineReads: InlineReads,
  ) {}

  read(
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
    sink: ReadSink,
    token: number,
  ): void {
    const { lookup } = this
    lookup.begin(this.tables.version, key, from, to, partition, hash)
    if (
      this.lookInMemory(lookup, undefined) ||
      this.lookInTables(lookup) ||
      this.finishOrWait(lookup, sink, token)
    ) {
      sink.onRead(token, lookup.best, lookup.bestAt)
    }
  }

  readNow(
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
    sink: ReadSink,
    token: number,
  ): boolean {
    const { lookup } = this
    lookup.begin(this.tables.version, key, from, to, partition, hash)
    if (!this.lookInMemory(lookup, undefined) && !this.lookInTables(lookup)) return false
    sink.onRead(token, lookup.best, lookup.bestAt)
    return true
  }

  readSync(
    key: Buffer,
    from: number,
    to: number,
    partition: number,
    hash: number,
    sink: ReadSink,
    token: number,
  ): void {
    const { lookup } = this
    lookup.begin(this.tables.version, key, from, to, partition, hash)
    if (!this.lookInMemory(lookup, undefined) && !this.lookInTables(lookup)) {
      let step = lookup.step()
      while (step === Step.load) {
        try {
          lookup.source!.loadSync()
        } catch (error) {
          sink.onReadFailed(token, diskRefused(error))
          return
        }
        step = lookup.step()
      }
      if (step === Step.damaged) {
        sink.onReadFailed(token, this.damaged(lookup))
        return
      }
    }
    sink.onRead(token, lookup.best, lookup.bestAt)
  }

  /**
   * Looks for a newer version of a cell that was just written to `mem`. The cell lies at
   * `cell[at]` and must not move. The sink gets the newest version, which may be that cell.
   */
  readNewer(
    cell: Buffer,
    at: number,
    keyFrom: number,
    keyTo: number,
    partition: number,
    hash: number,
    mem: MemtableWithLog,
    sink: ReadSink,
    token: number,
  ): void {
    const { lookup } = this
    lookup.begin(this.tables.version, cell, keyFrom, keyTo, partition, hash)
    lookup.offer(cell, at)
    if (this.lookInMemory(lookup, mem) || this.finishOrWait(lookup, sink, token)) {
      sink.onRead(token, lookup.best, lookup.bestAt)
    }
  }

  /** The time of the newest stamp outside `mem`. A later cell in `mem` needs no `readNewer`. */
  newestMsOutside(mem: MemtableWithLog): number {
    let newest = this.tables.version.maxStampMs
    for (const other of this.memtables) {
      if (other !== mem) newest = Math.max(newest, other.memtable.maxStampMs)
    }
    return newest
  }

  /** See `CellStore.isBehindWithReads`. */
  get isBehind(): boolean {
    const { waiting } = this
    if (waiting.size <= BEHIND_LOOKUPS) return false
    const [oldest] = waiting
    return waiting.size >= WAITING_MAX || this.clock.monotonicMs() - oldest!.sinceMs >= BEHIND_MS
  }

  /** Resolves when no lookup waits for the disk. */
  idle(): Promise<void> {
    if (this.waiting.size === 0) return Promise.resolve()
    return new Promise((resolve) => this.whenIdle.push(resolve))
  }

  /** Searches the memtables. @returns true if it found a cell newer than all cells in tables. */
  private lookInMemory(lookup: Lookup, except: MemtableWithLog | undefined): boolean {
    const { memtables } = this
    for (let i = memtables.length - 1; i >= 0; i -= 1) {
      const mem = memtables[i]!
      if (mem === except) continue
      if (lookup.best === undefined || msOf(lookup) <= mem.memtable.maxStampMs) {
        lookup.lookIn(mem)
      }
    }
    return lookup.best !== undefined && msOf(lookup) > lookup.version.maxStampMs
  }

  /**
   * Continues a lookup synchronously. If no memtable has the key, the cell cache may have it. Cells
   * are added to the cache only here, where nothing can have been written since the memtables were
   * searched.
   *
   * @returns whether the lookup has ended.
   */
  private lookInTables(lookup: Lookup): boolean {
    const { cells } = this
    if (lookup.best !== undefined) return this.stepInPlace(lookup) === Step.done
    if (lookup.lookInCache(cells)) return this.stepInPlace(lookup) === Step.done
    if (this.stepInPlace(lookup) !== Step.done) return false
    lookup.addToCache(cells)
    return true
  }

  /**
   * Continues a lookup.
   * @returns true if it has succeeded, and the caller must answer. Otherwise this reader calls the
   * sink, now or later.
   */
  private finishOrWait(lookup: Lookup, sink: ReadSink, token: number): boolean {
    const step = this.stepInPlace(lookup)
    if (step === Step.done) return true
    if (step === Step.damaged) {
      sink.onReadFailed(token, this.damaged(lookup))
      return false
    }
    const waiting = this.detach(lookup)
    waiting.sink = sink
    waiting.token = token
    lookup.source!.load(waiting)
    return false
  }

  /**
   * Searches the tables, with synchronous reads as long as these are quick. If such a read fails,
   * the asynchronous load tries again and reports the error.
   */
  private stepInPlace(lookup: Lookup): Step {
    let step = lookup.step()
    while (
      step === Step.load &&
      this.inlineReads.isQuick &&
      lookup.wantedBytes <= IN_PLACE_BYTES_MAX
    ) {
      const startedMs = this.clock.monotonicMs()
      try {
        lookup.source!.loadSync()
      } catch {
        return step
      }
      this.inlineReads.noteRead(startedMs, lookup.wantedBytes)
      step = lookup.step()
    }
    return step
  }

  /** The error for a read that needs a damaged block or value. */
  private damaged(lookup: Lookup): CassioError {
    const { table, value } = lookup.damage
    if (value !== undefined) this.tables.noteDamage(value)
    const what = value?.what ?? 'the block that may hold the key is unreadable'
    const message = `table ${table} is damaged: ${what}; other replicas may have the key`
    return new CassioError('CASSIO_CORRUPT', message)
  }

  /** Hands the lookup to a `WaitingLookup`. The next read uses another `Lookup` object. */
  private detach(lookup: Lookup): WaitingLookup {
    lookup.detach()
    lookup.version.retain()
    const waiting = this.pool.pop() ?? new WaitingLookup(this.resume, this.failed)
    this.lookup = waiting.lookup
    waiting.lookup = lookup
    waiting.sinceMs = this.clock.monotonicMs()
    this.waiting.add(waiting)
    return waiting
  }

  private readonly resume = (waiting: WaitingLookup): void => {
    const { lookup } = waiting
    const step = lookup.step()
    if (step === Step.load) {
      lookup.source!.load(waiting)
      return
    }
    const { sink, token } = waiting
    try {
      if (step === Step.done) sink!.onRead(token, lookup.best, lookup.bestAt)
      else sink!.onReadFailed(token, this.damaged(lookup))
    } finally {
      this.finish(waiting)
    }
  }

  private readonly failed = (waiting: WaitingLookup, error: Error): void => {
    try {
      waiting.sink!.onReadFailed(waiting.token, diskRefused(error))
    } finally {
      this.finish(waiting)
    }
  }

  private finish(waiting: WaitingLookup): void {
    waiting.lookup.version.release()
    waiting.lookup.clear()
    waiting.sink = undefined
    if (this.pool.length < POOL_MAX) this.pool.push(waiting)
    this.waiting.delete(waiting)
    if (this.waiting.size > 0) return
    const whenIdle = this.whenIdle
    this.whenIdle = []
    for (const resolve of whenIdle) resolve()
  }
}

function msOf(lookup: Lookup): number {
  return stampMs(lookup.best!, lookup.bestAt + CELL_STAMP_AT)
}

function diskRefused(error: unknown): CassioError {
  const message = `a table cannot be read: ${messageOf(error)}`
  return new CassioError('CASSIO_STORAGE', message, {}, { cause: error })
}
