import type { Timer, Timers } from '../ports/timers'
import type { Incarnation, SimEvent } from './incarnation'
import type { KeyedRandom } from './keyed-random'
import type { Scheduler } from './scheduler'
import type { SimClock } from './sim-clock'

/**
 * The shortest delay, as with setTimeout. It also ensures that virtual time passes, even if a
 * process keeps setting timers of 0 ms.
 */
const delayMinMs = 1
/** The longest delay, which exceeds any test. A delay of Infinity is cut to this: never. */
const delayMaxMs = 2 ** 40
/**
 * How long a turn of the event loop takes. Data that arrives within it is handled before `soon`.
 */
const turnMinMs = 0.005
const turnMaxMs = 0.05

export class SimTimers implements Timers {
  /** The tie-breaker that all `soon` events share, so that they run in the order of the calls. */
  private readonly soonTie: number
  private soonTimeMs = 0

  constructor(
    private readonly scheduler: Scheduler,
    private readonly incarnation: Incarnation,
    private readonly clock: SimClock,
    private readonly random: KeyedRandom,
  ) {
    this.soonTie = scheduler.newTie()
  }

  after(delayMs: number, run: () => void): Timer {
    const delay = Math.min(delayMaxMs, Math.max(delayMinMs, delayMs))
    return new SimTimer(this.scheduler, this.incarnation, this.clock, delay, run)
  }

  soon(run: () => void): void {
    if (!this.incarnation.alive) return
    const { scheduler, incarnation } = this
    // All calls of `soon` within one turn get the same time: the end of that turn.
    if (this.soonTimeMs <= scheduler.nowMs) {
      this.soonTimeMs = scheduler.nowMs + this.random.between(turnMinMs, turnMaxMs)
    }
    scheduler.at(this.soonTimeMs, 'soon', run, { owner: incarnation, tie: this.soonTie })
  }
}

class SimTimer implements Timer {
  private event: SimEvent | undefined
  private readonly dueMs: number

  constructor(
    private readonly scheduler: Scheduler,
    private readonly incarnation: Incarnation,
    private readonly clock: SimClock,
    delayMs: number,
    private readonly run: () => void,
  ) {
    this.dueMs = clock.monotonicMs() + delayMs
    this.arm(delayMs)
  }

  cancel(): void {
    if (this.event !== undefined) this.scheduler.cancel(this.event)
    this.event = undefined
  }

  private arm(delayMs: number): void {
    if (!this.incarnation.alive) return
    const { clock, scheduler, incarnation } = this
    const fire = () => this.fire()
    this.event = scheduler.after(clock.toWorldMs(delayMs), 'timer', fire, { owner: incarnation })
  }

  private fire(): void {
    this.event = undefined
    // The clock may have been slowed since the timer was armed, and a timer must never fire early
    // by its process's own clock.
    const earlyMs = this.dueMs - this.clock.monotonicMs()
    if (earlyMs > 0) this.arm(Math.max(earlyMs, 1 / 1024))
    else this.run()
  }
}
