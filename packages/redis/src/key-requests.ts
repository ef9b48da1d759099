import type { BudgetWaiter, ClientKeyspace, Requester } from '@cassiopeia/kv'
import { partitionOfKeyAt } from '@cassiopeia/placement'
import {
  type CassioError,
  CELL_HEADER_BYTES,
  type ConsistencyCode,
  expireCell,
  invariant,
  keyHash,
  sizeFault,
  ValueKind,
  writeCellParts,
} from '@cassiopeia/protocol'
import type { AnswerBudget } from './answer-budget'
import type { ClientState } from './client-state'
import type { OrderedReads } from './ordered-reads'
import type { Request } from './protocol/plain-request'
import { EVERY_KEY, IN_FLIGHT_MAX, LOGGED, READS, type ReplyOrder } from './protocol/reply-order'
import type { RespGateway } from './resp-gateway'

/** Says whether a request has begun. */
export const BeginResult = Object.freeze({
  yes: 0,
  /** The request must wait for other requests. The caller tries again later. */
  later: 1,
  /** The request needs the general path, through the command table. */
  no: 2,
})
export type BeginResult = (typeof BeginResult)[keyof typeof BeginResult]

type Choices = Pick<ClientState, 'level' | 'keepsOrder'>

/**
 * The fast path for nearly all requests: GET, and SET with no option but a time to live. They
 * go from the request's bytes to the coordinator and back without allocating an object per key. The
 * caller must have checked each key with `passesGuards`. Each connection has one instance.
 */
export class KeyRequests {
  /** How many bytes each SET in progress has taken from the node's budget for writes. */
  private readonly budgetedBytes = new Uint32Array(IN_FLIGHT_MAX)
  private writesInProgress = 0

  constructor(
    private readonly requester: Requester & BudgetWaiter,
    private readonly order: ReplyOrder,
    private readonly reads: OrderedReads,
    private readonly gateway: RespGateway,
  ) {}

  get({ level, keepsOrder }: Choices, source: Buffer, from: number, to: number): BeginResult {
    if (sizeFault(to - from) !== undefined) return BeginResult.no
    if (keepsOrder) {
      if (!this.order.admits(READS)) return BeginResult.later
      this.reads.get(this.order.begin(READS, to - from), source, from, to)
      return BeginResult.yes
    }
    const hash = keyHash(source, from, to)
    if (!this.order.admits(hash)) return BeginResult.later
    const { node, deadlineMs } = this.gateway
    const partition = partitionOfKeyAt(source, from, to, hash, node.formedView!.table.partitionBits)
    const number = this.order.begin(hash, to - from)
    const { reads } = node.coordinator
    reads.get(this.requester, number, level, deadlineMs, source, from, to, partition, hash)
    return BeginResult.yes
  }

  /**
   * Executes a SET, whose key is the request's second word.
   * @param valueIndex The index of the word that holds the value.
   * @param ttlMs 0 if the request gives no time to live.
   */
  set(choices: Choices, request: Request, valueIndex: number, ttlMs: number): BeginResult {
    const size = this.cellSize(request, valueIndex)
    if (size === 0) return BeginResult.no
    const { level, keepsOrder } = choices
    const { source, starts, ends } = request
    const { coordinator, counters } = this.gateway.node
    const hash = keyHash(source, starts[1]!, ends[1]!)
    let kind = hash
    if (keepsOrder) kind = coordinator.writes.keepsOrder(size) ? LOGGED : EVERY_KEY
    if (!this.order.admits(kind) || !this.takeBudget(size)) return BeginResult.later
    const number = this.beginWrite(kind, size)
    const { cellsTaken } = counters
    this.put(number, level, request, valueIndex, size, hash, ttlMs)
    // The write waits for something, such as a stamp or a Paxos round, so it is not in the log yet.
    if (kind === LOGGED && counters.cellsTaken === cellsTaken) this.order.isolateNewest()
    return BeginResult.yes
  }

  /**
   * Repeats the reads that were postponed because there was no memory for their answers. They run in
   * request order, as long as the budget `answers` has memory.
   * @param keyspace The connection's keyspace. It may have been dropped while the reads waited.
   */
  readPostponed(level: ConsistencyCode, answers: AnswerBudget, keyspace: ClientKeyspace): void {
    const { node, deadlineMs } = this.gateway
    const { reads } = node.coordinator
    for (;;) {
      const { head } = this.order
      const key = answers.takePostponed()
      if (key === undefined) return
      try {
        keyspace.check()
      } catch (error) {
        this.requester.onFailed(head, error as CassioError)
        continue
      }
      if (typeof key === 'function') {
        key()
        continue
      }
      const hash = keyHash(key, 0, key.length)
      const partition = partitionOfKeyAt(
        key,
        0,
        key.length,
        hash,
        node.formedView!.table.partitionBits,
      )
      reads.get(this.requester, head, level, deadlineMs, key, 0, key.length, partition, hash)
    }
  }

  /**
   * Call this when a request has ended, before it is answered and loses its slot. If it was a SET,
   * its bytes return to the budget for writes.
   * @returns whether it was a SET.
   */
  end(number: number): boolean {
    const at = this.order.slotOf(number)
    const bytes = this.budgetedBytes[at]!
    if (bytes === 0) return false
    this.budgetedBytes[at] = 0
    this.writesInProgress -= 1
    this.gateway.node.keyService.budget.give(bytes)
    return true
  }

  /** Returns the size of the cell for a key and a value; 0 if the general path must refuse them. */
  private cellSize({ starts, ends }: Request, valueIndex: number): number {
    const keyBytes = ends[1]! - starts[1]!
    const valueBytes = ends[valueIndex]! - starts[valueIndex]!
    const { valueBytesMax } = this.gateway.node.settings
    const fits = sizeFault(keyBytes) === undefined && valueBytes <= valueBytesMax
    return fits ? CELL_HEADER_BYTES + keyBytes + valueBytes : 0
  }

  private takeBudget(bytes: number): boolean {
    return this.gateway.keyService.budget.take(bytes, this.requester, this.writesInProgress > 0)
  }

  /** Registers a write that has taken `bytes` from the budget. Returns its request number. */
  private beginWrite(hash: number, bytes: number): number {
    const number = this.order.begin(hash, bytes)
    const slot = this.order.slotOf(number)
    invariant(
      this.budgetedBytes[slot] === 0,
      'each SET gives its bytes back before its slot is used',
    )
    this.budgetedBytes[slot] = bytes
    this.writesInProgress += 1
    return number
  }

  private put(
    number: number,
    level: ConsistencyCode,
    { source, starts, ends }: Request,
    valueIndex: number,
    size: number,
    hash: number,
    ttlMs: number,
  ): void {
    const { node, deadlineMs } = this.gateway
    const { writes } = node.coordinator
    const from = starts[1]!
    const to = ends[1]!
    const valueFrom = starts[valueIndex]!
    const partition = partitionOfKeyAt(source, from, to, hash, node.formedView!.table.partitionBits)
    const at = writes.reserve(size)
    const cell = writes.reservedBuffer
    writeCellParts(cell, at, source, from, to, valueFrom, ends[valueIndex]!, ValueKind.untyped)
    const lifeMs = ttlMs > 0 ? ttlMs : node.keyspaceRules.ttlOf(source, from, to)
    if (lifeMs > 0) expireCell(cell, at, Math.floor(node.wallMs()) + lifeMs)
    writes.put(this.requester, number, level, deadlineMs, cell, at, partition, hash)
  }
}
