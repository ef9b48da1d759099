import { type Ports, type Timer, tuningOf } from '@cassiopeia/env'
import { CassioError, ConsistencyLevel, invariant } from '@cassiopeia/protocol'
import type { Counters } from '../../../base/common/counters'
import type { LoopTime } from '../../../base/transport/loop-time'
import { AdaptiveLimit } from './adaptive-limit'
import type { Refusal, Waiter, WaitQueue } from './wait-queue'

/**
 * Admission control: decides when requests of clients begin, so that an overloaded node spends no
 * work on requests that would fail in the end.
 *
 * 1. A request begins immediately while fewer than `AdaptiveLimit` are in progress.
 * 2. Otherwise it waits in a line (`WaitQueue`): one for each native connection, one for Redis, one
 *    for HTTP. The lines take turns, so one client's backlog delays another client little.
 * 3. A request whose deadline is too near is refused. A write that began so late might time out
 *    with an unknown outcome, and its retry would be an atomic operation, which costs far more.
 * 4. A request that has waited for `WAIT_MS` is refused as overloaded. Its wait is counted only
 *    while the node answers other requests, because a stall is not an overload. Nor is a burst, so
 *    requests that arrive within `BURST_MS` of the first waiter may wait until their deadlines.
 *
 * A refused request has had no effect. Requests of other nodes never wait here, so work that has
 * begun anywhere in the cluster comes before new work.
 *
 * While replicas stall, the requests in progress may be waiting for them, and are no sign of an
 * overload. So requests at ONE, which do not need those replicas, then pass the line.
 */

/** The concurrency limit of an idle node. It admits a full pipeline of a Redis client. */
const RESTING_LIMIT = 256
/** How long a request may wait. So a backlog is gone this long after an overload ends. */
const WAIT_MS = 500
/** The requests that arrive within this time after waiting has begun count as a burst. */
const BURST_MS = 100
/** A backlog up to this size is no overload: a few busy callers only get slower. */
const BACKLOG_MIN = 128
/** A node that has answered nothing for this long is stalled. */
const STALL_MS = 250
/** How often waiting requests are checked. The SDK allows 20 ms for a refusal to arrive. */
const TICK_MS = 10
/** A request begins only if this many times the usual latency is left until its deadline. */
const TIME_FACTOR = 2
/** A line may begin this many requests before the next line has its turn. */
const TURN_REQUESTS = 16
/**
 * Refusals are rate-limited in lines with `isRationed`: each refusal as overloaded takes 1 from a
 * ration, and each answered request adds this fraction to the ration, up to `RATION_MAX`. A refused
 * client can send its next request immediately, so without the ration a node would do little but
 * read and refuse requests.
 */
const RATION_SHARE = 1 / 3
const RATION_MAX = 256
/**
 * A node that is busy as a replica of other nodes' writes answers few requests of its own. So the
 * cells that it stores fill a second ration. This many cells count as one answered request, because
 * a write usually has three replicas.
 */
const CELLS_PER_ANSWER = 3

export interface GateOptions {
  /** The limits on operations in flight. The waiting requests get the same limits again. */
  readonly operationsMax: number
  readonly operationBytesMax: number
}

export interface GatePorts extends Pick<Ports, 'timers' | 'tuning'> {
  readonly time: LoopTime
}

export class RequestGate {
  waiting = 0
  waitingBytes = 0
  private readonly limit: AdaptiveLimit
  /** The lines that have waiters, in the order of their turns. */
  private readonly lines = new Set<WaitQueue>()
  /** A clock that runs only while some requests wait and the node is answering others. */
  private busyMs = 0
  private tickedAtMs = 0
  /** When the first request of the current backlog had to wait. */
  private formedAtMs = 0
  private answeredAtMs = Number.NEGATIVE_INFINITY
  /** When a request last passed the line. Its answer does not show that the line moves. */
  private passedAtMs = Number.NEGATIVE_INFINITY
  private probedAtMs = Number.NEGATIVE_INFINITY
  private ration = 0
  private replicaRation = 0
  private cellsTaken = 0
  private timer: Timer | undefined
  private isWaking = false
  private closed = false

