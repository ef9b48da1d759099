import { guardGlobals, restoreGlobals } from './guards'
import type { HostedProgram } from './hosted-program'
import type { Scheduler } from './scheduler'
import { StandstillWatch } from './standstill'

/** A test that waits for something inside the simulated world. */
interface Waiter {
  isDone(): boolean
  readonly deadlineMs: number
  /** Whether it only waits for time to pass, as `advance` does, rather than for a condition. */
  readonly waitsForTime: boolean
  settle(): void
  fail(error: Error): void
}

export interface DriverOptions {
  /** Throw when simulated code uses the real clock, timers or random numbers. */
  readonly guard: boolean
  /** How to drain microtasks: 'immediate' uses only setImmediate, 'auto' tries a faster way. */
  readonly drain: 'auto' | 'immediate'
  /** The user's program under test, if any. With it, Node's own timers use virtual time. */
  readonly program: HostedProgram | undefined
  /** Describes the state of the world, for the error when no event is left. */
  readonly describe: () => string
}

/**
 * How many events to run in one turn of the real event loop. If microtasks cannot be drained within
 * a turn, each turn runs only one event.
 */
const eventsPerTurn = 512

// The real functions, saved before `guardGlobals` or a fake timer replaces them.
const nextTurn = setImmediate
const startTimer = setTimeout

/**
 * Drains all microtasks without ending the current turn. Node.js does not document this function,
 * so `canDrainMicrotasks` tries it out first. Ending the turn by setImmediate does the same at
 * about half the speed.
 */
function drainMicrotasks(): void {
  ;(process as unknown as { _tickCallback?: () => void })._tickCallback?.()
}

function canDrainMicrotasks(): boolean {
  let drained = false
  void Promise.resolve().then(() => {
    drained = true
  })
  drainMicrotasks()
  return drained
}

/**
 * Runs the simulated world while a test waits for it. Each step runs the next event, drains all
 * microtasks, and then checks which waits are over. While no test waits, the world stands still.
 */
export class Driver {
  readonly standstill = new StandstillWatch()
  private readonly waiters = new Set<Waiter>()
  private readonly program: HostedProgram | undefined
  private running = false
  private canDrainInTurn = false

  constructor(
    private readonly scheduler: Scheduler,
    private readonly options: DriverOptions,
  ) {
    this.program = options.program
  }

  /** Calls `work` inside the simulated world. Unless it throws, call `advance` or `until` next. */
  begin<Result>(work: () => Result): Result {
    if (this.program === undefined) return work()
    try {
      return this.program.call(work)
    } catch (error) {
      if (this.waiters.size === 0) this.program.onStop()
      throw error
    }
  }

  /** Lets `ms` of virtual time pass. */
  advance(ms: number): Promise<void> {
    const deadlineMs = this.scheduler.nowMs + ms
    return new Promise((resolve, reject) => {
      this.wait({
        isDone: () => false,
        deadlineMs,
        waitsForTime: true,
        settle: resolve,
        fail: reject,
      })
    })
  }

  /** Runs the world until `isDone`, which is called after every event, returns true. */
  until(isDone: () => boolean, limitMs: number, what: string): Promise<void> {
    const deadlineMs = this.scheduler.nowMs + limitMs
    return new Promise((resolve, reject) => {
      this.wait({
        isDone,
        deadlineMs,
        waitsForTime: false,
        settle: resolve,
        fail: (error) => reject(new Error(`${what}: ${error.message}`, { cause: error.cause })),
      })
    })
  }

  private wait(waiter: Waiter): void {
    this.waiters.add(waiter)
    this.program?.onWait(!waiter.waitsForTime)
    if (this.options.guard) guardGlobals()
    if (this.running) return
    this.running = true
    this.scheduler.onIdleEvent = undefined
    this.standstill.end()
    nextTurn(() => {
      this.canDrainInTurn = this.options.drain === 'auto' && canDrainMicrotasks()
      this.turn()
    })
  }

