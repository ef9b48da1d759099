import {
  type CallToken,
  type CassioError,
  CELL_STAMP_AT,
  type ConsistencyCode,
  cellKey,
  copyBytes,
  type KeyHash,
  type Offset,
  type Partition,
  ReplicaOutcome,
  type RowQuorum,
} from '@cassiopeia/protocol'
import type { MemoryPage } from '../../base/common/memory-pages'
import { Verb } from '../../base/telemetry/request-times'
import type { Span } from '../../base/telemetry/tracing'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import type { PlacedCell } from '../replica/local-replica'
import type { Slice, SliceAnswer } from '../replica/slice'
import { ReadCore } from './read-core'
import type { SliceCore } from './slice-core'
import { WriteCore } from './write-core'

/**
 * Receives the outcome of each of its requests, exactly once. The requester passes a number of its
 * choice with the request, and gets that number back as `token`.
 */
export interface Requester {
  /** No client waits for the answer, so the read takes no request's place. */
  readonly isBackground?: boolean
  /** If set, `onFound` also gets the `SerialRecord` that Paxos stores in a cell. */
  readonly readsRecords?: boolean
  /** If set, `onFound` also gets tombstones and expired cells, but not from reads via Paxos. */
  readonly readsRemovals?: boolean
  /**
   * If set, a background read only collects the votes. The callback gets the newest stamp (zeros if
   * there is no cell), or undefined if the votes may have missed an acknowledged write.
   */
  readonly onNewestStamp?: (stamp: Buffer | undefined) => void
  /**
   * Called just before the result of a read, unless a Paxos round has found it.
   * @param stamps Has the stamp of the key's cell at `at`, during this call. Undefined without a cell.
   * @param isInOrder See `read-order.ts`. Only meaningful with a `partner`.
   */
  onVoted?:
    | ((token: CallToken, stamps: Buffer | undefined, at: Offset, isInOrder: boolean) => void)
    | undefined
  /** The seat of the replica that reads ask first: see `read-order.ts`. A read replaces -1. */
  partner?: number
  /**
   * If set, a write that still lacks answers at its deadline goes on waiting for them. The callback
   * gets the timeout error at the deadline. `onWritten` or `onFailed` follows later.
   */
  onOverdue?(token: CallToken, error: CassioError): void
  /**
   * Whether the client has given up on its requests. It may have made newer writes through another
   * node since, so its writes get no higher stamp any more.
   */
  readonly hasGivenUp?: boolean | undefined
  /** Whether the client retries a write after its deadline, as the SDK does. */
  readonly isRetrying?: boolean | undefined
  /** Returns the span of a request that is traced. */
  spanOf?(token: CallToken): Span | undefined
  /** @param stamps Contains the write's stamp at offset `at`. Valid during the call only. */
  onWritten(
    token: CallToken,
    acknowledged: number,
    required: number,
    superseded: boolean,
    stamps: Buffer,
    at: Offset,
  ): void
  /** @param cell Contains a live cell at offset `at`. Valid during the call only. */
  onFound(token: CallToken, cell: Buffer, at: Offset): void
  onNotFound(token: CallToken): void
  /** @param key Given at least if the request is a write that may have been applied. */
  onFailed(token: CallToken, error: Error, key?: Buffer): void
}

/**
 * The requester of background reads. No client waits for them, and they do not count as requests.
 */
export const BACKGROUND: Requester = Object.freeze({
  isBackground: true,
  onWritten: () => {},
  onFound: () => {},
  onNotFound: () => {},
  onFailed: () => {},
})

/** Each read has a buffer of this size for its key. Longer keys get a buffer of their own. */
const USUAL_KEY_BYTES = 64

const NO_MEMBERS: readonly number[] = Object.freeze([])

/**
 * A request that is being served. Operations are pooled. An instance keeps its slot (its index in
 * the table of operations) for ever, and gets a new serial number for each request.
 */
