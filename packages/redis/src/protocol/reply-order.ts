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

/** Used in place of a key's hash, for GETs that may overlap: see `ordered-reads.ts`. */
export const READS = -3

/** Used in place of a key's hash, for SETs that may overlap: see `WriteCoordinator.keepsOrder`. */
export const LOGGED = -4

/** Used in place of a key's hash, for the requests of a batch on any keys. It runs alone. */
export const BATCHED = -5

/**
 * The unanswered requests of one connection, in order. Their answers may become ready in any order,
 * and are sent in request order. A request has the hash of its key, or one of the negative values
 * above. Requests with the same key overlap only within a batch (`pipeline-batches.ts`). Those with
 * a negative value overlap with no other kind. Pure.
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
  /** The hash of the request that has begun last. */
  newestHash = EVERY_KEY

  get isFull(): boolean {
    return this.tail - this.head >= IN_FLIGHT_MAX
  }

  /** Returns an index below `IN_FLIGHT_MAX` that belongs to this request until it is removed. */
  slotOf(number: number): number {
    return (number - this.origin) & MASK
  }

  /** Whether a request with this hash may begin now, outside an open batch. */
  admits(hash: number): boolean {
    const { head, tail, hashes, answers } = this
    if (head === tail) return true
    if (this.isFull || hash === EVERY_KEY || hash === BATCHED) return false
    if (hash < 0 && hash === this.newestHash) return true
    for (let i = head; i < tail; i += 1) {
      const other = hashes[this.slotOf(i)]!
      const mustWait = hash < 0 ? other !== hash : other === hash || other < 0
      if (mustWait && answers[this.slotOf(i)] === undefined) return false
    }
    return true
  }

  /** Makes all later requests wait for the newest one. */
  isolateNewest(): void {
    this.newestHash = EVERY_KEY
    this.hashes[this.slotOf(this.tail - 1)] = EVERY_KEY
  }

  /** Adds a request that may begin. Returns its number. */
  begin(hash: number, bytes: number): number {
    const number = this.tail
    this.newestHash = hash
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
