import type { Timers } from './ports/timers'

/** Runs jobs in the order of their arrival, and only a few in each turn of the event loop. */
export class TurnQuota {
  private readonly waiting = new Set<() => void>()
  private ranInTurn = 0

  /** @param waitingMax If more jobs than this wait, the oldest one is run despite the quota. */
  constructor(
    private readonly timers: Timers,
    private readonly quota: number,
    private readonly waitingMax: number,
  ) {}

  /** @returns undefined if the job ran immediately; otherwise a function that cancels it. */
  add(job: () => void): (() => void) | undefined {
    this.waiting.add(job)
    this.run()
    return this.waiting.has(job) ? () => this.waiting.delete(job) : undefined
  }

  private run(): void {
    for (const job of this.waiting) {
      if (this.ranInTurn >= this.quota && this.waiting.size <= this.waitingMax) return
      if (this.ranInTurn === 0) this.timers.soon(this.nextTurn)
      this.ranInTurn += 1
      this.waiting.delete(job)
      job()
    }
  }

  private readonly nextTurn = (): void => {
    this.ranInTurn = 0
    this.run()
  }
}
