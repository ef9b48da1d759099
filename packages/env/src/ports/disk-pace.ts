/** A read from a disk that takes this long must not run on the event loop. */
const SLOW_MS = 5
/** A read that takes this long keeps a disk slow, even if the system counts no reads from it. */
const UNCOUNTED_SLOW_MS = 20
/** A slow disk counts as quick again after this many reads in a row that were not slow. */
const QUICK_READS = 1_000

/**
 * Tells whether reads have to wait for a slow disk. It learns that from the reads of threads, so the
 * event loop need not block to find out. Time alone ends no slowness: the next read of an idle node
 * is as slow as the last one was. Pure.
 */
export class DiskPace {
  /** How many more quick reads it takes until the disk is no longer slow. */
  private doubts = 0
  private diskReads: number

  /** @param countDiskReads See `Usage.diskReads`. */
  constructor(private readonly countDiskReads: () => number) {
    this.diskReads = countDiskReads()
  }

  get isSlow(): boolean {
    return this.doubts > 0
  }

  noteSlowRead(): void {
    this.doubts = QUICK_READS
  }

  /**
   * @param tookMs The time until the event loop had the result.
   * @param idleMs The part of it in which the event loop waited. A busy one sees results late.
   */
  noteThreadRead(tookMs: number, idleMs: number): void {
    if (tookMs >= SLOW_MS && this.wasSlowDisk(idleMs)) this.noteSlowRead()
    else if (this.doubts > 0) this.doubts -= 1
  }

  /** Without a read from the disk, the thread has only waited for a processor. */
  private wasSlowDisk(idleMs: number): boolean {
    const before = this.diskReads
    this.diskReads = this.countDiskReads()
    const hasRead = this.diskReads !== before
    return this.isSlow ? hasRead || idleMs >= UNCOUNTED_SLOW_MS : hasRead && idleMs >= SLOW_MS
  }
}
