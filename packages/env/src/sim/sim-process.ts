import { InlineWorkers } from '../jobs/inline-workers'
import type { Ports } from '../ports/ports'
import type { Usage } from '../ports/usage'
import type { Buggify } from './buggify'
import { Incarnation, type Machine, type ProcessorCost, type SimProcessor } from './incarnation'
import { KeyedRandom, type Seed } from './keyed-random'
import type { Scheduler } from './scheduler'
import { SimClock, type SleepClocks } from './sim-clock'
import { SimDisk } from './sim-disk'
import { SimFileSystem } from './sim-file-system'
import type { SimHttp } from './sim-http'
import type { CrashMode } from './sim-inode'
import { type LogLine, LogRing, SimLogger } from './sim-logger'
import { SimNetwork, type SimNetworkFabric } from './sim-network'
import { SimTimers } from './sim-timers'
import { SimTls } from './sim-tls'
import type { SimTuning } from './sim-tuning'

/** `Clock.earliestMs` lies this far before the start of the simulation. */
const YEAR_MS = 365 * 24 * 3_600_000

/** Returns a `Usage` that reports only processor time, which is 0 without `setProcessor`. */
function usageOf(processor: SimProcessor): Usage {
  return {
    archBits: 64,
    processorMs: () => ({ user: processor.usedMs, system: 0 }),
    loopActiveMs: () => processor.usedMs,
    residentBytes: () => 0,
    diskReads: () => 0,
  }
}

export interface SimProcessOptions {
  /** The host name at which it listens and is dialled. Default: the process's name. */
  readonly host?: string
  /** How many milliseconds its wall clock is ahead of the world's. Default 0. */
  readonly skewMs?: number
  /** How many log lines to keep. Default 1,000. */
  readonly logLines?: number
}

export interface ProcessWorld {
  readonly seed: Seed
  readonly epochMs: number
  readonly scheduler: Scheduler
  readonly fabric: SimNetworkFabric
  readonly http: SimHttp
  readonly variables: Readonly<Record<string, string>>
  readonly buggify: Buggify
  readonly tuning: SimTuning
}

/**
 * One process on a machine of its own, with its ports and disk, and methods for everything that can
 * happen to it.
 */
export class SimProcess {
  readonly host: string
  /** The process's files, and the faults of the disk. */
  readonly disk: SimFileSystem
  private readonly machine: Machine
  private readonly log: LogRing
  private readonly fateRandom: KeyedRandom
  private readonly diskRandom: KeyedRandom
  private incarnation: Incarnation
  private clock!: SimClock
  private simDisk!: SimDisk
  private skewMs: number
  /** The process is paused while `isStopped` (by `pause`) or `isAsleep` (by `suspend`) is set. */
  private isStopped = false
  private isAsleep = false
  private cost: ProcessorCost | undefined
  private currentPorts: Ports

  constructor(
    private readonly world: ProcessWorld,
    readonly name: string,
    options: SimProcessOptions = {},
  ) {
    this.host = options.host ?? name
    this.machine = { name, on: true }
    this.skewMs = options.skewMs ?? 0
    this.log = new LogRing(options.logLines ?? 1_000)
    this.fateRandom = new KeyedRandom(world.seed, 'process', name)
    this.diskRandom = new KeyedRandom(world.seed, 'disk', name)
    this.disk = new SimFileSystem(new KeyedRandom(world.seed, 'disk-faults', name))
    this.incarnation = new Incarnation(this.machine, 1)
    this.currentPorts = this.newPorts()
  }

  /** The ports of the current incarnation (life) of the process. They stop working when it dies. */
  get ports(): Ports {
    return this.currentPorts
  }

  get alive(): boolean {
    return this.incarnation.alive
  }

  get paused(): boolean {
    return this.incarnation.paused
  }

  /** How many events wait for `resume`. */
  get parkedEvents(): number {
    return this.incarnation.parked.length
  }

  /** The current incarnation. Only for the simulator's own use. */
  get life(): Incarnation {
    return this.incarnation
  }

  logLines(): readonly LogLine[] {
    return this.log.lines()
  }

  /**
   * Kills the process, as kill -9 does. It does nothing more, its peers see an end or a reset, and
   * its files keep what was written. Writes in progress are done completely, partly or not at all.
   */
  kill(): void {
    this.endLife(true)
  }

  /**
   * Cuts the power of the machine. Data that was not synced is lost, kept or torn (as `mode` says,
   * or at random), and peers get no message until `restart`.
   */
  powerCut(mode?: CrashMode): void {
    this.endLife(false)
    this.machine.on = false
    this.disk.powerCut(this.fateRandom, mode)
  }

