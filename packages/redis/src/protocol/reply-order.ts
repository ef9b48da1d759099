import { invariant } from '@cassiopeia/protocol'

/** How many requests of one connection may be in progress. More of them wait in the socket. */
export const IN_FLIGHT_MAX = 256

const MASK = IN_FLIGHT_MAX - 1

/** Used in place of a key's hash: the request runs alone, after all earlier ones have ended. */
export const EVERY_KEY = -1

/**
 * Used in place of a key's hash, for a transaction. Transactions do not overlap with other
 * requests, but may overlap with each other, because their executor keeps them in order.
 */
export const IN_ORDER = -2

/** How a request is ordered among requests for other keys. The values are bit flags. */
export const Ordering = Object.freeze({
  byKey: 0,
  /** The request begins when all earlier ones have ended. */
  afterEarlier: 1,
  /** Later requests begin when this one has ended. */
  beforeLater: 2,
  full: 3,
})
export type Ordering = (typeof Ordering)[keyof typeof Ordering]

/**
 * The unanswered requests of one connection, in order. Their answers may become ready in any order,
 * and are sent in request order. Two requests for the same key are never in progress together,
 * unless they are batched in one chain (`change-chains.ts`). So a pipelining client reads its own
 * writes. Pure.
 */
export class ReplyOrder {
  /** The number of the oldest unanswered request. The next request gets the number `tail`. */
  head = 0
  tail = 0
  /** The size of all requests in progress, and of answers that wait for an earlier one. */
  bytes = 0
  /**
   * The request that has slot 0. It changes only while no request is in progress. A client without
   * pipelines thus always uses the same slot, which stays in the processor's cache.
   */
  private origin = 0
  private readonly hashes = new Float64Array(IN_FLIGHT_MAX)
  private readonly sizes = new Float64Array(IN_FLIGHT_MAX)
  private readonly answers: (Buffer | undefined)[] = new Array(IN_FLIGHT_MAX).fill(undefined)
  /**
   * The number of the newest single-key request with `Ordering.beforeLater`. An earlier one that is
   * still in progress belongs to the same chain, and so ends first.
   */
  private barrier = -1

  /** @param isFullyOrdered Whether all requests have `Ordering.full`, whatever they ask for. */
  constructor(private readonly isFullyOrdered = false) {}

  /** Returns an index below `IN_FLIGHT_MAX` that belongs to this request until it is removed. */
  slotOf(number: number): number {
    return (number - this.origin) & MASK
  }

  /**
   * Whether a request may begin now.
   * @param hash The hash of its key, or EVERY_KEY or IN_ORDER.
   */
  admits(hash: number, ordering: Ordering = Ordering.byKey): boolean {
    const { head, tail, hashes, answers } = this
    if (head === tail) return true
    if (tail - head >= IN_FLIGHT_MAX || hash === EVERY_KEY) return false
    if (hash !== IN_ORDER && (this.waitsForAll(ordering) || this.hasBarrier)) return false
    for (let i = head; i < tail; i += 1) {
      const other = hashes[this.slotOf(i)]!
      // EVERY_KEY and IN_ORDER are negative, hashes are not.
      const mustWait = hash === IN_ORDER ? other !== hash : other === hash || other < 0
      if (mustWait && answers[this.slotOf(i)] === undefined) return false
    }
    return true
  }

  /** Like `admits`, for a request that would join the chain of its key, and so follow it. */
  admitsToChain(hash: number, ordering: Ordering): boolean {
    const { head, tail, hashes, answers } = this
    if (tail - head >= IN_FLIGHT_MAX) return false
    if (!this.waitsForAll(ordering)) {
      return !this.hasBarrier || hashes[this.slotOf(this.barrier)] === hash
    }
    for (let i = head; i < tail; i += 1) {
      if (hashes[this.slotOf(i)] !== hash && answers[this.slotOf(i)] === undefined) return false
    }
    return true
  }

  private waitsForAll(ordering: Ordering): boolean {
    return this.isFullyOrdered || (ordering & Ordering.afterEarlier) !== 0
  }

  private get hasBarrier(): boolean {
    return this.barrier >= this.head && this.answers[this.slotOf(this.barrier)] === undefined
  }

  /** Returns the number of the newest single-key request still in the queue, or else -1. */
  lastWithKey(): number {
    for (let i = this.tail - 1; i >= this.head; i -= 1) {
      if (this.hashes[this.slotOf(i)]! >= 0) return i
    }
    return -1
  }

  /** Adds a request that `admits` has allowed. Returns its number. */
  begin(hash: number, bytes: number, ordering: Ordering = Ordering.byKey): number {
    const number = this.tail
    if ((ordering & Ordering.beforeLater) !== 0 && hash >= 0) this.barrier = number
    if (this.head === number) this.origin = number
    this.tail = number + 1
    this.hashes[this.slotOf(number)] = hash
    this.sizes[this.slotOf(number)] = bytes
    this.bytes += bytes
    return number
  }

  /**
   * Removes the oldest request, which has been answered.
   * @returns whether the answer of the next one is already here.
   */
  pass(): boolean {
    invariant(this.head < this.tail, 'only a request that has begun is answered')
    const at = this.slotOf(this.head)
    this.bytes -= this.sizes[at]!
    this.head += 1
    return this.answers[this.slotOf(this.head)] !== undefined
  }

  /** Stores the answer to a request until all earlier requests are answered. */
  park(number: number, answer: Buffer): void {
    const at = this.slotOf(number)
    invariant(number > this.head && number < this.tail, 'a parked answer waits for an earlier one')
    invariant(this.answers[at] === undefined, 'a request is answered once')
    this.answers[at] = answer
    this.bytes += answer.length - this.sizes[at]!
    this.sizes[at] = answer.length
  }

  /** Removes and returns the parked answer of the oldest request. */
  takeParked(): Buffer {
    const at = this.slotOf(this.head)
    const answer = this.answers[at]
    invariant(answer !== undefined, 'an answer is taken only after it was parked')
    this.answers[at] = undefined
    return answer
  }
}