export abstract class Operation {
  abstract readonly verb: Verb
  /** The request's serial number (unrelated to the level SERIAL); 0 while the slot is free. */
  serial = 0
  /** Numbers the current requests to replicas. Answers to earlier ones are ignored. */
  sequence = 0
  requester!: Requester
  token: CallToken = 0
  view!: ClusterView
  /** The partition's row of the cluster map. If the row changes, the operation starts again. */
  row!: Row
  level!: ConsistencyCode
  /** Defines how many of `members` must agree. */
  quorum!: RowQuorum
  partition: Partition = 0
  hash: KeyHash = 0
  /** By the node's monotonic clock. */
  startedMs = 0
  deadlineMs = 0
  /** The request's size, which counts towards `operationBytesMax`. */
  bytes = 0
  /**
   * The replicas' *seats*: their numbers in the cluster map. A replica's position in this array is
   * its *replica index*. This node is first if it serves reads of the partition. A node that is
   * only becoming a replica is last.
   */
  members: readonly number[] = NO_MEMBERS
  /** The replicas in other datacenters, as a bit mask of replica indexes. */
  remote = 0
  /** The usual round trip to the other datacenter that the operation waits for; 0 if none. */
  distanceMs = 0
  /** The operation waits for another datacenter that is late: see `Coordination.stall`. */
  isStalled = false

  constructor(readonly slot: number) {}

  /** How many of the current replicas must agree. */
  get required(): number {
    return this.quorum.present.required
  }

  replicaOf(member: number): number {
    return this.members.indexOf(member)
  }

  /**
   * This node's replica index: 0, unless the node is only becoming a replica. -1 if the node is not
   * among `members`.
   */
  get ownReplica(): number {
    return this.members.indexOf(this.view.ownIndex)
  }

  /** Returns a copy of the key. */
  abstract copyKey(): Buffer

  /** Identifies this request in timers. */
  get ticket(): number {
    return ticketOf(this.slot, this.serial)
  }
}

/** The most operations on several cells (`PartitionOperation`) that may be in flight. */
export const PARTITION_OPERATIONS_MAX = 32_768

/**
 * The number of possible slots. It is enough for all four pools: reads and writes have up to
 * `operationsMax` slots each, and the two kinds of `PartitionOperation` up to
 * `PARTITION_OPERATIONS_MAX` each.
 */
const SLOTS = 2 ** 21

/** Packs a slot and a serial (or sequence) of 32 bits into one safe integer. */
export function ticketOf(slot: number, serial: number): number {
  return serial * SLOTS + slot
}

export function slotOf(ticket: number): number {
  // The operator % is slow beyond 32 bits.
  return ticket - serialOf(ticket) * SLOTS
}

export function serialOf(ticket: number): number {
  return Math.floor(ticket / SLOTS)
}

/**
 * The route of a write's current send to other datacenters. One replica in each datacenter, the
 * *receiver*, relays the write to the other replicas there: see `RemoteWrites`.
 */
export class RemoteRoute {
  /** The replicas whose answers come through a receiver, as bits. */
  relayed = 0
  /** By replica: the seat of the receiver through which its write was last sent. */
  readonly receivers: number[] = []
  /** When to bypass late receivers. Infinity unless the consistency level needs their answers. */
  hedgeMs = Number.POSITIVE_INFINITY
  /** The deadline for the replicas in other datacenters. */
  untilMs = 0
}

export class WriteOperation extends Operation {
  readonly verb = Verb.write
  readonly core = new WriteCore()
  /** Created on the first write that has a replica in another datacenter. */
  route: RemoteRoute | undefined = undefined
  /** The buffer that contains the cell, usually the one in which it arrived. */
  cell!: Buffer
  cellAt: Offset = 0
  /** The memory page that holds the cell, if the coordinator has allocated the cell itself. */
  page: MemoryPage | undefined
  restamps = 0
  /** The write's earlier stamps, except for void ones: see `WriteCore`. */
  earlierStamps: string[] = []
  /** A replica may have applied the write before the replicas changed. */
  isSpread = false
  /** The write is waiting for its stamp, and has not been sent with it. */
  isWaiting = false
  /** The requester has been answered, but some replicas have not answered yet. */
  acknowledged = false
  /** The deadline for replicas. It is after `deadlineMs` if the requester has `onOverdue`. */
  lastMs = 0
  /** The requester has been told that the deadline has passed. */
  isOverdue = false