  /** Starts the process again with the same disk. Kills it first if it is alive. */
  restart(): Ports {
    this.kill()
    this.machine.on = true
    this.incarnation = new Incarnation(this.machine, this.incarnation.number + 1)
    this.incarnation.processor.setCost(this.cost)
    this.currentPorts = this.newPorts()
    this.world.fabric.releaseHeld()
    return this.currentPorts
  }

  /** Stops the process, as SIGSTOP does. Its events and incoming data wait for `resume`. */
  pause(): void {
    this.isStopped = this.incarnation.alive
    this.incarnation.paused = this.incarnation.alive
  }

  /** Continues the process, as SIGCONT does. All waiting events happen now, in order. */
  resume(): void {
    this.isStopped = false
    this.continueIfFree()
  }

  /** Puts the machine to sleep, which pauses the process. Only `wake` ends this, not `resume`. */
  suspend(clocks: SleepClocks): void {
    if (!this.incarnation.alive) return
    this.isAsleep = true
    this.incarnation.paused = true
    this.clock.setStopped(clocks === 'wall')
  }

  wake(): void {
    this.isAsleep = false
    this.clock.setStopped(false)
    this.continueIfFree()
  }

  /** Moves the wall clock by `ms`, forwards or backwards. The change persists across restarts. */
  skewClock(ms: number): void {
    this.skewMs += ms
    this.clock.step(ms)
  }

  /**
   * Sets the rates of the wall clock and the monotonic clock (0.9 to 1.1) until the next change or
   * restart.
   */
  setDrift(wallRate: number, monotonicRate = wallRate): void {
    for (const rate of [wallRate, monotonicRate]) {
      if (!(rate >= 0.9 && rate <= 1.1))
        throw new RangeError(`the rate must be from 0.9 to 1.1, not ${rate}`)
    }
    this.clock.setRates(wallRate, monotonicRate)
  }

  /** Makes the process's work cost virtual time, also after restarts. `undefined` ends that. */
  setProcessor(cost: ProcessorCost | undefined): void {
    this.cost = cost
    this.incarnation.processor.setCost(cost)
  }

  /**
   * Lets the current incarnation report steps of work, each of which costs `ProcessorCost.stepMs`.
   * @param read Returns the number of steps so far. It never falls.
   */
  countSteps(read: () => number): void {
    this.incarnation.processor.countSteps(read)
  }

  private continueIfFree(): void {
    if (!this.incarnation.paused || this.isStopped || this.isAsleep) return
    this.incarnation.paused = false
    this.world.scheduler.unpark(this.incarnation)
  }

  private endLife(power: boolean): void {
    const { incarnation } = this
    if (!incarnation.alive) return
    incarnation.alive = false
    incarnation.paused = false
    this.isStopped = false
    this.isAsleep = false
    incarnation.parked.length = 0
    this.simDisk.abandonAll(this.fateRandom)
    this.world.fabric.processEnded(incarnation, power, this.fateRandom)
  }

  private newPorts(): Ports {
    const { incarnation } = this
    const { seed, scheduler, fabric, epochMs, buggify, tuning } = this.world
    const random = new KeyedRandom(seed, 'random', incarnation.name)
    const turns = new KeyedRandom(seed, 'turns', incarnation.name)
    // The origin of a monotonic clock is arbitrary, and differs after each start.
    const monotonicStartMs = this.fateRandom.below(1_000_000)
    const startMs = epochMs + this.skewMs
    this.clock = new SimClock(scheduler, startMs, monotonicStartMs, epochMs - YEAR_MS)
    // Syncs on threads are the usual case here, because a crash can interrupt them.
    const maySyncNow = tuning.of(this.name).threshold('disk.syncs-on-threads', 1, 0) === 0
    this.simDisk = new SimDisk(scheduler, incarnation, this.disk, this.diskRandom, maySyncNow)
    const timers = new SimTimers(scheduler, incarnation, this.clock, turns)
    return {
      clock: this.clock,
      timers,
      random,
      disk: this.simDisk,
      network: new SimNetwork(
        fabric,
        incarnation,
        new SimTls(incarnation.name, this.clock, this.simDisk),
      ),
      http: this.world.http.clientOf(this.name, timers, () => incarnation.alive),
      variables: this.world.variables,
      workers: new InlineWorkers({ disk: this.simDisk, clock: this.clock, timers }),
      logger: new SimLogger(this.log, () => scheduler.nowMs),
      buggify: (site) => buggify.fires(site, this.name),
      tuning: tuning.of(this.name),
      usage: usageOf(incarnation.processor),
    }
  }
}
