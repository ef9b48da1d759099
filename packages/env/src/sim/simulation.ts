/**
 * A simulated world in one thread: processes with their own clocks and disks, a network between
 * them, one virtual time, and one seed for all random numbers. The same seed and the same code
 * produce the same history, event by event; `traceHash` is a hash of that history.
 *
 * - `Scheduler` has the queue of future events, and `Driver` runs them.
 * - `HostedProgram` gives virtual time to code that uses Node's timers instead of our ports.
 * - `SimProcess` is a process, with its `SimClock`, `SimTimers`, `SimNetwork`, and `SimDisk` over a
 *   `SimFileSystem`.
 * - `SimNetworkFabric` connects the processes by links with faults.
 *
 * See docs/internals/simulation.md.
 */
import { Buggify } from './buggify'
import { Driver } from './driver'
import { HostedProgram } from './hosted-program'
import { KeyedRandom, type Seed } from './keyed-random'
import type { LinkOptions } from './link-faults'
import { SkippingClock, WorldClock } from './program-clock'
import { Scheduler, type TraceEvent } from './scheduler'
import type { SleepClocks } from './sim-clock'
import { SimHttp } from './sim-http'
import { SimNetworkFabric } from './sim-network'
import { SimProcess, type SimProcessOptions } from './sim-process'
import type { TlsFault } from './sim-tls'
import { SimTuning, type TuningChoice } from './sim-tuning'

export interface SimulationOptions {
  readonly seed: Seed
  /** The wall clocks' time when the world begins. Default 2025-01-01. */
  readonly epochMs?: number
  /** The initial behaviour of all links. */
  readonly network?: Partial<LinkOptions>
  /**
   * Throw when code uses the real clock, timers or random numbers while the world runs. Default
   * false.
   */
  readonly guard?: boolean
  /**
   * Makes Node's own timers use virtual time while the world runs, for code without ports. When a
   * timer fires, `Date` and `performance.now` jump ahead by the real time that was skipped. Ignored
   * with `guard`. Default false.
   */
  readonly virtualTimers?: boolean
  /** With `virtualTimers`: `Date` and `performance.now` show the world's time. Default false. */
  readonly virtualDate?: boolean
  /** 'immediate' drains microtasks by documented calls only, at half the speed. Default 'auto'. */
  readonly drain?: 'auto' | 'immediate'
  /** The thresholds and shortcuts of all processes. Default: as in production. */
  readonly tuning?: TuningChoice | undefined
  /** Called for each event, to compare two runs. */
  readonly trace?: (event: TraceEvent) => void
}

/** The default limit, in virtual time, for `run` and `runUntil`. No correct work needs more. */
const runLimitMs = 3_600_000

type ProcessName = SimProcess | string

export class Simulation {
  readonly seed: Seed
  /** Makes processes take rare but correct code paths (`Ports.buggify`). Off until enabled. */
  readonly buggify: Buggify
  /** The thresholds and shortcuts of all processes (`Ports.tuning`). */
  readonly tuning: SimTuning
  /** The HTTP servers outside the cluster. */
  readonly http: SimHttp
  /** The environment variables of all processes. */
  readonly variables: Record<string, string> = {}
  private readonly scheduler: Scheduler
  private readonly driver: Driver
  private readonly program: HostedProgram | undefined
  private readonly fabric: SimNetworkFabric
  private readonly epochMs: number
  private readonly byName = new Map<string, SimProcess>()

  constructor(options: SimulationOptions) {
    this.seed = options.seed
    this.buggify = new Buggify(options.seed)
    this.tuning = new SimTuning(options.seed, options.tuning ?? {})
    this.epochMs = options.epochMs ?? Date.UTC(2025, 0, 1)
    this.scheduler = new Scheduler(options.seed, options.trace)
    this.http = new SimHttp(this.scheduler, this.epochMs)
    this.fabric = new SimNetworkFabric(
      this.scheduler,
      options.seed,
      options.network ?? {},
      (host) => this.processes.find((process) => process.host === host)?.life,
    )
    if (options.virtualTimers && !options.guard) {
      const { scheduler, epochMs } = this
      const clock = options.virtualDate ? new WorldClock(scheduler, epochMs) : new SkippingClock()
      this.program = new HostedProgram(scheduler, clock)
    }
    this.driver = new Driver(this.scheduler, {
      guard: options.guard ?? false,
      drain: options.drain ?? 'auto',
      program: this.program,
      describe: () => this.describe(),
    })
  }

  /** Virtual milliseconds since the world began. */
  get nowMs(): number {
    return this.scheduler.nowMs
  }

  /** A 32-bit hash of all events so far, which is equal for equal histories. */
  get traceHash(): number {
    return this.scheduler.traceHash
  }

  get eventCount(): number {
    return this.scheduler.eventCount
  }

  get processes(): readonly SimProcess[] {
    return [...this.byName.values()]
  }

  /**
   * Creates and starts a process.
   * @throws Error when the name is taken.
   */
  process(name: string, options?: SimProcessOptions): SimProcess {
    if (this.byName.has(name)) throw new Error(`process ${name} already exists`)
    const { seed, epochMs, scheduler, fabric, http, variables, buggify, tuning } = this
    const world = { seed, epochMs, scheduler, fabric, http, variables, buggify, tuning }
    const made = new SimProcess(world, name, options)
    this.byName.set(name, made)
    return made
  }

  /**
   * Random numbers for the test itself, such as for a workload or a plan of faults. Each name has
   * its own stream.
   */
  random(stream: string): KeyedRandom {
    return new KeyedRandom(this.seed, `test:${stream}`)
  }

