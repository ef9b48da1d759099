import { nextTurn, type Timers } from '@cassiopeia/env'

/** A scan yields after visiting this many cells, which takes one or two milliseconds. */
const TURN_WORK = 2_000

/** Counts a scan's work since its last pause, so that the scan yields to the event loop in time. */
export class TimeSlice {
  private work = 0

  /** @param check Throws when the scan must end. */
  constructor(
    private readonly timers: Timers,
    private readonly check: () => void,
  ) {}

  /** Whether it is time to call `next`. */
  get isOver(): boolean {
    return this.work >= TURN_WORK
  }

  /** @param work The amount of work, as a number of cells visited. */
  spend(work: number): void {
    this.work += work
  }

  async next(): Promise<void> {
    this.work = 0
    await nextTurn(this.timers)
    this.check()
  }
}
