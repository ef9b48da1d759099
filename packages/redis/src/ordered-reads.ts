/**
 * Runs consecutive GETs of a connection at the same time, but so that they take effect in order.
 *
 * All keys are read in a *round*, and answered from the first on. A read may be answered if one of
 * these holds for the reads that this round has answered before it:
 *
 * - They and this read are *in order* (`read-order.ts`). That is usual if every node has every key.
 * - Each has found the same version as in an earlier round. They then all count as read at the start
 *   of this round, and this read has begun after that. This also holds if there are none.
 *
 * The first read that may not be answered ends the round, and the next round begins with it. So each
 * round answers at least one read, and two rounds are enough unless keys change meanwhile.
 *
 * A value that arrives at its turn goes straight from the store to the answer, without a copy.
 */
import type { Requester } from '@cassiopeia/kv'
import { partitionOfKeyAt } from '@cassiopeia/placement'
import { cellSize, copyOf, keyHash, NO_STAMP, STAMP_BYTES } from '@cassiopeia/protocol'
import { replyErrorOf } from './protocol/reply-errors'
import type { RespSession } from './resp-session'

interface Read {
  /** The request's number in the `ReplyOrder`. */
  readonly number: number
  /** Undefined for a read that had its turn when it began. It is never repeated. */
  readonly key: Buffer | undefined
  /** How often the key has been read. */
  count: number
  /** The stamp that the read has found last, and the one before. Undefined if unknown. */
  version: string | undefined
  earlierVersion: string | undefined
  isInOrder: boolean
  /** Kept until the read's turn: the cell, null without a value, or the error. */
  result: Buffer | null | Error | undefined
}

export class OrderedReads implements Requester {
  partner = -1
  /** The reads without an answer. Their numbers are consecutive. */
  private readonly reads: Read[] = []
  private pendingCount = 0
  /** The two conditions above, for the reads that this round has answered. */
  private areInOrder = true
  private areUnchanged = true
  /** The most reads that a round repeats. It falls if a busy key makes most repeats useless. */
  private repeatsMax = Number.POSITIVE_INFINITY
  private answeredCount = 0

  constructor(private readonly session: RespSession) {}

  /** Whether `resume` must be called when answers have been sent. */
  get isWaiting(): boolean {
    return this.pendingCount === 0 && this.reads.length > 0
  }

  /**
   * Begins a GET, which the session's writer answers. All earlier requests must be answered, or be
   * GETs of this class. The key is copied if it is needed later.
   */
  get(number: number, source: Buffer, from: number, to: number): void {
    const { reads } = this
    if (reads.length === 0 && number === this.session.writer.order.head) {
      this.beginRound()
      this.repeatsMax = Number.POSITIVE_INFINITY
      this.ask(number, source, from, to)
      // A read that was answered on the spot has needed no object.
      if (this.pendingCount > 0) reads.push(newRead(number, undefined))
      return
    }
    const read = newRead(number, copyOf(source, from, to))
    reads.push(read)
    if (this.pendingCount > 0 && this.mayAnswerMore) this.begin(read)
    else if (this.isWaiting) this.session.goOn()
  }

  /** Begins the next round, if its first read has its turn. */
  resume(): void {
    const { writer } = this.session
    if (!this.isWaiting || writer.isFull || this.reads[0]!.number !== writer.order.head) return
    for (const read of this.reads) this.drop(read)
    this.repeatsMax *= 2
    const round = this.reads.filter(({ count }, i) => i < this.repeatsMax || count === 0)
    this.beginRound()
    for (const read of round) if (this.mayAnswerMore) this.begin(read)
  }

  onVoted(number: number, stamps: Buffer | undefined, at: number, isInOrder: boolean): void {
    const read = this.find(number)
    if (read === undefined) return
    read.version = stamps?.toString('latin1', at, at + STAMP_BYTES) ?? NO_STAMP
    read.isInOrder = isInOrder
  }

  onFound(number: number, cell: Buffer, at: number): void {
    this.onResult(number, cell, at)
  }

  onNotFound(number: number): void {
    this.onResult(number, null, 0)
  }

