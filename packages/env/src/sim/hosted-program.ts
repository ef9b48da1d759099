import { ProgramScope } from '../program-scope'
import type { ProgramClock } from './program-clock'
import { replacedGlobals, type VirtualTime } from './program-globals'
import { ProgramTimers } from './program-timers'
import { RealWaits } from './real-waits'
import type { Scheduler } from './scheduler'

// The real functions, saved before `program-globals.ts` replaces Node's timers.
const nextTurn = setImmediate
const { nextTick } = process

/** How often, in virtual time, to check whether the program waits for something real. */
const LOOK_EVERY_MS = 5

/**
 * Runs a user's program in a simulated world. The program calls Node's timers and clocks instead of
 * our ports. Those calls get virtual time while the *scope* is open, that is, while
 * `ProgramScope.current` is set. The world runs its events in *turns* of the real event loop.
 *
 * - While the world runs an event, and the promise jobs that follow from it, the scope is open:
 *   Node's timers use virtual time, and its clocks show a `ProgramClock` (`program-globals.ts`).
 * - While the world stands still, pending timers go on in real time (`ProgramTimers`).
 * - While the program waits for something real, such as a file, virtual time passes no faster than
 *   real time (`RealWaits`). The program will resume between two turns, so the scope stays open
 *   until the next turn. It is closed, though, if real nodes or clients run in this process.
 *
 * None of this adds an event or draws a random number unless the program starts a timer. So a test
 * that starts no timer has the same history with this class as without it.
 */
export class HostedProgram implements VirtualTime {
  readonly timers: ProgramTimers
  private readonly waits = new RealWaits()
  private isRunning = false
  private isOpening = false
  private catchingUp: Promise<void> | undefined
  private lookedMs = 0
  /** The scheduler's count of scheduled events when the last turn ended. */
  private sequence = 0

  constructor(
    private readonly scheduler: Scheduler,
    readonly clock: ProgramClock,
  ) {
    this.timers = new ProgramTimers(scheduler, clock, (isUsed) => replacedGlobals.hold(isUsed))
  }

  /**
   * Call it when the test begins to wait for the world. The scope opens only for the promise jobs
   * that follow. The test's synchronous code may still start a timeout, which must use real time.
   * @param isForEarlierWork Whether the test waits for work that was begun outside the world.
   */
  onWait(isForEarlierWork: boolean): void {
    const wasRunning = this.isRunning
    if (!wasRunning) {
      this.isRunning = true
      replacedGlobals.hold(true)
      this.timers.setReal(false)
      this.waits.resume(this.scheduler.nowMs, false)
    }
    if (this.isOpening || ProgramScope.current === this) return
    this.isOpening = true
    void Promise.resolve().then(() => {
      this.isOpening = false
      if (!this.isRunning) return
      if (!wasRunning) this.waits.resume(this.scheduler.nowMs, isForEarlierWork)
      ProgramScope.current = this
      this.leaveAfterJobs()
    })
  }

  /** Calls `work` with the scope open. */
  call<Result>(work: () => Result): Result {
    const outer = ProgramScope.current
    this.onWait(false)
    ProgramScope.current = this
    try {
      return work()
    } finally {
      ProgramScope.current = outer
      this.look()
    }
  }

  /** Call it when the last wait is over. The test then continues outside the world. */
  onStop(): void {
    if (!this.isRunning) return
    this.isRunning = false
    this.waits.look(this.scheduler.nowMs)
    if (ProgramScope.current === this) ProgramScope.current = undefined
    replacedGlobals.hold(false)
    this.restSoon()
  }

  /** Waits for real time to catch up with `clock`. Timers stop meanwhile, for reproducibility. */
  catchUp(): Promise<void> | undefined {
    if (this.isRunning) return undefined
    this.catchingUp ??= this.clock.catchUp?.()?.then(() => {
      this.catchingUp = undefined
      this.restSoon()
    })
    return this.catchingUp
  }

  /** Call it when a turn of the real event loop begins. */
  onTurn(): void {
    this.waits.skip(this.scheduler.sequence !== this.sequence)
  }

  /** Call it when a turn ends because `mayReach` has returned false. */
  onPause(): void {
    this.sequence = this.scheduler.sequence
    this.look()
    if (ProgramScope.hasRealPorts) ProgramScope.current = undefined
  }

  /** Call it when a turn ends while the test still waits. */
  onTurnEnd(): void {
    this.sequence = this.scheduler.sequence
    if (this.isRunning) this.leaveAfterJobs()
  }

  /** Opens the scope. Call it before each step, since another world may have run meanwhile. */
  enter(): void {
    if (this.isRunning) ProgramScope.current = this
  }

  /**
   * Whether virtual time may advance to `timeMs` now. If not, the program waits for something real
   * and the world must pause. Virtual time has then been advanced as far as it may go.
   */
  mayReach(timeMs: number): boolean {
    const { scheduler } = this
    if (timeMs - this.lookedMs >= LOOK_EVERY_MS) this.look()
    const allowedMs = this.waits.allowedMs()
    if (timeMs <= Math.max(allowedMs, scheduler.nowMs)) return true
    scheduler.nowMs = Math.max(scheduler.nowMs, Math.floor(allowedMs))
    return false
  }

  /** Switches the program's timers to real time, unless the next wait follows immediately. */
  private restSoon(): void {
    nextTurn(() => this.timers.setReal(!this.isRunning && this.catchingUp === undefined))
  }

  /** Checks whether the program has begun to wait for something real. */
  private look(): void {
    this.lookedMs = this.scheduler.nowMs
    this.waits.look(this.lookedMs)
  }

  /** Closes the scope when no promise job is left, before any other callback of the event loop. */
  private leaveAfterJobs(): void {
    const leave = (): void => {
      if (ProgramScope.current !== this) return
      this.look()
      if (!this.waits.isPending || ProgramScope.hasRealPorts) ProgramScope.current = undefined
    }
    void Promise.resolve().then(() => nextTick(leave))
  }
}
