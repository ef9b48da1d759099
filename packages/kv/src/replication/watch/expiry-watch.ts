import { type Clock, sleep, type Timer, type Timers } from '@cassiopeia/env'
import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  cellExpiryMs,
  cellKey,
  isTombstone,
  keyHash,
  kindOfCell,
  STAMP_BYTES,
  type StampText,
  stampTextMs,
  versionOf,
} from '@cassiopeia/protocol'
import { type CellStore, type ReadSink, Visit } from '@cassiopeia/storage'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { usedBlocks } from '../../cluster/topology/keyspace-blocks'
import { leadingMember } from '../../cluster/topology/leadership'
import { UpcomingExpiries, type UpcomingExpiry } from './upcoming-expiries'

export interface ExpiryWatchPorts {
  readonly store: Pick<CellStore, 'read' | 'scanRange'>
  readonly timers: Timers
  readonly clock: Pick<Clock, 'wallMs' | 'monotonicMs'>
  /** Undefined until the cluster has formed. */
  view(): ClusterView | undefined
}

/** At most this many keys are looked up together when they are due. */
const DUE_MAX = 500
/**
 * Timers wait this much longer than necessary, for two reasons: they may fire early, and keys that
 * expire soon after each other are then handled together.
 */
const TICK_MS = 20
const TIMER_MS_MAX = 60_000
/**
 * The search of the store for expiring keys examines this many cells between two pauses. A pause
 * takes `REST_FACTOR` times as long as the work before it.
 */
const CELLS_PER_STEP = 2_000
const REST_FACTOR = 4
const REST_MS_MIN = 5
const RETRY_MS = 5_000
/** Compaction spares an unreported expired value at most this long, to bound the disk space. */
const HOLD_MS_MAX = 10 * 60_000
/** Stands for the version of a value that may have expired, but can no longer be read. */
export const UNKNOWN_VERSION: StampText = '00'.repeat(STAMP_BYTES)

type Report = (key: Buffer, version: StampText, expiryMs: number) => void

/** Whether a cell was written after an earlier value's expiry. An `expiryMs` of 0 means none. */
export function isAfterExpiry(cell: Buffer, expiryMs: number, at = 0): boolean {
  if (expiryMs === 0 || cellExpiryMs(cell, at) === expiryMs) return false
  return stampTextMs(versionOf(cell, at)) >= expiryMs
}

/**
 * Notices when keys that this node holds expire, as long as some node watches for expiries. The
 * first live replica of a key reports its expiry. So each expiry is normally reported once. While
 * a partition moves, all its replicas report, since they learn of the move's end one by one.
 * This node may have missed a later write, so `ExpiryFeed` checks each report with a quorum.
 *
 * 1. A search through the store, in small steps, adds the keys that have an expiry to `upcoming`.
 * 2. Every later write is passed to `note`, which adds the key if the write has an expiry.
 * 3. When a key is due, it is read, because it may have been written again, or deleted.
 *
 * `upcoming` keeps only the keys that expire first, as many as fit into a fixed amount of memory.
 * The *horizon* is the earliest expiry among the other keys. At that time the search is repeated.
 */
export class ExpiryWatch {
  private readonly upcoming: UpcomingExpiries
  private report: Report | undefined
  private timer: Timer | undefined
  private timerMs = Number.POSITIVE_INFINITY
  /** Identifies the running search through the store, if any. */
  private search: symbol | undefined
  /** The current search looks for keys that expire at this time or later. */
  private searchSinceMs = 0
  private isReporting = false
  /** The earliest expiry among the keys that are being looked up. */
  private lookupSinceMs = Number.POSITIVE_INFINITY

  constructor(
    private readonly ports: ExpiryWatchPorts,
    upcomingBytesMax?: number,
  ) {
    this.upcoming = new UpcomingExpiries(upcomingBytesMax)
  }

  get memoryBytes(): number {
    return this.upcoming.bytes
  }

  get isActive(): boolean {
    return this.report !== undefined
  }

  /**
   * The time up to which compaction may remove expired values: `passedMs`, or earlier while expired
   * keys are still unreported, because these could not be found afterwards.
   */
  removableUntilMs(passedMs: number): number {
    if (!this.isActive) return passedMs
    const { nextMs = Number.POSITIVE_INFINITY, horizonMs } = this.upcoming
    const searchedMs = this.search === undefined ? Number.POSITIVE_INFINITY : this.searchSinceMs
    const pendingMs = Math.min(nextMs, horizonMs, searchedMs, this.lookupSinceMs)
    return Math.max(passedMs - HOLD_MS_MAX, Math.min(passedMs, pendingMs - 1))
  }

  /** @param report Called with each key that has expired, and the `versionOf` its value. */
  begin(report: Report): void {
    if (this.isActive) return
    this.report = report
    this.upcoming.clear()
    void this.seek(this.ports.clock.wallMs())
  }

  end(): void {
    this.report = undefined
    this.search = undefined
    this.timer?.cancel()
    this.timer = undefined
    this.timerMs = Number.POSITIVE_INFINITY
    this.upcoming.clear()
  }

  /** Call it for each cell that is written to this node's store. */
  note(cell: Buffer, at: number): void {
    const expiryMs = cellExpiryMs(cell, at)
    if (expiryMs === 0 || isTombstone(cell, at)) return
    const key = cellKey(cell, at)
    const formerMs = this.upcoming.add(key, expiryMs) ?? 0
    if (isAfterExpiry(cell, formerMs, at)) {
      const former = { key: Buffer.from(key), expiryMs: formerMs }
      void this.expiredVersion(former).then((version) => this.reportIfAny(former, version))
    }
    this.arm()
  }

