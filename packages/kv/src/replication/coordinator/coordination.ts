import {
  type Clock,
  type Logger,
  type Ports,
  type Random,
  type RepeatedLines,
  type Timer,
  type Timers,
  tuningOf,
} from '@cassiopeia/env'
import {
  CassioError,
  type ConsistencyCode,
  type ErrorCode,
  type ErrorDetails,
  invariant,
  type NodeCause,
  type RepairCells,
  type RepairFetch,
  ReplicaOutcome,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import { HotKeys } from '../../base/telemetry/hot-keys'
import {
  type Outcome,
  outcomeOf,
  RequestTimes,
  type Verb,
} from '../../base/telemetry/request-times'
import { SlowRequests } from '../../base/telemetry/slow-requests'
import type { Span, Tracing } from '../../base/telemetry/tracing'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import { type ClusterView, downCause, quorumOf } from '../../cluster/topology/cluster-view'
import { describeLack, remoteReplicasOf, seatsAmong } from '../../cluster/topology/row-levels'
import type { Hints } from '../hints/hints'
import { keepHints } from '../hints/missed-writes'
import type { LocalReplica } from '../replica/local-replica'
import type { Streams } from '../replica/streams'
import { confirmNext } from './confirm-next'
import { Contention } from './contention'
import { DeadlineWheel } from './deadline-wheel'
import { KeyspaceRules } from './keyspace-rules'
import {
  BACKGROUND,
  MutationOperation,
  type Operation,
  PARTITION_OPERATIONS_MAX,
  PartitionOperation,
  type ReadOperation,
  type Requester,
  type SliceOperation,
  WriteOperation,
} from './operation'
import { OperationTable } from './operation-table'
import type { SerialWrites } from './plain-operations'
import { TimedRequester } from './timed-requester'
import { TombstonePiles } from './tombstone-piles'

export interface CoordinationOptions {
  readonly operationsMax: number
  readonly operationBytesMax: number
  readonly hedgeMinMs: number
  readonly hedgeMaxMs: number
  readonly readRepairPercent: number
  readonly slowRequestMs: number
}

export interface CoordinationPorts {
  readonly buggify: Ports['buggify']
  readonly tuning?: Ports['tuning']
  readonly clock: Clock
  readonly timers: Timers
  readonly random: Random
  readonly logger: Logger
  readonly repeatedLines: RepeatedLines
  readonly time: LoopTime
  readonly tracing?: Tracing | undefined
  readonly calls: Pick<PeerCalls, 'call'>
}

/** The tick of the `DeadlineWheel`. Deadlines, and hedged requests, may be this much late. */
const TICK_MS = 5
const WHEEL_SLOTS = 1024
/** The share of `operationsMax` and `operationBytesMax` for stalled requests (see `stall`). */
const STALLED_SHARE = 1 / 4

/** The state that reads and writes share: the operations in flight and their deadlines. */
export class Coordination {
  readonly operations = new OperationTable()
  readonly tombstones = new TombstonePiles()
  readonly keyspaces = new KeyspaceRules(() => this.ports.clock.wallMs())
  readonly times: RequestTimes
  readonly slow: SlowRequests
  readonly hotKeys: HotKeys
  readonly contention = new Contention()
  /** Set once the cluster map is known. */
  view: ClusterView | undefined
  /** Where writes are kept for replicas that missed them. */
  hints: Pick<Hints, 'keep' | 'keepDurably' | 'hasKeptBy' | 'wake'> | undefined
  /** Returns a member as the source of a read repair: see `StatementRepairs`. */
  sourceAt:
    | ((view: ClusterView, member: number) => { fetch(call: RepairFetch): Promise<RepairCells> })
    | undefined
  streams: (() => Streams) | undefined
  /** Finishes plain reads and writes that have run into an atomic operation on their key. */
  serial: SerialWrites | undefined
  /** The number of stalled requests (see `stall`), and their bytes. */
  stalled = 0
  private stalledBytes = 0
  /** The number of reads in flight for which no client waits. They count against no limit. */
  background = 0
  private readonly wheel: DeadlineWheel
  private timer: Timer | undefined
  bytes = 0
  closed = false
  private refusal: CassioError | undefined
  private judgedMs = Number.NEGATIVE_INFINITY

  constructor(
    readonly store: CellStore,
    readonly local: LocalReplica,
    readonly stamper: Stamper,
    readonly counters: Counters,
    readonly options: CoordinationOptions,
    readonly ports: CoordinationPorts,
    /** Called when an operation's deadline or hedge is due. */
    private readonly onDue: (operation: Operation) => void,
    /** Called for an acknowledged write when no more answers will come. */
    private readonly onClosing: (write: WriteOperation | MutationOperation) => void,
  ) {
    const wheelSlots = tuningOf(ports).threshold('coordinator.wheel-slots', WHEEL_SLOTS, 2)
    this.wheel = new DeadlineWheel(TICK_MS, wheelSlots, ports.time.nowMs)
    this.slow = new SlowRequests(options.slowRequestMs, ports.clock, ports.repeatedLines)
    this.hotKeys = new HotKeys(ports.time.nowMs)
    this.times = new RequestTimes(ports.clock, this.slow, this.hotKeys)
  }

  /** Returns an error if the `Stamper` must not issue stamps now. Cached for a millisecond. */
  stampRefusal(): CassioError | undefined {
    this.judgeClock()
    return this.refusal
  }

  /** Whether the node serves requests at all: it is not stopping, and its clock is right. */
  isServing(): boolean {
    if (this.closed) return false
    this.judgeClock()
    return this.stamper.servingRefusal === undefined
  }

  private judgeClock(): void {
    const { nowMs } = this.ports.time
    if (nowMs < this.judgedMs + 1) return
    this.refusal = this.stamper.refusal()
    this.judgedMs = nowMs
  }

  /** Whether the node can take a request of `bytes` now. If not, the requester gets an error. */
  admits(
    requester: Requester,
    token: number,
    bytes: number,
    verb: Verb,
    level: ConsistencyCode,
  ): boolean {
    const refusal = this.refusalOf(bytes)
    if (refusal !== undefined) this.refuse(requester, token, verb, level, refusal)
    return refusal === undefined
  }

  /** Like `admits`, for several cells of one partition. @throws CassioError if refused. */
  admitPartitionOperation(bytes: number): void {
    if (this.view === undefined) {
      throw new CassioError('CASSIO_UNAVAILABLE', 'there is no cluster yet')
    }
    const refusal = this.refusalOf(bytes)
    if (refusal !== undefined) throw refusal
    if (this.operations.partitionOperations >= PARTITION_OPERATIONS_MAX) throw this.overloaded()
  }

  /**
   * Whether a request should wait, because the requests in flight leave too few bytes for it.
   * @param comingBytes The bytes of other requests that may be about to begin.
   */
  isFullFor(bytes: number, comingBytes: number): boolean {
    const { operationBytesMax } = this.options
    // A request that can never fit is refused instead.
    return this.bytes + comingBytes + bytes > operationBytesMax && bytes <= operationBytesMax
  }

  private refusalOf(bytes: number): CassioError | undefined {
    if (this.closed) return new CassioError('CASSIO_CLOSED', 'the node is stopping')
    this.judgeClock()
    const wrongClock = this.stamper.servingRefusal
    if (wrongClock !== undefined) return wrongClock
    const { operationsMax, operationBytesMax } = this.options
    const fits =
      this.operations.size - this.background < operationsMax &&
      this.bytes + bytes <= operationBytesMax
    return fits ? undefined : this.overloaded()
  }

  private overloaded(): CassioError {
    this.counters.overloads += 1
    const message = `${this.operations.size} requests of ${this.bytes} bytes are in flight here already`
    return new CassioError('CASSIO_OVERLOADED', message)
  }

  /** Fails a request that has not begun. */
  refuse(
    requester: Requester,
    token: number,
    verb: Verb,
    level: ConsistencyCode,
    error: Error,
  ): void {
    this.note(requester, verb, level, outcomeOf(error), this.ports.time.nowMs)
    requester.onFailed(token, error)
  }

  spanOf(requester: Requester, token: number): Span | undefined {
    return this.ports.tracing === undefined ? undefined : requester.spanOf?.(token)
  }

  /** Records the outcome and latency of an answered request. */
  note(
    requester: Requester,
    verb: Verb,
    level: ConsistencyCode,
    outcome: Outcome,
    startedMs: number,
    distanceMs = 0,
  ): void {
    if (requester !== BACKGROUND) this.times.end(verb, level, outcome, startedMs, distanceMs)
  }

  /** Reports an answered operation to the log of slow requests, if it took too long. */
  judge(operation: Operation, outcome: Outcome): void {
    const { requester, verb, level, startedMs } = operation
    const tookMs = this.ports.time.nowMs - startedMs
    if (tookMs < this.slow.limitMs || requester === BACKGROUND) return
    this.times.judge(verb, level, outcome, tookMs, operation.copyKey())
  }

  /**
   * Wraps the requester of a request that continues as an atomic operation. The wrapper records the
   * request's latency when that operation ends.
   */
  timed(
    asked: Pick<Operation, 'requester' | 'verb' | 'level' | 'startedMs'>,
    key: Buffer,
  ): Requester {
    const { requester, verb, level, startedMs } = asked
    if (requester === BACKGROUND) return requester
    return new TimedRequester(requester, this.times, verb, level, startedMs, key)
  }

  /**
   * Sets the replicas that serve an operation.
   * @param votes Whether the operation reads. If so, a replica that is still copying is left out.
   */
  placeReplicas(
    operation: Operation,
    view: ClusterView,
    level: ConsistencyCode,
    votes: boolean,
  ): void {
    const row = view.rowOf(operation.partition)
    operation.view = view
    operation.row = row
    operation.level = level
    operation.quorum = quorumOf(row, level)
    operation.members = votes && row.move?.stage === 'copying' ? row.readReplicas : row.targets
    operation.remote = view.hasDatacenters ? remoteReplicasOf(view, row).all : 0
    operation.distanceMs = 0
  }

  /**
   * Whether enough replicas are live for the operation's consistency level. While the partition
   * moves, both its old and its new set of replicas must have enough.
   */
  isPossible({ members, view, quorum }: Operation): boolean {
    return quorum.joint.isMet(view.liveAmong(members))
  }

  /** Counts a request that waits for a newer map. `Coordinator.setView` starts it again. */
  awaitMap(): void {
    this.counters.outdatedRequests += 1
  }

  /**
   * Runs `confirmNext` for a read that has found nothing. Calls neither function if the read has
   * ended or begun again meanwhile, or if its time is up, since `onDue` then ends it.
   */
  confirmNext(
    read: ReadOperation | SliceOperation,
    onConfirmed: () => void,
    onUnconfirmed: () => void,
  ): void {
    const { view, level, row, partition, core, deadlineMs, serial, sequence } = read
    const { calls, time } = this.ports
    const isSame = () => read.serial === serial && read.sequence === sequence
    const reads = [{ partition, row, seats: seatsAmong(row, core.voted) }]
    this.watch(read, deadlineMs)
    confirmNext(view, level, reads, calls, deadlineMs - time.nowMs).then(
      () => isSame() && onConfirmed(),
      ({ code }: CassioError) => {
        if (!isSame() || time.refresh() >= deadlineMs) return
        core.isOutdated ||= code === 'CASSIO_STALE_MAP'
        onUnconfirmed()
      },
    )
  }

  /** Counts an operation as in flight, until `end`. */
  begin(operation: Operation, bytes: number): void {
    operation.bytes = bytes
    operation.startedMs = this.ports.time.nowMs
    this.bytes += bytes
  }

  /** Schedules `onDue` for the operation at `dueMs` or earlier, unless it has ended by then. */
  watch(operation: Operation, dueMs: number): void {
    this.wheel.add(operation.slot, dueMs)
    this.arm()
  }

  /**
   * Marks a request as stalled: it waits for late replicas in another datacenter. After a link is
   * cut, those replicas still count as live for some seconds, so such requests pile up. Stalled
   * requests have a limit of their own and do not count at the `RequestGate`, so they do not hold
   * up requests that this datacenter can serve.
   *
   * @returns false if too many are stalled. The caller then lets the request time out now.
   */
  stall(operation: Operation): boolean {
    if (operation.isStalled) return true
    const { operationsMax, operationBytesMax } = this.options
    if (this.stalled > operationsMax * STALLED_SHARE) return false
    if (this.stalledBytes > operationBytesMax * STALLED_SHARE) return false
    operation.isStalled = true
    this.stalled += 1
    this.stalledBytes += operation.bytes
    return true
  }

  /** Call it when a stalled request is answered. */
  unstall(operation: Operation): void {
    operation.isStalled = false
    this.stalled -= 1
    this.stalledBytes -= operation.bytes
    invariant(this.stalled >= 0 && this.stalledBytes >= 0, 'only stalled requests are unstalled')
  }

  end(operation: Operation): void {
    if (operation.isStalled) this.unstall(operation)
    this.bytes -= operation.bytes
    invariant(this.bytes >= 0, 'operations return the bytes that they took')
    this.wheel.remove(operation.slot)
    this.operations.release(operation)
    invariant(this.wheel.size <= this.operations.size, 'only operations in flight are watched')
  }

  /** Ends the operation, and answers the requester with an error. */
  fail(operation: Operation, error: Error): void {
    if (operation instanceof PartitionOperation) {
      operation.reject(error)
      this.end(operation)
      return
    }
    const { requester, token, verb, level, startedMs } = operation
    const outcome = outcomeOf(error)
    this.note(requester, verb, level, outcome, startedMs)
    this.judge(operation, outcome)
    const key = (error as CassioError).applied === 'unknown' ? operation.copyKey() : undefined
    this.end(operation)
    requester.onFailed(token, error, key)
  }

  /** Stores `cell` and `rest` as a hint for each replica that has not confirmed the write. */
  keepHints(
    write: WriteOperation | MutationOperation,
    cell: Buffer,
    at: number,
    rest?: readonly Buffer[],
  ): void {
    const { core, members, view, row, partition } = write
    const { hints } = this
    if (hints === undefined || core.isHeldByAll) return
    let missed = 0
    for (let replica = 0; replica < members.length; replica += 1) {
      if (core.wantsHint(replica)) missed |= 1 << replica
    }
    keepHints(hints, { view, row, partition, missed, holding: core.holding }, cell, at, rest)
  }

  unavailable(
    operation: Pick<Operation, 'view' | 'row' | 'members' | 'required' | 'quorum'>,
  ): CassioError {
    const { view, row, members, required, quorum } = operation
    const live = view.liveAmong(members)
    const hasScheme = row.scheme !== undefined
    const wanted = hasScheme ? seatsAmong(row, quorum.joint.replicas) : members
    const down = hasScheme ? seatsAmong(row, quorum.joint.lacking(live)) : members
    const causes = down
      .filter((member) => !view.isLive(member))
      .map((member) => downCause(view, member))
    const lack = hasScheme
      ? describeLack(view, row, quorum.joint, live)
      : `${members.length - causes.length} of ${members.length} replicas are live, ${required} are required`
    const message =
      required > wanted.length
        ? `${required} replicas are required, but keys have ${wanted.length}`
        : `${lack}; not live: ${causes.map((cause) => cause.node).join(', ')}`
    this.counters.unavailables += 1
    return new CassioError('CASSIO_UNAVAILABLE', message, { required, received: 0, causes })
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
    this.operations.forEach((operation) => {
      const isWrite = operation instanceof WriteOperation || operation instanceof MutationOperation
      if (isWrite && operation.acknowledged) {
        this.onClosing(operation)
        return
      }
      const applied = isWrite ? 'unknown' : 'none'
      this.fail(operation, new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied }))
    })
  }

  /**
   * Starts the wheel's timer, unless it is running. `onDue` may have started it via `watch`. It
   * fires at every tick, because operations that wait for the disk rely on it to refresh
   * `LoopTime`.
   */
  private arm(): void {
    if (this.timer !== undefined || this.closed) return
    this.timer = this.ports.timers.after(TICK_MS, () => {
      this.timer = undefined
      const nowMs = this.ports.time.refresh()
      this.wheel.advance(nowMs, (slot) => this.onDue(this.operations.at(slot)))
      if (this.wheel.size > 0) this.arm()
    })
  }
}

