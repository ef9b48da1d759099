/** Writes are slowed from this many sorted runs on, and are slowest at `RUNS_SLOWEST`. */
const RUNS_SLOW = 12
const RUNS_SLOWEST = 32
/**
 * The largest run is the bottom run, and the others are the upper runs. Writes are also slowed when
 * the upper runs exceed both this share of the bottom run and the size of `UPPER_MEMTABLES_SLOW`
 * memtables. Writes are slowest at `UPPER_SLOWEST` times that threshold.
 */
const UPPER_SHARE_SLOW = 0.34
const UPPER_MEMTABLES_SLOW = 3.4
const UPPER_SLOWEST = 1.3
/** Bytes per millisecond that are accepted when compaction is furthest behind. */
const SLOWEST_BYTES_PER_MS = 500
/** The assumed speed of flushes until the first flush has been measured. */
const FLUSH_BYTES_PER_MS_FIRST = 50_000
/** The weight of the newest flush in the estimate of that speed. */
const WEIGHT = 0.3
/** The longest delay of one batch. It is short because clients wait for their answers. */
const PAUSE_MS_MAX = 50
/** Replaces `PAUSE_MS_MAX` if the disk is about to fill, because a refusal is worse than a wait. */
const DISK_PAUSE_MS_MAX = 500
/** Writes are slowed once garbage takes this share of the space that would be spare without it. */
const SHORTFALL_SLOW = 0.5
const SHORTFALL_SLOWEST = 0.85
/** A batch that waits for memory is checked again after this time, or when a flush ends. */
const STUCK_MS = 50

/** The work that compaction has left to do. */
export interface Backlog {
  /** Sorted runs of tables. */
  readonly runs: number
  /** The size of the bottom run (`weightOf`), and the uncompressed size of the other data runs. */
  readonly bottomBytes: number
  readonly upperBytes: number
}

/** The size of the batch that is gathering writes, and the state of the store. */
export interface WriteLoad {
  readonly bytes: number
  /** The memtables that wait for a flush, as a share of the most that may wait: 0 to 1. */
  readonly waiting: number
  /** How full the current memtable is: 0 to 1, or more while no new memtable may be started. */
  readonly fill: number
  readonly backlog: Backlog
  /** See `DiskSpaceMonitor.shortfallAfter`. Default 0. */
  readonly shortfall?: number
}

/**
 * Computes how long the next batch of writes must be delayed, so that flushes and compaction keep
 * up. Writes are slowed before they would have to be stopped, for one of four reasons: memory
 * fills up, reads have to search too many runs, overwritten cells take too much space, or the disk
 * would be full before merges have freed space. Pure.
 *
 * `dueMs` changes no state. Each batch's delay is accounted for once: in `heldBack` if the batch
 * has waited, otherwise in `passed`.
 */
export class Throttle {
  /** Milliseconds by which batches have been delayed. */
  throttledMs = 0
  /** Delay that is owed. Timers count whole milliseconds, so shorter delays are added up. */
  private owedMs = 0
  /** Whether the next batch has been delayed already. It may still have to wait for memory. */
  private isPaid = false
  /** How long the next batch has waited. */
  private heldMs = 0
  /** The estimated speed of flushes, in bytes per millisecond. */
  private flushBytesPerMs = FLUSH_BYTES_PER_MS_FIRST

  constructor(private readonly memtableBytes: number) {}

  /** The expected working time of a flush, for a memtable with this many bytes. */
  flushMs(bytes: number): number {
    return bytes / this.flushBytesPerMs
  }

  /** Reports that a flush of a memtable of `bytes` has worked for `durationMs`. */
  flushed(bytes: number, durationMs: number): void {
    const rate = bytes / Math.max(durationMs, 1)
    // A small flush mostly waits for syncs, so it says little about the speed.
    const weight = WEIGHT * Math.min(1, bytes / this.memtableBytes)
    this.flushBytesPerMs += (rate - this.flushBytesPerMs) * weight
  }

