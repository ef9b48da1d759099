import { type Clock, Sleeper, type Timers } from '@cassiopeia/env'
import type { StoreSettings } from '../../options'
import type { DiskSpaceMonitor } from '../budgets/disk-space'
import type { MemtableWithLog } from '../memtable-with-log'
import type { Batch } from './batch'
import type { Backlog, Throttle, WriteLoad } from './throttle'

/** This many full memtables may wait for their flush while another one receives cells. */
export const WAITING_MAX = 2

export interface DelayParts {
  readonly settings: StoreSettings
  readonly timers: Timers
  readonly clock: Clock
  readonly space: DiskSpaceMonitor
  readonly throttle: Throttle
  /** Oldest first; the last one receives cells. */
  readonly memtables: MemtableWithLog[]
  readonly backlog: () => Backlog
}

/** Delays write batches while flushes or compactions are behind. `Throttle` says for how long. */
export class WriteDelay {
  private readonly rest: Sleeper
  private isOver = false

  constructor(private readonly parts: DelayParts) {
    this.rest = new Sleeper(parts.timers)
  }

  /** @returns the milliseconds by which this batch must be delayed. */
  dueMs(batch: Batch): number {
    if (batch.count === 0 || this.isExempt) return 0
    return this.parts.throttle.dueMs(this.loadOf(batch))
  }

  async holdBack(ms: number, batch: Batch): Promise<void> {
    const { clock, throttle } = this.parts
    const load = this.loadOf(batch)
    const startedMs = clock.monotonicMs()
    await this.rest.sleep(ms)
    throttle.heldBack(load, clock.monotonicMs() - startedMs)
  }

  /** Call it when the batch is handed to the log. */
  passed(batch: Batch): void {
    this.parts.throttle.passed(this.isExempt ? undefined : this.loadOf(batch))
  }

  /** Ends the current delay. */
  wake(): void {
    this.rest.wake()
  }

  /** Ends all delays, because the store closes or has failed. */
  end(): void {
    this.isOver = true
    this.wake()
  }

  /** Writes are not delayed on a full disk: they either still fit, or the log refuses them. */
  private get isExempt(): boolean {
    return this.isOver || this.parts.space.full
  }

  private loadOf({ bytes }: Batch): WriteLoad {
    const { settings, memtables, backlog, space } = this.parts
    return {
      bytes,
      waiting: (memtables.length - 1) / WAITING_MAX,
      fill: memtables.at(-1)!.usedBytes / settings.memtableBytes,
      backlog: backlog(),
      shortfall: space.shortfallAfter(bytes),
    }
  }
}
