import { MinHeap } from '../min-heap'
import { type Incarnation, runsBefore, type SimEvent } from './incarnation'
import { hashText, KeyedRandom, mix32, type Seed } from './keyed-random'

/** One event of the world, for `SimulationOptions.trace`. */
export interface TraceEvent {
  readonly timeMs: number
  readonly kind: string
  /** The process, as its name and which start of it this is ('name/2'); or else 'world'. */
  readonly actor: string
  readonly detail: number
  /** A hash of all events so far, including this one. */
  readonly hash: number
}

/**
 * Times are multiples of 2^-10 ms, about a microsecond, so that doubles add them without rounding.
 */
const ticksPerMs = 1024
/** Cancelled events are purged when they exceed both this number and half of the queue. */
const sweepMin = 1024
/** The `kind` of the event that fires when a busy simulated processor becomes free. */
const PROCESSOR_FREE = 'processor'

export function toTick(timeMs: number): number {
  return Math.ceil(timeMs * ticksPerMs) / ticksPerMs
}

export interface ScheduleOptions {
  /**
   * The process whose code the event runs. The event waits while that process is paused, and is
   * dropped once the process has ended.
   */
  readonly owner?: Incarnation | undefined
  /** The process that the trace names if the event has no owner. */
  readonly about?: Incarnation | undefined
  readonly detail?: number | undefined
  /** A tie-breaker for events with the same time. Events that share it keep their order. */
  readonly tie?: number | undefined
}

/** The queue of all future events, and the virtual time. */
export class Scheduler {
  nowMs = 0
  /** How far all wall clocks have jumped ahead of `nowMs`. */
  skippedMs = 0
  /** How many events have run. */
  eventCount = 0
  /** How many events were scheduled. */
  sequence = 0
  traceHash = 0
  /** Called for each new event while the world is not running. */
  onIdleEvent: (() => void) | undefined
  private cancelledCount = 0
  private readonly heap = new MinHeap(runsBefore)
  private readonly ties: KeyedRandom
  private readonly kindKeys = new Map<string, number>()

  constructor(
    seed: Seed,
    private readonly trace: ((event: TraceEvent) => void) | undefined,
  ) {
    this.ties = new KeyedRandom(seed, 'sched')
  }

  /** Returns a random tie-breaker. Events that share it keep their order at equal times. */
  newTie(): number {
    return this.ties.u32()
  }

  after(delayMs: number, kind: string, run: () => void, options?: ScheduleOptions): SimEvent {
    return this.at(this.nowMs + delayMs, kind, run, options)
  }

  at(timeMs: number, kind: string, run: () => void, options: ScheduleOptions = {}): SimEvent {
    // An event at NaN would never run, and would block those behind it in the heap.
    if (!(timeMs < Number.POSITIVE_INFINITY)) throw new RangeError(`no such time: ${timeMs}`)
    const event: SimEvent = {
      timeMs: Math.max(toTick(timeMs), this.nowMs),
      tie: options.tie ?? this.ties.u32(),
      sequence: this.sequence++,
      kind,
      owner: options.owner,
      about: options.about ?? options.owner,
      detail: options.detail ?? 0,
      run,
    }
    this.heap.push(event)
    this.onIdleEvent?.()
    return event
  }

  cancel(event: SimEvent): void {
    if (event.run === undefined) return
    event.run = undefined
    this.cancelledCount += 1
    if (this.cancelledCount > sweepMin && this.cancelledCount * 2 > this.heap.size) {
      this.heap.retain((kept) => kept.run !== undefined)
      this.cancelledCount = 0
    }
  }

  /** The time of the next event; undefined when there is none. */
  nextTimeMs(): number | undefined {
    for (;;) {
      const event = this.heap.peek()
      if (event === undefined) return undefined
      if (event.run === undefined) this.cancelledCount = Math.max(0, this.cancelledCount - 1)
      else if (event.owner === undefined || event.owner.alive) {
        if (!event.owner?.paused) return event.timeMs
        event.owner.parked.push(event)
      }
      this.heap.pop()
    }
  }

  /** Runs the next event. Call `nextTimeMs` first, which must have found one. */
  runNext(): void {
    const event = this.heap.pop()!
    const { owner } = event
    this.nowMs = event.timeMs
    if (owner === undefined || !owner.processor.isSlow || event.kind === PROCESSOR_FREE) {
      this.perform(event)
      return
    }
    owner.processor.waiting.push(event)
    if (!owner.processor.isArmed) this.runWaiting(owner)
  }

  /** Queues `run` as the next work of a busy process, ahead of its other waiting events. */
  continueWith(owner: Incarnation, kind: string, run: () => void): void {
    const { nowMs: timeMs } = this
    const order = { timeMs, tie: 0, sequence: 0 }
    owner.processor.waiting.unshift({ ...order, kind, owner, about: owner, detail: 0, run })
    this.awaitProcessor(owner)
  }

  /** Schedules the events of a paused process again, to run now and in their order. */
  unpark(incarnation: Incarnation): void {
    const tie = this.newTie()
    for (const event of incarnation.parked) {
      if (event.run === undefined) continue
      // Reuse the event object, because its owner may still cancel it.
      this.heap.push(Object.assign(event, { timeMs: this.nowMs, tie, sequence: this.sequence++ }))
    }
    incarnation.parked.length = 0
  }

  /** Runs the first event that waits for the owner's processor, if the processor is free. */
  private runWaiting(owner: Incarnation): void {
    const { processor } = owner
    const { waiting } = processor
    processor.isArmed = false
    while (waiting.length > 0 && waiting[0]!.run === undefined) waiting.shift()
    if (waiting.length > 0 && processor.freeAtMs <= this.nowMs) {
      processor.begin(this.nowMs)
      this.perform(Object.assign(waiting.shift()!, { timeMs: this.nowMs }))
    }
    if (waiting.length > 0) this.awaitProcessor(owner)
  }

  private awaitProcessor(owner: Incarnation): void {
    const { processor } = owner
    if (processor.isArmed) return
    processor.isArmed = true
    this.at(processor.freeAtMs, PROCESSOR_FREE, () => this.runWaiting(owner), { owner })
  }

  private perform(event: SimEvent): void {
    const { run } = event
    this.record(event)
    event.run = undefined
    run?.()
  }

  private record(event: SimEvent): void {
    this.eventCount += 1
    let kindKey = this.kindKeys.get(event.kind)
    if (kindKey === undefined) {
      kindKey = hashText(event.kind)
      this.kindKeys.set(event.kind, kindKey)
    }
    let hash = mix32(this.traceHash ^ (event.timeMs * ticksPerMs) ^ event.detail)
    hash = mix32(hash ^ kindKey ^ (event.about?.key ?? 0))
    this.traceHash = hash
    this.trace?.({
      timeMs: event.timeMs,
      kind: event.kind,
      actor: event.about?.name ?? 'world',
      detail: event.detail,
      hash,
    })
  }
}