const REFUSALS: Readonly<Record<number, readonly [ErrorCode, string]>> = Object.freeze({
  [ReplicaOutcome.overloaded]: ['CASSIO_OVERLOADED', 'the replica has too much to do'],
  [ReplicaOutcome.staleMap]: ['CASSIO_STALE_MAP', 'the replica knows another cluster map'],
  [ReplicaOutcome.stampAhead]: [
    'CASSIO_STAMP_AHEAD',
    "the stamp is too far ahead of the replica's clock",
  ],
  [ReplicaOutcome.expired]: [
    'CASSIO_TIMEOUT',
    'the request reached the replica after its deadline',
  ],
  [ReplicaOutcome.invalid]: ['CASSIO_INVALID', 'the replica found the request malformed'],
  [ReplicaOutcome.storage]: ['CASSIO_STORAGE', "the replica's disk has failed"],
  [ReplicaOutcome.diskFull]: ['CASSIO_DISK_FULL', "the replica's disk is full"],
  [ReplicaOutcome.damaged]: ['CASSIO_CORRUPT', 'the replica has damaged data there'],
  [ReplicaOutcome.belowRepairCutoff]: [
    'CASSIO_STAMP_OLD',
    'the replicas take no more writes this old',
  ],
})

/** Describes a replica's refusal, or its silence (`undefined`), as the cause of an error. */
export function replicaCause(
  view: ClusterView,
  member: number,
  outcome: ReplicaOutcome | undefined,
): NodeCause {
  const node = view.addressOf(member)
  const refusal = outcome === undefined ? undefined : REFUSALS[outcome]
  if (refusal !== undefined) return { node, code: refusal[0], message: refusal[1] }
  if (!view.isLive(member)) return downCause(view, member)
  return { node, code: 'CASSIO_TIMEOUT', message: 'no answer' }
}

/** Returns an error that says how many of the required replicas have answered. */
export function shortfall(
  code: ErrorCode,
  what: string,
  received: number,
  required: number,
  details: ErrorDetails,
): CassioError {
  const message = `${received} of ${required} required replicas ${what}`
  return new CassioError(code, message, { received, required, ...details })
}

/**
 * Chooses the error code of a failed write. If all replicas refused for the same reason and nothing
 * was applied, that reason is the code. If all of them timed out, the code is CASSIO_TIMEOUT, even
 * if the write may have been applied (`isUnknown`). In all other cases the code is `otherwise`.
 */
export function failureCode(
  otherwise: ErrorCode,
  causes: readonly NodeCause[],
  isUnknown: boolean,
): ErrorCode {
  const common = causes[0]?.code
  const isCommon = common !== undefined && causes.every((cause) => cause.code === common)
  return isCommon && (!isUnknown || common === 'CASSIO_TIMEOUT') ? common : otherwise
}
