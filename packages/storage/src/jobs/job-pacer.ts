import { nextTurn, sleep, type WorkerContext } from '@cassiopeia/env'
import type { MeteredDisk } from './metered-disk'

/** Cells between two calls of `pause`: some milliseconds of work. */
const CELLS_PER_TURN = 2_048
/** Between two pauses a job works for less than this. */
const WORK_MS_MAX = 100
/** A waiting job checks at least this often whether it was cancelled. */
const WAIT_MS_MAX = 100

/**
 * Limits the time and the disk bandwidth that a job takes. Between pieces of work it lets other
 * events run, and ends the job if it was cancelled. The limits are bytes per second, read and
 * written, and a share of the time: on few processors, a job that works without rests slows down
 * every request.
 */
export class JobPacer {
  private cells = 0
  private bytesBefore = 0
  private workedBeforeMs = 0
  private resumedMs: number
  private owedRestMs = 0
  /** The time at which the limit for bytes per second allows all bytes so far. */
  private paidUntilMs: number

  /**
   * @param bytesPerSecondMax 0: no limit.
   * @param workShare The share of the time in which the job may work: above 0, up to 1.
   * @param isHurried Whether the job must finish soon, and therefore does not rest.
   */
  constructor(
    private readonly context: WorkerContext,
    private readonly disk: MeteredDisk,
    private readonly bytesPerSecondMax: number,
    private readonly workShare = 1,
    private readonly isHurried: () => boolean = () => false,
  ) {
    this.paidUntilMs = context.clock.monotonicMs()
    this.resumedMs = this.paidUntilMs
  }

  /** Time that the job has worked so far, without its rests. */
  get workedMs(): number {
    return this.workedBeforeMs + this.context.clock.monotonicMs() - this.resumedMs
  }

  /** Counts a cell. @returns whether it is time to call `pause`. */
  tick(): boolean {
    this.cells += 1
    return this.cells >= CELLS_PER_TURN
  }

  /** @throws Error with code 'ECANCELED'. */
  async pause(): Promise<void> {
    const { clock, timers } = this.context
    const workedMs = clock.monotonicMs() - this.resumedMs
    this.workedBeforeMs += workedMs
    // A longer time means that the process was stopped, not that it worked.
    this.owedRestMs += Math.min(workedMs, WORK_MS_MAX) * (1 / this.workShare - 1)
    if (this.cells >= CELLS_PER_TURN) {
      this.cells = 0
      await nextTurn(timers)
    }
    this.throwIfCancelled()
    if (this.bytesPerSecondMax > 0) await this.waitForBudget()
    await this.rest()
    this.resumedMs = clock.monotonicMs()
  }

  /** Rests in short pieces, so that a cancelled job ends soon. */
  private async rest(): Promise<void> {
    while (this.owedRestMs >= 1) {
      if (this.isHurried()) {
        this.owedRestMs = 0
        return
      }
      const restMs = Math.min(this.owedRestMs, WAIT_MS_MAX)
      this.owedRestMs -= restMs
      await sleep(this.context.timers, restMs)
      this.throwIfCancelled()
    }
  }

  private throwIfCancelled(): void {
    if (!this.context.cancelled) return
    throw Object.assign(new Error('the job was cancelled'), { code: 'ECANCELED' })
  }

  private async waitForBudget(): Promise<void> {
    const { clock, timers } = this.context
    const bytes = this.disk.bytesRead + this.disk.bytesWritten
    const costMs = ((bytes - this.bytesBefore) / this.bytesPerSecondMax) * 1_000
    this.bytesBefore = bytes
    // Do not make up for a budget that was unused while the disk was slow: that would cause a
    // burst.
    this.paidUntilMs = Math.max(this.paidUntilMs, clock.monotonicMs()) + costMs
    for (;;) {
      const waitMs = Math.min(this.paidUntilMs - clock.monotonicMs(), WAIT_MS_MAX)
      if (waitMs <= 0) return
      await sleep(timers, waitMs)
      this.throwIfCancelled()
    }
  }
}
