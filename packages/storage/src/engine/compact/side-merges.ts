import type { WorkerHandle } from '@cassiopeia/env'
import type { DiskSpaceMonitor } from '../budgets/disk-space'
import { type MergeCompaction, Merger, type MergerParts } from './merger'
import { nextCompaction } from './next-compaction'

/** Side merges start once there are this many sorted runs, shortly before writes are slowed. */
const RUNS_MIN = 10

export interface SideMergesParts extends Omit<MergerParts, 'worker' | 'gate' | 'isRequested'> {
  readonly space: DiskSpaceMonitor
  readonly sideWorker: WorkerHandle
  readonly onError: (error: unknown) => void
}

/**
 * While a full merge is running, merges newly flushed runs on a second thread. A full merge of many
 * gigabytes takes minutes, and the runs that pile up meanwhile would slow down reads and writes.
 *
 * Side merges purge nothing, and share no input with the full merge. Both kinds read delete tables,
 * so no purge job may begin before `close` has resolved. After an error no more side merges begin.
 */
export class SideMerges {
  private running: Promise<void> | undefined
  private isEnding = false
  private isHalted = false

  /** @param busyRuns The runs of the full merge. */
  constructor(
    private readonly parts: SideMergesParts,
    private readonly busyRuns: ReadonlySet<number>,
  ) {}

  wake(): void {
    const compaction = this.running === undefined ? this.pick() : undefined
    if (compaction === undefined) return
    this.running = this.merge(compaction).then(() => {
      this.running = undefined
      this.wake()
    })
  }

  /** Starts no more merges, and cancels the running one. */
  halt(): void {
    this.isEnding = true
    this.isHalted = true
    this.parts.sideWorker.cancel()
  }

  /** Waits for the running merge. */
  async close(): Promise<void> {
    this.isEnding = true
    await this.running
  }

  private pick(): MergeCompaction | undefined {
    const { tables, settings, space } = this.parts
    // If compaction has a limit of bytes per second, a second job would exceed that limit.
    if (this.isEnding || space.full || settings.compactionBytesPerSecondMax > 0) return undefined
    if (tables.backlog.runs < RUNS_MIN) return undefined
    const picked = nextCompaction({ ...this.parts, tried: new Set() }, { busyRuns: this.busyRuns })
    // Once all inputs of the full merge are gone, the picker may offer other kinds of merges.
    const isTier = picked?.type === 'merge' && picked.outputRun === 'new' && !picked.full
    return isTier ? picked : undefined
  }

  private async merge(compaction: MergeCompaction): Promise<void> {
    const { parts } = this
    try {
      const worker = parts.sideWorker
      await new Merger({ ...parts, worker, gate: undefined, isRequested: false }, compaction).run()
      parts.counts.compactions += 1
    } catch (error) {
      this.isEnding = true
      if (!this.isHalted) parts.onError(error)
    }
  }
}