  private turn(): void {
    const budget = this.canDrainInTurn ? eventsPerTurn : 1
    this.program?.onTurn()
    for (let step = 0; step < budget; step += 1) {
      this.program?.enter()
      const outcome = this.step()
      if (outcome === 'paused') {
        this.pause()
        return
      }
      if (outcome === 'idle') {
        this.running = false
        this.scheduler.onIdleEvent = () => this.standstill.begin()
        this.standstill.begin()
        return
      }
      // The tests whose wait is over continue outside the world.
      if (this.waiters.size === 0 && this.options.guard) restoreGlobals()
      if (this.waiters.size === 0) this.program?.onStop()
      if (this.canDrainInTurn) drainMicrotasks()
    }
    this.program?.onTurnEnd()
    nextTurn(() => this.turn())
  }

  /** Lets a millisecond of real time pass. */
  private pause(): void {
    this.program?.onPause()
    // Begin the turn after the timer's callback. Within it, the timer still counts as pending, and
    // would look like a real wait of the program.
    startTimer(() => nextTurn(() => this.turn()), 1)
  }

  /**
   * Runs one event, or ends one or more waits.
   * @returns 'idle' when no test waits any more; 'paused' while the program under test waits for
   * real I/O or a real timer.
   */
  private step(): 'stepped' | 'idle' | 'paused' {
    if (this.settleDone()) return 'stepped'
    if (this.waiters.size === 0) return 'idle'
    const nextMs = this.scheduler.nextTimeMs()
    const deadlineMs = this.earliestDeadline(nextMs === undefined)
    const dueMs = Math.min(nextMs ?? Infinity, deadlineMs ?? Infinity)
    if (this.program?.mayReach(dueMs) === false) return 'paused'
    if (deadlineMs !== undefined && (nextMs === undefined || nextMs > deadlineMs)) {
      this.expire(deadlineMs)
      return 'stepped'
    }
    if (nextMs === undefined) {
      this.failAll(this.deadlock())
      return 'stepped'
    }
    try {
      this.scheduler.runNext()
    } catch (error) {
      // This ends the run, as an uncaught exception would. The error's own stack is kept as the
      // cause.
      const message = error instanceof Error ? error.message : String(error)
      this.failAll(new Error(`an event threw: ${message}`, { cause: error }))
    }
    return 'stepped'
  }

  private settleDone(): boolean {
    let settled = false
    for (const waiter of this.waiters) {
      let done = false
      try {
        done = waiter.isDone()
      } catch (error) {
        this.waiters.delete(waiter)
        waiter.fail(new Error('the condition threw', { cause: error }))
        settled = true
      }
      if (!done) continue
      this.waiters.delete(waiter)
      waiter.settle()
      settled = true
    }
    return settled
  }

  /** @param onlyTime Set if no event is left, so that only `advance` can still finish. */
  private earliestDeadline(onlyTime: boolean): number | undefined {
    let earliest: number | undefined
    for (const waiter of this.waiters) {
      if (onlyTime && !waiter.waitsForTime) continue
      if (earliest === undefined || waiter.deadlineMs < earliest) earliest = waiter.deadlineMs
    }
    return earliest
  }

  private expire(deadlineMs: number): void {
    this.scheduler.nowMs = Math.max(this.scheduler.nowMs, deadlineMs)
    for (const waiter of this.waiters) {
      if (waiter.deadlineMs > deadlineMs) continue
      this.waiters.delete(waiter)
      if (waiter.waitsForTime) waiter.settle()
      else
        waiter.fail(
          new Error(`not done at ${deadlineMs} ms, its limit; ${this.options.describe()}`),
        )
    }
  }

  private failAll(error: Error): void {
    const failed = [...this.waiters]
    this.waiters.clear()
    for (const waiter of failed) waiter.fail(error)
  }

  private deadlock(): Error {
    const { nowMs } = this.scheduler
    const world = this.options.describe()
    return new Error(`deadlock: not done at ${nowMs} ms and no event is left; ${world}`)
  }
}
