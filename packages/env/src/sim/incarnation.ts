import { hashText } from './keyed-random'

/** The machine of a simulated process, which outlasts restarts. `on` says if it has power. */
export interface Machine {
  readonly name: string
  on: boolean
}

/**
 * One life of a simulated process, from its start until it is killed. Each life has its own ports.
 * Once it has ended, its events are dropped and its promises never settle, as after kill -9.
 */
export class Incarnation {
  alive = true
  /** Stopped as by SIGSTOP. Its events wait in `parked`. */
  paused = false
  readonly parked: SimEvent[] = []
  readonly processor = new SimProcessor()
  readonly name: string
  readonly key: number

  constructor(
    readonly machine: Machine,
    readonly number: number,
  ) {
    this.name = `${machine.name}/${number}`
    this.key = hashText(this.name)
  }
}

export interface SimEvent {
  /** Virtual milliseconds, a multiple of 1/1024, so that sums are exact. */
  timeMs: number
  /**
   * Orders events that have the same time. It is random, except that events which must keep their
   * order share one value.
   */
  readonly tie: number
  /** Counts up as events are scheduled. It orders events with the same time and `tie`. */
  readonly sequence: number
  readonly kind: string
  /** The process that `run` belongs to; undefined for the simulator's own events. */
  readonly owner: Incarnation | undefined
  /** The process that the simulation's trace names: `owner`, or else the process concerned. */
  readonly about: Incarnation | undefined
  /** A number that the trace records, such as a byte count or a hash. */
  readonly detail: number
  /** Undefined after it was cancelled. */
  run: (() => void) | undefined
}

export function runsBefore(a: SimEvent, b: SimEvent): boolean {
  if (a.timeMs !== b.timeMs) return a.timeMs < b.timeMs
  if (a.tie !== b.tie) return a.tie < b.tie
  return a.sequence < b.sequence
}

/** How much virtual time a process needs for its work. */
export interface ProcessorCost {
  /** The cost of each event: a timer, a read from a socket, an answer of the disk. */
  readonly eventMs: number
  /** The cost of each KiB that is read from a socket or written to one. */
  readonly kibMs: number
  /** The cost of each step that the program reports: see `SimProcess.countSteps`. */
  readonly stepMs: number
}

/**
 * The processor of one simulated process. Without a `ProcessorCost`, work takes no time.
 *
 * With a cost, an event still runs at one instant, but keeps the processor busy afterwards. Data
 * that the event sends leaves only when the processor has finished the work charged so far. Events
 * that come due while the processor is busy wait in a queue.
 */
export class SimProcessor {
  /** Events that wait for the processor. A wake-up event in the scheduler runs the first one. */
  readonly waiting: SimEvent[] = []
  /** Whether the wake-up event is scheduled. */
  isArmed = false
  private cost: ProcessorCost | undefined
  private freeMs = 0
  private busyMs = 0
  private readSteps: () => number = () => 0
  private chargedSteps = 0

  /** Whether events may have to wait. */
  get isSlow(): boolean {
    return this.cost !== undefined || this.isArmed
  }

  /** The virtual time at which the processor will have finished all work charged so far. */
  get freeAtMs(): number {
    this.chargeSteps()
    return this.freeMs
  }

  /** The total processor time used so far. */
  get usedMs(): number {
    this.chargeSteps()
    return this.busyMs
  }

  setCost(cost: ProcessorCost | undefined): void {
    this.chargeSteps()
    this.cost = cost
    this.chargedSteps = this.readSteps()
  }

  countSteps(read: () => number): void {
    this.readSteps = read
    this.chargedSteps = read()
  }

  /** Call it before an event runs. */
  begin(nowMs: number): void {
    this.freeMs = Math.max(this.freeAtMs, nowMs)
    this.charge(this.cost?.eventMs ?? 0)
  }

  chargeBytes(bytes: number): void {
    if (this.cost !== undefined) this.charge((bytes / 1024) * this.cost.kibMs)
  }

  private chargeSteps(): void {
    if (this.cost === undefined) return
    const steps = this.readSteps()
    this.charge((steps - this.chargedSteps) * this.cost.stepMs)
    this.chargedSteps = steps
  }

  private charge(ms: number): void {
    this.freeMs += ms
    this.busyMs += ms
  }
}
