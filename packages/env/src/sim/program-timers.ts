import type { SimEvent } from './incarnation'
import type { ProgramClock } from './program-clock'
import type { Scheduler } from './scheduler'

// The real functions, saved before `program-globals.ts` replaces them.
const startReal = setTimeout
const stopReal = clearTimeout
const realNowMs = performance.now.bind(performance)

/** Node.js treats any longer delay as 1 ms. */
const DELAY_MS_MAX = 2 ** 31 - 1
/** `setImmediate`'s delay. It is not 0, so that a loop of immediates lets virtual time pass. */
export const IMMEDIATE_MS = 0.25

/** Returns the delay that Node's `setTimeout` would use for this argument. */
export function delayOf(given: unknown): number {
  const ms = Number(given)
  return ms >= 1 && ms <= DELAY_MS_MAX ? Math.trunc(ms) : 1
}

/** The pending timers of the program under test in one world. */
export class ProgramTimers {
  private readonly pending = new Set<ProgramTimer>()
  private isReal = false

  /** @param onUse Called with true when the first timer starts, with false when the last ends. */
  constructor(
    readonly scheduler: Scheduler,
    readonly clock: ProgramClock,
    private readonly onUse: (isUsed: boolean) => void,
  ) {}

  /**
   * Switches the pending timers to real time, or back to virtual time. Virtual time stands still
   * outside the simulation's `run`. Without the switch, a test that awaits a timer there would
   * hang.
   */
  setReal(isReal: boolean): void {
    if (isReal === this.isReal) return
    this.isReal = isReal
    for (const timer of this.pending) timer.setReal(isReal)
  }

  /** Brings all timers `ms` closer. Those that become overdue fire once, in their order. */
  skip(ms: number): void {
    for (const timer of [...this.pending].sort((a, b) => a.timeMs - b.timeMs)) timer.skip(ms)
  }

  /** @returns whether the timer must run by the real clock. */
  add(timer: ProgramTimer): boolean {
    if (this.pending.size === 0) this.onUse(true)
    this.pending.add(timer)
    return this.isReal
  }

  remove(timer: ProgramTimer): void {
    if (this.pending.delete(timer) && this.pending.size === 0) this.onUse(false)
  }
}

/** Timers that were converted to numeric ids, which `clearTimeout` also accepts. */
const byId = new Map<number, ProgramTimer>()

/** A timer in virtual time, with the methods of Node's `Timeout`. */
export class ProgramTimer {
  /** Our ids count down from -1, so they cannot collide with Node's positive ones. */
  private static lastId = 0
  private event: SimEvent | undefined
  /** The real timer, while the world stands still. `event` stays queued meanwhile. */
  private real: { readonly timer: NodeJS.Timeout; readonly sinceMs: number } | undefined
  /** How much of the delay has already passed in real time. */
  private realMs = 0
  /** When it is due by the program's clock. */
  private dueMs = 0
  private id: number | undefined
  private isRef = true
  private isClosed = false
  /** Makes the real `clearImmediate` skip this timer, or Node.js would miscount its immediates. */
  readonly _destroyed = true

  constructor(
    private readonly timers: ProgramTimers,
    private readonly delayMs: number,
    private readonly repeats: boolean,
    private readonly run: () => void,
  ) {
    this.refresh()
  }

  /** Returns the `ProgramTimer` that an argument of `clearTimeout` refers to, if any. */
  static of(given: unknown): ProgramTimer | undefined {
    if (given instanceof ProgramTimer) return given
    return typeof given === 'object' ? undefined : byId.get(Number(given))
  }

  /** Node's original `clearTimeout` reads and then clears this field, which cancels the timer. */
  get _onTimeout(): () => void {
    return this.run
  }

  set _onTimeout(_: unknown) {
    this.close()
  }

  refresh(): this {
    if (this.isClosed) return this
    const { timers, delayMs } = this
    this.disarm()
    this.realMs = 0
    this.dueMs = timers.clock.monotonicMs() + delayMs
    // A fixed tie-breaker keeps timers that are due together in order, and draws no random number.
    this.event = timers.scheduler.after(delayMs, 'program', () => this.fire(), { tie: 0 })
    this.setReal(timers.add(this))
    return this
  }

  /** When it is due in virtual time. Only for a pending timer. */
  get timeMs(): number {
    return this.event!.timeMs
  }

  skip(ms: number): void {
    const { scheduler } = this.timers
    scheduler.cancel(this.event!)
    this.event = scheduler.at(this.timeMs - ms, 'program', () => this.fire(), { tie: 0 })
  }

  ref(): this {
    this.isRef = true
    this.real?.timer.ref()
    return this
  }

  unref(): this {
    this.isRef = false
    this.real?.timer.unref()
    return this
  }

  hasRef(): boolean {
    return this.isRef
  }

  close(): this {
    this.isClosed = true
    this.end()
    return this
  }

  [Symbol.dispose](): void {
    this.close()
  }

  [Symbol.toPrimitive](): number {
    this.id ??= --ProgramTimer.lastId
    if (this.event !== undefined) byId.set(this.id, this)
    return this.id
  }

  setReal(isReal: boolean): void {
    if (this.real !== undefined) {
      stopReal(this.real.timer)
      this.realMs += realNowMs() - this.real.sinceMs
      this.real = undefined
    }
    if (!isReal) return
    const leftMs = Math.max(0, this.event!.timeMs - this.timers.scheduler.nowMs - this.realMs)
    this.real = { timer: startReal(() => this.fire(), leftMs), sinceMs: realNowMs() }
    if (!this.isRef) this.real.timer.unref()
  }

  private fire(): void {
    this.timers.clock.onTimer?.(this.dueMs)
    if (this.repeats) this.refresh()
    else this.end()
    this.run()
  }

  private disarm(): void {
    if (this.event !== undefined) this.timers.scheduler.cancel(this.event)
    this.event = undefined
    this.setReal(false)
  }

  private end(): void {
    this.disarm()
    if (this.id !== undefined) byId.delete(this.id)
    this.timers.remove(this)
  }
}
