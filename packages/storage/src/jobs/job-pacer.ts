import { nextTurn, sleep, type WorkerContext } from '@cassiopeia/env'
import type { MeteredDisk } from './metered-disk'

/** A job calls `pause` after this many cells, which are some milliseconds of work. */
const CELLS_PER_TURN = 2_048
/** The longest plausible stretch of work between two pauses. */
const WORK_MS_MAX = 100
/** A waiting job checks at least this often whether it was cancelled. */
const WAIT_MS_MAX = 100

/**
 * Limits the time and the disk bandwidth that a job takes. Between pieces of work, the pacer lets
 * other events run, and ends the job if the job was cancelled. There are two limits: bytes read and
 * written per second, and the share of the time spent working. The second matters on machines with
 * few processors, where a job that never rests slows down every request.
 */
export class JobPacer {
  private cells = 0
  private bytesBefore = 0
  private workedBeforeMs = 0
  private resumedMs: number
  private owedRestMs = 0
  /** The time until which the job must wait to stay within `bytesPerSecondMax`. */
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
    // A stretch longer than `WORK_MS_MAX` means that the process was stopped, not working.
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
    // Budget that went unused while the disk was slow is not saved up: that would cause a burst.
    this.paidUntilMs = Math.max(this.paidUntilMs, clock.monotonicMs()) + costMs
    for (;;) {
      const waitMs = Math.min(this.paidUntilMs - clock.monotonicMs(), WAIT_MS_MAX)
      if (waitMs <= 0) return
      await sleep(timers, waitMs)
      this.throwIfCancelled()
    }
  }
}