  get stampAt(): number {
    return this.cellAt + CELL_STAMP_AT
  }

  copyKey(): Buffer {
    return Buffer.from(cellKey(this.cell, this.cellAt))
  }

  /** Releases the cell's memory, which the pooled instance would otherwise keep alive. */
  clear(): void {
    this.page?.release()
    this.page = undefined
    this.cell = NO_BYTES
  }
}

export class ReadOperation extends Operation {
  readonly verb = Verb.read
  readonly core = new ReadCore()
  /** The key is `key[0..keyBytes)`. */
  key = Buffer.allocUnsafe(USUAL_KEY_BYTES)
  keyBytes = 0
  /** How often the read has begun again, because a newer write had overtaken its repair. */
  restarts = 0
  /** See `HintedWrites`. */
  hasAwaitedHints = false
  /** See `Requester.onNewestStamp`. */
  isStampOnly = false
  /** For `ReadOrder`: the sequence and the voters with which the read is in order. */
  orderedSequence = -1
  orderedVoters = 0
  /** For `ReadOrder`: how many cells the partition had got here when the read began. */
  arrivals = 0

  copyKey(): Buffer {
    return Buffer.from(this.key.subarray(0, this.keyBytes))
  }

  keepKey(source: Buffer, from: number, to: number): void {
    this.keyBytes = to - from
    // A large buffer is not kept for the next read.
    const isUsual = this.keyBytes <= USUAL_KEY_BYTES
    if (this.key.length !== USUAL_KEY_BYTES || !isUsual) {
      this.key = Buffer.allocUnsafe(isUsual ? USUAL_KEY_BYTES : this.keyBytes)
    }
    copyBytes(source, from, to, this.key, 0)
  }
}

const NO_BYTES = Buffer.alloc(0)
const NO_CELLS: readonly never[] = Object.freeze([])
const NO_SLICE: Slice = Object.freeze({ partition: 0, keys: NO_CELLS, ranges: NO_CELLS })

/**
 * An operation on several cells of one partition: a slice reads them, a mutation writes them. It is
 * part of a client's request that is counted elsewhere, and it resolves a promise instead of
 * answering a `Requester`.
 */
export abstract class PartitionOperation<Result> extends Operation {
  override requester: Requester = BACKGROUND
  resolve: (result: Result) => void = ignore
  reject: (error: Error) => void = ignore

  copyKey(): Buffer {
    return NO_BYTES
  }

  /** Drops all references to the request, which the pooled instance would keep alive. */
  clear(): void {
    this.resolve = ignore
    this.reject = ignore
  }
}

function ignore(): void {}

export class SliceOperation extends PartitionOperation<SliceAnswer> {
  readonly verb = Verb.read
  slice: Slice = NO_SLICE
  core!: SliceCore
  /** Whether the slice has begun again without the voters that lack the newest cell. */
  hasExcludedOlder = false
  /** For each replica, the step of `StatementRepairs` that waits for its answer. */
  waiters: Map<number, (outcome: ReplicaOutcome) => void> | undefined

  endWaits(): void {
    if (this.waiters === undefined) return
    for (const resolve of this.waiters.values()) resolve(ReplicaOutcome.lost)
    this.waiters = undefined
  }

  override clear(): void {
    super.clear()
    this.endWaits()
    this.slice = NO_SLICE
    this.hasExcludedOlder = false
    this.core = undefined as never
  }
}

export class MutationOperation extends PartitionOperation<void> {
  readonly verb = Verb.write
  readonly core = new WriteCore()
  /** See `WriteOperation`. */
  route: RemoteRoute | undefined = undefined
  cells: readonly Buffer[] = NO_CELLS
  placed: readonly PlacedCell[] = NO_CELLS
  /** See `PartitionAccess.mutate`. */
  isBatch = false
  /** See `WriteOperation`. */
  isSpread = false
  acknowledged = false

  override clear(): void {
    super.clear()
    this.cells = NO_CELLS
    this.placed = NO_CELLS
  }
}
