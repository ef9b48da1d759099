import { nextTurn, type Timers } from '@cassiopeia/env'

/** A scan yields after visiting this many cells, which takes one or two milliseconds. */
const TURN_WORK = 2_000
/**
 * A background scan begins with turns of this size, so that no request waits for it. Each turn is
 * `TURN_GROWTH` longer, or a long scan on a busy node would take too many turns to end in time.
 */
const BACKGROUND_TURN_WORK = 128
const TURN_GROWTH = 8

/** Counts a scan's work since its last pause, so that the scan yields to the event loop in time. */
export class TimeSlice {
  private work = 0
  private turnWork: number

  /** @param check Throws when the scan must end. */
  constructor(
    private readonly timers: Timers,
    readonly check: () => void,
    isBackground = false,
  ) {
    this.turnWork = isBackground ? BACKGROUND_TURN_WORK : TURN_WORK
  }

  /** Whether it is time to call `next`. */
  get isOver(): boolean {
    return this.work >= this.turnWork
  }

  /** @param work The amount of work, as a number of cells visited. */
  spend(work: number): void {
    this.work += work
  }

  async next(): Promise<void> {
    this.work = 0
    this.turnWork = Math.min(TURN_WORK, this.turnWork + TURN_GROWTH)
    await nextTurn(this.timers)
    this.check()
  }
}