  /**
   * @param inProgress Returns how many requests have begun and are not answered.
   * @param hasStalledPeers Whether nodes that still count as live have stopped answering.
   */
  constructor(
    private readonly inProgress: () => number,
    private readonly counters: Counters,
    private readonly options: GateOptions,
    private readonly ports: GatePorts,
    private readonly hasStalledPeers: () => boolean,
  ) {
    const resting = tuningOf(ports).threshold('coordinator.resting-limit', RESTING_LIMIT, 1)
    this.limit = new AdaptiveLimit(resting)
  }

  /** Whether a request may begin now. If not, call `wait`. */
  get isOpen(): boolean {
    return (this.waiting === 0 && this.inProgress() < this.limit.value) || this.closed
  }

  /** Like `isOpen`, for a plain request at this consistency level. */
  admits(level: number | undefined): boolean {
    if (this.isOpen) return true
    const isOne = level === ConsistencyLevel.ONE || level === ConsistencyLevel.LOCAL_ONE
    if (!isOne || !this.hasStalledPeers()) return false
    this.passedAtMs = this.ports.time.nowMs
    return true
  }

  /** Queues a request. The waiter's methods are never called from within this call. */
  wait(line: WaitQueue, waiter: Waiter): void {
    invariant(!this.closed, 'a closed gate lets no request wait')
    const { time, timers } = this.ports
    if (this.timer === undefined) {
      this.formedAtMs = time.nowMs
      this.tickedAtMs = time.nowMs
      this.cellsTaken = this.counters.cellsTaken
      this.timer = timers.after(TICK_MS, this.tick)
    }
    const isPatient = waiter.isPatient || time.nowMs - this.formedAtMs <= BURST_MS
    line.push(waiter, isPatient ? Number.POSITIVE_INFINITY : this.busyMs)
    this.lines.add(line)
    this.waiting += 1
    this.waitingBytes += waiter.bytes
  }

  /** Whether another request of this size may be kept in memory while it waits. */
  hasSpaceFor(bytes: number): boolean {
    const { operationsMax, operationBytesMax } = this.options
    return this.waiting < operationsMax && this.waitingBytes + bytes <= operationBytesMax
  }

  /** Like `wait`, as a promise. @throws CassioError if the request is refused. */
  turn(line: WaitQueue, deadlineMs: number, isPatient = false): Promise<void> {
    return new Promise((resolve, reject) => {
      const begin = () => {
        resolve()
        return 1
      }
      const refuse = (why: Refusal) => reject(refusalError(why))
      this.wait(line, { deadlineMs, bytes: 0, isPatient, begin, refuse })
    })
  }

  /**
   * Call it for `count` requests that began together, and have now succeeded or timed out.
   * @param ended How many requests have ended in this event, including these.
   */
  onAnswered(count: number, startedMs: number, nowMs: number, ended: number): void {
    this.answeredAtMs = nowMs
    // A read that was answered in the event in which it began has not queued.
    if (startedMs !== this.ports.time.nowMs) {
      this.limit.onAnswered(count, startedMs, nowMs, this.inProgress() + ended)
    }
    if (this.waiting === 0) return
    this.ration = Math.min(RATION_MAX, this.ration + count * RATION_SHARE)
    this.wakeSoon()
  }

  /** Lets all requests begin, so that the closed node refuses them. May be called twice. */
  close(): void {
    this.closed = true
    this.timer?.cancel()
    while (this.waiting > 0) this.begin(this.waiting)
  }

  private wakeSoon(): void {
    if (this.isWaking) return
    this.isWaking = true
    this.ports.timers.soon(this.wake)
  }

  private readonly wake = (): void => {
    this.isWaking = false
    this.ports.time.refresh()
    this.begin(this.limit.value - this.inProgress())
    // Look again: some requests end as soon as they begin, others are counted only after this
    // event.
    if (this.waiting > 0 && this.inProgress() < this.limit.value) this.wakeSoon()
  }