  /** Calls `run` at a point in virtual time. */
  at(timeMs: number, run: () => void): void {
    this.scheduler.at(timeMs, 'world', run)
  }

  /** Resolves after `ms` of virtual time. For code that runs within `run`. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => {
      this.scheduler.after(ms, 'world', resolve)
    })
  }

  /**
   * Calls `listener` when the world has not run for two seconds of real time, or when the real
   * process is about to end. Code that waits for the world would then wait for ever.
   * @returns a function that removes the listener.
   */
  onStandstill(listener: () => void): () => void {
    return this.driver.standstill.add(listener)
  }

  /** Lets `ms` of virtual time pass. */
  advance(ms: number): Promise<void> {
    return this.driver.advance(ms)
  }

  /** Moves all wall clocks and the hosted program's timers `ms` ahead. No event runs. */
  jump(ms: number): void {
    this.scheduler.skippedMs += ms
    this.program?.timers.skip(ms)
  }

  /** The time on a wall clock without skew. */
  get wallMs(): number {
    return this.epochMs + this.nowMs + this.scheduler.skippedMs
  }

  /**
   * Runs the world until `work` settles.
   * @returns the result of `work`.
   * @throws what `work` throws; Error when the time limit has passed, no event is left, or an event
   *   threw.
   */
  async run<T>(
    work: Promise<T> | (() => Promise<T>),
    options: { limitMs?: number } = {},
  ): Promise<T> {
    let settled = false
    const settle = () => {
      settled = true
    }
    const promise = typeof work === 'function' ? Promise.resolve(this.driver.begin(work)) : work
    promise.then(settle, settle)
    await this.driver.until(() => settled, options.limitMs ?? runLimitMs, 'run')
    const catchingUp = this.program?.catchUp()
    if (catchingUp !== undefined) await catchingUp
    return promise
  }

  /** Runs the world until `predicate`, which is called after each event, returns true. */
  runUntil(predicate: () => boolean, limitMs = runLimitMs): Promise<void> {
    return this.driver.until(predicate, limitMs, 'runUntil')
  }

  /** Puts all machines to sleep until `wake`. A process that starts meanwhile is awake. */
  suspend(clocks: SleepClocks): void {
    for (const process of this.processes) process.suspend(clocks)
  }

  wake(): void {
    for (const process of this.processes) process.wake()
  }

  /**
   * Blocks all traffic between two processes; with 'one-way', only from `from` to `to`. Connections
   * are not closed: their bytes wait, and arrive after `heal`.
   */
  cut(from: ProcessName, to: ProcessName, direction: 'both' | 'one-way' = 'both'): void {
    this.fabric.links.get(nameOf(from), nameOf(to)).cut = true
    if (direction === 'both') this.fabric.links.get(nameOf(to), nameOf(from)).cut = true
  }

  /** Cuts all links between different groups. Processes in no group are not affected. */
  partition(groups: readonly (readonly ProcessName[])[]): void {
    this.fabric.links.partition(groups.map((group) => group.map(nameOf)))
    this.fabric.releaseHeld()
  }

  /**
   * Without arguments, ends all cuts and partitions. Otherwise ends the cuts between `a` and `b`,
   * or with 'one-way' only the cut from `a` to `b`.
   */
  heal(a?: ProcessName, b?: ProcessName, direction: 'both' | 'one-way' = 'both'): void {
    if (a !== undefined && b !== undefined) {
      this.fabric.links.get(nameOf(a), nameOf(b)).cut = false
      if (direction === 'both') this.fabric.links.get(nameOf(b), nameOf(a)).cut = false
    } else {
      this.fabric.links.mend()
    }
    this.fabric.releaseHeld()
  }

  /** Changes the behaviour of all links, or of the one from `from` to `to`. */
  setLink(options: Partial<LinkOptions>, from?: ProcessName, to?: ProcessName): void {
    if (from === undefined || to === undefined) this.fabric.links.configureAll(options)
    else this.fabric.links.configure(nameOf(from), nameOf(to), options)
  }

  /** Adds `ms` to the latency between two processes in each direction, whatever `setLink` says. */
  setDistance(a: ProcessName, b: ProcessName, ms: number): void {
    this.fabric.links.get(nameOf(a), nameOf(b)).distanceMs = ms
    this.fabric.links.get(nameOf(b), nameOf(a)).distanceMs = ms
  }

  /** How many bytes one process has sent to another. */
  bytesSent(from: ProcessName, to: ProcessName): number {
    return this.fabric.links.get(nameOf(from), nameOf(to)).sentBytes
  }

  /** Ends every connection between two processes with ECONNRESET on both sides. */
  resetConnections(a: ProcessName, b: ProcessName): void {
    this.fabric.resetConnections(nameOf(a), nameOf(b))
    this.fabric.resetConnections(nameOf(b), nameOf(a))
  }

  /** Disturbs the TLS handshakes that a process begins from now on. `undefined` ends that. */
  setTlsFault(dialler: ProcessName, fault: TlsFault | undefined): void {
    if (fault === undefined) this.fabric.tlsFaults.delete(nameOf(dialler))
    else this.fabric.tlsFaults.set(nameOf(dialler), fault)
  }

  private describe(): string {
    const states = this.processes.map((process) => {
      if (!process.alive) return `${process.name} is dead`
      if (process.paused) return `${process.name} is paused with ${process.parkedEvents} events`
      return `${process.name} is alive`
    })
    return `seed ${this.seed}, ${this.eventCount} events; ${states.join(', ') || 'no processes'}`
  }
}

function nameOf(process: ProcessName): string {
  return typeof process === 'string' ? process : process.name
}