  /** Searches the store for keys that expire at `sinceMs` or later. */
  private async seek(sinceMs: number): Promise<void> {
    const search = Symbol('search')
    this.search = search
    this.searchSinceMs = sinceMs
    const { clock, timers } = this.ports
    const wait = (ms: number) => sleep(timers, ms)
    let partition = 0
    let afterKey: Buffer | undefined
    while (this.search === search) {
      const span = this.spanFrom(partition)
      if (span === 'none') break
      if (span !== undefined && span.first > partition) {
        partition = span.first
        afterKey = undefined
      }
      const beganMs = clock.monotonicMs()
      try {
        if (span !== undefined) {
          const next = await this.scanStep(partition, span.end, afterKey, sinceMs)
          partition = next.partition
          afterKey = next.afterKey
          this.arm()
        }
        await wait(Math.max(REST_MS_MIN, (clock.monotonicMs() - beganMs) * REST_FACTOR))
      } catch {
        // A damaged partition is skipped. It will be restored from other replicas.
        await wait(RETRY_MS)
        partition += 1
        afterKey = undefined
      }
    }
    if (this.search !== search) return
    this.search = undefined
    this.arm()
  }

  /** The partition range of the first keyspace at or after `partition`. Undefined without a map. */
  private spanFrom(partition: number): { first: number; end: number } | 'none' | undefined {
    const view = this.ports.view()
    if (view === undefined) return undefined
    const size = view.table.partitionCount
    const later = usedBlocks(view.map).filter((number) => (number + 1) * size > partition)
    const first = Math.min(...later) * size
    return later.length === 0 ? 'none' : { first, end: first + size }
  }

  /** Scans up to `CELLS_PER_STEP` cells. @returns where the search continues. */
  private async scanStep(
    partition: number,
    endPartition: number,
    afterKey: Buffer | undefined,
    sinceMs: number,
  ): Promise<{ readonly partition: number; readonly afterKey: Buffer | undefined }> {
    const partitions = Array.from({ length: endPartition - partition }, (_, i) => partition + i)
    let seen = 0
    let next = { partition: endPartition, afterKey: undefined as Buffer | undefined }
    await this.ports.store.scanRange(
      { partitions, afterKey, withoutValues: true },
      (cell, at, found) => {
        const expiryMs = cellExpiryMs(cell, at)
        const isWanted = expiryMs >= sinceMs && !isTombstone(cell, at)
        if (isWanted && kindOfCell(cell, at).isWatched) {
          this.upcoming.add(cellKey(cell, at), expiryMs)
        }
        seen += 1
        if (seen < CELLS_PER_STEP) return Visit.next
        next = { partition: found, afterKey: Buffer.from(cellKey(cell, at)) }
        return Visit.stop
      },
    )
    return next
  }

  /** Sets the timer to the time when the next key expires. */
  private arm(): void {
    if (!this.isActive) return
    const { clock, timers } = this.ports
    const { nextMs, horizonMs } = this.upcoming
    // If no key is known, the next search is due at the horizon, unless one is running.
    const wantedMs = nextMs ?? (this.search === undefined ? horizonMs : Number.POSITIVE_INFINITY)
    if (wantedMs >= this.timerMs) return
    this.timer?.cancel()
    this.timerMs = wantedMs
    const leftMs = Math.min(TIMER_MS_MAX, Math.max(0, wantedMs - clock.wallMs()) + TICK_MS)
    this.timer = timers.after(leftMs, () => {
      this.timer = undefined
      this.timerMs = Number.POSITIVE_INFINITY
      void this.reportDue().then(() => this.arm())
    })
  }

  private async reportDue(): Promise<void> {
    if (this.isReporting) return
    this.isReporting = true
    const { clock } = this.ports
    while (this.isActive) {
      const due = this.upcoming.takeDue(clock.wallMs(), DUE_MAX)
      if (due.length === 0) break
      this.lookupSinceMs = due[0]!.expiryMs
      const expired = await Promise.all(due.map((each) => this.expiredVersion(each)))
      for (const [i, each] of due.entries()) this.reportIfAny(each, expired[i])
    }
    this.isReporting = false
    this.lookupSinceMs = Number.POSITIVE_INFINITY
    const { upcoming } = this
    if (!this.isActive) return
    const { horizonMs, nextMs } = upcoming
    if (this.search !== undefined || nextMs !== undefined || horizonMs > clock.wallMs()) return
    upcoming.clear()
    void this.seek(horizonMs)
  }

  private reportIfAny({ key, expiryMs }: UpcomingExpiry, version: StampText | undefined): void {
    if (version !== undefined) this.report?.(key, version, expiryMs)
  }

  /** Returns the key's version if it may have expired as expected, and this node must report it. */
  private expiredVersion({ key, expiryMs }: UpcomingExpiry): Promise<StampText | undefined> {
    const view = this.ports.view()
    const hash = keyHash(key, 0, key.length)
    const partition =
      view === undefined ? 0 : partitionOfKeyAt(key, 0, key.length, hash, view.table.partitionBits)
    if (view === undefined) return Promise.resolve(undefined)
    const isMoving = view.rowOf(partition).move !== undefined
    if (!isMoving && leadingMember(view, partition) !== view.ownIndex)
      return Promise.resolve(undefined)
    return new Promise((resolve) => {
      const sink: ReadSink = {
        onRead: (_token, cell, at) => {
          const isSame = cell !== undefined && cellExpiryMs(cell, at) === expiryMs
          if (isSame && !isTombstone(cell, at)) resolve(versionOf(cell, at))
          else resolve(cell && isAfterExpiry(cell, expiryMs, at) ? UNKNOWN_VERSION : undefined)
        },
        onReadFailed: () => resolve(UNKNOWN_VERSION),
      }
      this.ports.store.read(key, 0, key.length, partition, hash, sink, 0)
    })
  }
}
