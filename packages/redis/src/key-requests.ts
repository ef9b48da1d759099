import {
  type BudgetWaiter,
  type ClientKeyspace,
  OVERHEAD_BYTES,
  type Requester,
} from '@cassiopeia/kv'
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
import { gravestOf, partlyDone } from './key-batch'
import type { Request } from './protocol/plain-request'
import { EVERY_KEY, IN_FLIGHT_MAX, type ReplyOrder } from './protocol/reply-order'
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

/** A larger MSET takes the general path, where its cells wait for the write budget one by one. */
const MANY_BYTES_MAX = 256 * 1024

interface PlainRequester extends Requester, BudgetWaiter {
  onWritten(number: number): void
}

/**
 * The fast path for nearly all requests: GET, MSET, and SET with no option but a time to live. They
 * go from the request's bytes to the coordinator and back without allocating an object per key. The
 * caller must have checked each key with `passesGuards`. Each connection has one instance.
 */
export class KeyRequests {
  /** How many bytes each SET in progress has taken from the node's budget for writes. */
  private readonly budgetedBytes = new Uint32Array(IN_FLIGHT_MAX)
  private writesInProgress = 0

  constructor(
    private readonly requester: PlainRequester,
    private readonly order: ReplyOrder,
    private readonly gateway: RespGateway,
  ) {}

  get(level: ConsistencyCode, source: Buffer, from: number, to: number): BeginResult {
    if (sizeFault(to - from) !== undefined) return BeginResult.no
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
  set(level: ConsistencyCode, request: Request, valueIndex: number, ttlMs: number): BeginResult {
    const size = this.cellSize(request, 1, valueIndex)
    if (size === 0) return BeginResult.no
    const hash = keyHash(request.source, request.starts[1]!, request.ends[1]!)
    if (!this.order.admits(hash)) return BeginResult.later
    if (!this.takeBudget(size)) return BeginResult.later
    const number = this.beginWrite(hash, size)
    this.put(this.requester, number, level, request, 1, valueIndex, size, hash, ttlMs)
    return BeginResult.yes
  }

  /** Executes an MSET that has at most `plainKeysMax` keys, all different. */
  setMany(level: ConsistencyCode, request: Request): BeginResult {
    const { source, starts, ends, count } = request
    const keys = (count - 1) / 2
    if (!Number.isInteger(keys) || keys > this.gateway.plainKeysMax) return BeginResult.no
    if (!this.order.admits(EVERY_KEY)) return BeginResult.later
    const hashes: number[] = []
    let bytes = 0
    for (let i = 1; i < count; i += 2) {
      const size = this.cellSize(request, i, i + 1)
      const hash = keyHash(source, starts[i]!, ends[i]!)
      // Two writes of one key would race.
      if (size === 0 || hashes.includes(hash)) return BeginResult.no
      hashes.push(hash)
      bytes += size + OVERHEAD_BYTES
    }
    if (bytes > MANY_BYTES_MAX) return BeginResult.no
    if (!this.takeBudget(bytes)) return BeginResult.later
    const number = this.beginWrite(EVERY_KEY, bytes)
    const writes = new ManyWrites(this.requester, keys)
    for (let i = 1; i < count; i += 2) {
      const size = this.cellSize(request, i, i + 1)
      this.put(writes, number, level, request, i, i + 1, size, hashes[i >> 1]!, 0)
    }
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
   */
  end(number: number): void {
    const at = this.order.slotOf(number)
    const bytes = this.budgetedBytes[at]!
    if (bytes === 0) return
    this.budgetedBytes[at] = 0
    this.writesInProgress -= 1
    this.gateway.node.keyService.budget.give(bytes)
  }

  /** Returns the size of the cell for a key and a value; 0 if the general path must refuse them. */
  private cellSize({ starts, ends }: Request, keyIndex: number, valueIndex: number): number {
    const keyBytes = ends[keyIndex]! - starts[keyIndex]!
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
    requester: Requester,
    number: number,
    level: ConsistencyCode,
    { source, starts, ends }: Request,
    keyIndex: number,
    valueIndex: number,
    size: number,
    hash: number,
    ttlMs: number,
  ): void {
    const { node, deadlineMs } = this.gateway
    const { writes } = node.coordinator
    const from = starts[keyIndex]!
    const to = ends[keyIndex]!
    const valueFrom = starts[valueIndex]!
    const partition = partitionOfKeyAt(source, from, to, hash, node.formedView!.table.partitionBits)
    const at = writes.reserve(size)
    const cell = writes.reservedBuffer
    writeCellParts(cell, at, source, from, to, valueFrom, ends[valueIndex]!, ValueKind.untyped)
    const lifeMs = ttlMs > 0 ? ttlMs : node.keyspaceRules.ttlOf(source, from, to)
    if (lifeMs > 0) expireCell(cell, at, Math.floor(node.wallMs()) + lifeMs)
    writes.put(requester, number, level, deadlineMs, cell, at, partition, hash)
  }
}

/** Answers an MSET when all its writes have ended. */
class ManyWrites implements Requester {
  private written = 0
  private readonly errors: Error[] = []

  constructor(
    private readonly owner: PlainRequester,
    private readonly count: number,
  ) {}

  get hasGivenUp(): boolean | undefined {
    return this.owner.hasGivenUp
  }

  onWritten(number: number): void {
    this.written += 1
    this.answerIfLast(number)
  }

  onFailed(number: number, error: Error): void {
    this.errors.push(error)
    this.answerIfLast(number)
  }

  onFound(): void {}

  onNotFound(): void {}

  private answerIfLast(number: number): void {
    const { owner, written, errors, count } = this
    if (written + errors.length < count) return
    if (errors.length === 0) owner.onWritten(number)
    else owner.onFailed(number, partlyDone(gravestOf(errors), written, count, 'set'))
  }
}