  /** Lets about this many requests begin, line by line. */
  private begin(requests: number): void {
    let left = requests
    // The loop visits a line again when it is added to the set again: that is the round-robin.
    for (const line of this.lines) {
      if (left <= 0) return
      const untilLeft = Math.max(0, left - TURN_REQUESTS)
      while (left > untilLeft && line.size > 0) {
        const waiter = line.shift()
        this.leave(waiter)
        if (this.isLate(waiter, 0)) this.refuse(waiter, 'late')
        else left -= Math.max(1, waiter.begin())
      }
      this.lines.delete(line)
      if (line.size > 0) this.lines.add(line)
    }
  }

  private readonly tick = (): void => {
    const nowMs = this.ports.time.refresh()
    const silentMs = nowMs - this.answeredAtMs
    const isMoving = silentMs <= STALL_MS && nowMs - this.passedAtMs > STALL_MS
    if (isMoving) this.busyMs += Math.min(nowMs - this.tickedAtMs, STALL_MS)
    this.tickedAtMs = nowMs
    this.countCells()
    this.sweep()
    invariant((this.waiting === 0) === (this.lines.size === 0), 'every waiter has a turn to come')
    if (this.waiting === 0) {
      invariant(this.waitingBytes === 0, 'empty lines hold no bytes')
      this.timer = undefined
      return
    }
    const patienceMs = this.limit.quickMs + this.limit.usualMs
    const sinceMs = Math.max(this.answeredAtMs, this.probedAtMs, this.formedAtMs)
    if (nowMs - sinceMs > patienceMs) {
      this.probedAtMs = nowMs
      this.limit.probe(this.inProgress())
    }
    // Failed requests free capacity without a call of `onAnswered`, so check here too.
    if (this.inProgress() < this.limit.value) this.wakeSoon()
    this.timer = this.ports.timers.after(TICK_MS, this.tick)
  }

  private countCells(): void {
    const answers = (this.counters.cellsTaken - this.cellsTaken) / CELLS_PER_ANSWER
    this.cellsTaken = this.counters.cellsTaken
    this.replicaRation = Math.min(RATION_MAX, this.replicaRation + answers * RATION_SHARE)
  }

  /** Refuses the requests that are late, or have waited too long. */
  private sweep(): void {
    const refused: [Waiter, Refusal][] = []
    for (const line of this.lines) {
      line.remove((waiter, sinceMs) => {
        const isLate = this.isLate(waiter, TICK_MS)
        if (!isLate && !this.sheds(line, sinceMs)) return false
        this.leave(waiter)
        refused.push([waiter, isLate ? 'late' : 'overloaded'])
        return true
      })
      if (line.size === 0) this.lines.delete(line)
    }
    for (const [waiter, why] of refused) this.refuse(waiter, why)
  }

  /** Whether to refuse a request as overloaded. If so, charges the refusal to the rations. */
  private sheds(line: WaitQueue, sinceMs: number): boolean {
    if (this.busyMs - sinceMs < WAIT_MS || this.waiting <= BACKLOG_MIN) return false
    if (!line.isRationed) return true
    if (this.ration < 1 && this.replicaRation < 1) return false
    this.ration = Math.max(0, this.ration - 1)
    this.replicaRation = Math.max(0, this.replicaRation - 1)
    return true
  }

  private isLate({ deadlineMs }: Waiter, inMs: number): boolean {
    // `quickMs` is a cap, because a stall or many waits for locks inflate the average, `usualMs`.
    const needsMs = TIME_FACTOR * Math.min(this.limit.usualMs, this.limit.quickMs)
    return deadlineMs - this.ports.time.nowMs < inMs + needsMs
  }

  private leave(waiter: Waiter): void {
    this.waiting -= 1
    this.waitingBytes -= waiter.bytes
    invariant(this.waiting >= 0 && this.waitingBytes >= 0, 'a request leaves its line once')
  }

  private refuse(waiter: Waiter, why: Refusal): void {
    if (why === 'late') this.counters.expired += 1
    else this.counters.overloads += 1
    waiter.refuse(why)
  }
}

export function refusalError(why: Refusal): CassioError {
  return why === 'late'
    ? new CassioError(
        'CASSIO_TIMEOUT',
        'the request waited too long for its turn; it was not begun',
      )
    : new CassioError('CASSIO_OVERLOADED', 'this node gets more requests than it can serve')
}