  onFailed(number: number, error: Error): void {
    this.onResult(number, error, 0)
  }

  onWritten(): void {}

  private get mayAnswerMore(): boolean {
    return this.areInOrder || this.areUnchanged
  }

  private begin(read: Read): void {
    const { number, key } = read
    read.count += 1
    read.earlierVersion = read.version
    read.version = undefined
    read.isInOrder = false
    try {
      this.session.keyspace.check()
    } catch (error) {
      this.pendingCount += 1
      this.onFailed(number, error as Error)
      return
    }
    this.ask(number, key!, 0, key!.length)
  }

  private beginRound(): void {
    this.partner = -1
    this.answeredCount = 0
    this.areInOrder = true
    this.areUnchanged = true
  }

  private ask(number: number, source: Buffer, from: number, to: number): void {
    const { gateway, level } = this.session
    const { node, deadlineMs } = gateway
    const hash = keyHash(source, from, to)
    const partition = partitionOfKeyAt(source, from, to, hash, node.formedView!.table.partitionBits)
    this.pendingCount += 1
    node.coordinator.reads.get(this, number, level, deadlineMs, source, from, to, partition, hash)
  }

  private find(number: number): Read | undefined {
    const { reads } = this
    return reads.length === 0 ? undefined : reads[number - reads[0]!.number]
  }

  private onResult(number: number, result: Buffer | null | Error, at: number): void {
    const { reads, session } = this
    const read = this.find(number)
    this.pendingCount -= 1
    if (read === undefined) {
      this.write(number, result, at)
      return
    }
    if (read !== reads[0] || !this.answerFirst(result, at)) this.keep(read, result, at)
    else while (reads[0]?.result !== undefined && this.answerFirst(reads[0].result, 0));
    if (this.isWaiting) session.goOn()
  }

  /** Keeps a result that may be answered in this round, if there is memory for it. */
  private keep(read: Read, result: Buffer | null | Error, at: number): void {
    const mayFollowUnchanged = this.areUnchanged && read.earlierVersion !== undefined
    if (!Buffer.isBuffer(result)) read.result = result
    else if (mayFollowUnchanged || (this.areInOrder && read.isInOrder)) {
      const size = cellSize(result, at)
      if (this.session.writer.answers.gather(size)) read.result = copyOf(result, at, at + size)
    }
  }

  /** Forgets a result of an earlier round. */
  private drop(read: Read): void {
    if (Buffer.isBuffer(read.result)) this.session.writer.answers.discard(read.result.length)
    read.result = undefined
  }

  /** @returns false if the first read must be repeated. */
  private answerFirst(result: Buffer | null | Error, at: number): boolean {
    const read = this.reads[0]!
    const { number, version, earlierVersion, isInOrder } = read
    // A read that has failed has no place in the order.
    if (!(result instanceof Error)) {
      if (!this.areUnchanged && !(this.areInOrder && isInOrder)) {
        this.areInOrder = false
        return false
      }
      this.areInOrder &&= isInOrder
      const isSame = version !== undefined && version === earlierVersion
      if (this.areUnchanged && !isSame && read.count > 1) this.repeatsMax = this.answeredCount + 1
      this.areUnchanged &&= isSame
    }
    this.reads.shift()
    this.answeredCount += 1
    this.write(number, result, at)
    return true
  }

  private write(number: number, result: Buffer | null | Error, at: number): void {
    const { writer } = this.session
    if (result === null) writer.answerNull(number)
    else if (result instanceof Error) writer.answer(number, replyErrorOf(result))
    else {
      writer.answerValue(number, result, at)
      if (!writer.answers.isBehind) return
      // The writer had no memory, and will read the key again. Later reads must follow that one.
      this.areInOrder = false
      this.areUnchanged = false
      this.repeatsMax = 1
    }
  }
}

function newRead(number: number, key: Buffer | undefined): Read {
  return {
    number,
    key,
    count: 0,
    version: undefined,
    earlierVersion: undefined,
    isInOrder: false,
    result: undefined,
  }
}