  /** Milliseconds by which the next batch must be delayed now; 0 when it may be written. */
  dueMs(load: WriteLoad): number {
    if (!this.isPaid && lacksMemory(load)) return STUCK_MS
    // A flush that ends cuts a delay short, but it frees no space on the disk.
    const dueMs = this.isPaid ? this.forDisk(load) - this.heldMs : this.owedMs + this.pauseMs(load)
    return dueMs < 1 ? 0 : dueMs
  }

  /**
   * Call it when a batch is written. If the batch did not wait for its delay, a later batch
   * inherits that delay.
   *
   * @param load Undefined when the batch is exempt from delays.
   */
  passed(load: WriteLoad | undefined): void {
    if (load !== undefined && !this.isPaid) this.owedMs += this.pauseMs(load)
    this.isPaid = false
    this.heldMs = 0
  }

  /**
   * Call it after a batch's delay. The batch is not delayed again, unless memory or disk is short.
   *
   * @param load The load before the delay.
   */
  heldBack(load: WriteLoad, durationMs: number): void {
    this.throttledMs += durationMs
    this.heldMs += durationMs
    this.owedMs = 0
    this.isPaid = !lacksMemory(load)
  }

  /** The delay for a batch, in milliseconds; 0 most of the time. */
  pauseMs(load: WriteLoad): number {
    const { bytes, waiting, fill, backlog } = load
    const late = Math.max(lateByRuns(backlog), this.lateBySpace(backlog))
    const forWork = Math.max(this.forFlush(bytes, waiting, fill), this.forMerge(bytes, late))
    return Math.max(Math.min(PAUSE_MS_MAX, forWork), this.forDisk(load))
  }

  private forDisk({ bytes, shortfall = 0 }: WriteLoad): number {
    const late = lateness(shortfall, SHORTFALL_SLOW, SHORTFALL_SLOWEST)
    return Math.min(DISK_PAUSE_MS_MAX, this.forMerge(bytes, late))
  }

  private forMerge(bytes: number, late: number): number {
    return late > 0 ? bytes / this.rateAt(late) : 0
  }

  /** The delay that keeps writes from outrunning the flush while the last memtable fills. */
  private forFlush(bytes: number, waiting: number, fill: number): number {
    if (waiting < 1 || fill < 0.1) return 0
    // With the memtable half full, writes get the speed of flushes. The fuller, the slower.
    const share = Math.max(0.02, Math.min(1.5, 2 * (1 - fill)))
    return bytes / (this.flushBytesPerMs * share)
  }

  /**
   * The allowed write rate. It falls exponentially from the speed of flushes to the slowest rate as
   * `late` (how far compaction is behind) goes from 0 to 1.
   */
  private rateAt(late: number): number {
    const { flushBytesPerMs } = this
    return flushBytesPerMs * Math.min(1, SLOWEST_BYTES_PER_MS / flushBytesPerMs) ** late
  }

  private lateBySpace({ upperBytes, bottomBytes }: Backlog): number {
    const slow = Math.max(bottomBytes * UPPER_SHARE_SLOW, this.memtableBytes * UPPER_MEMTABLES_SLOW)
    return lateness(upperBytes, slow, slow * UPPER_SLOWEST)
  }
}

/** Whether all memtables are full, so that only a flush lets the batch continue. */
function lacksMemory({ waiting, fill }: WriteLoad): boolean {
  return waiting >= 1 && fill >= 1
}

function lateByRuns({ runs }: Backlog): number {
  return lateness(runs, RUNS_SLOW, RUNS_SLOWEST)
}

/** 0 up to `slow`, 1 from `slowest` on, and linear in between. */
function lateness(value: number, slow: number, slowest: number): number {
  return Math.min(1, Math.max(0, (value - slow) / (slowest - slow)))
}
