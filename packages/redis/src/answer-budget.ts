import { type OutputBudget, type OutputHolder, OutputShare } from '@cassiopeia/kv'
import { invariant } from '@cassiopeia/protocol'
import type { ReplyOrder } from './protocol/reply-order'

export interface AnswerBudgetOwner extends Omit<OutputHolder, 'trim'> {
  /** How many bytes of answers were written and are waiting for the client. */
  readonly outputBytes: number
  /** `outputBytes` without the pub/sub messages, which are shared and counted elsewhere. */
  unsharedBytes(): number
}

/** A value that was found and must be read again, because there was no memory to keep it. */
interface PostponedRead {
  /** The key of a plain GET, or else a function that runs the command again. */
  readonly what: Buffer | (() => void)
  readonly bytes: number
}

/** The memory taken by the values collected so far for answers that are not complete yet. */
interface Gathering {
  /** The values belong to requests numbered below this. Requests are numbered in order. */
  readonly until: number
  bytes: number
}

/**
 * One connection's share of the memory that a node has for unread answers. If a value does not fit,
 * it is dropped, and read again when its answer is the next to send.
 */
export class AnswerBudget implements OutputHolder {
  /** Whether the client must read everything that is waiting before it gets more. */
  mustDrain = false
  private readonly share: OutputShare
  private readonly postponed = new Map<number, PostponedRead>()
  private readonly gatherings: Gathering[] = []
  private gatheredBytes = 0

  constructor(
    private readonly budget: OutputBudget,
    pauseBytes: number,
    private readonly owner: AnswerBudgetOwner,
    private readonly order: ReplyOrder,
  ) {
    this.share = new OutputShare(budget, this, pauseBytes)
  }

  get connection(): OutputHolder['connection'] {
    return this.owner.connection
  }

  /** Whether dropped values must be read again. No new request begins until they are. */
  get isBehind(): boolean {
    return this.postponed.size > 0
  }

  /** Whether the node's budget for answers is exceeded. See `OutputShare.isOverdrawn`. */
  get isOverdrawn(): boolean {
    return this.share.isOverdrawn
  }

  /** Whether there is enough memory to keep a value as the answer to request `number`. */
  admits(number: number, bytes: number): boolean {
    const { order, share } = this
    const { outputBytes } = this.owner
    const needed = outputBytes + order.bytes + this.gatheredBytes + bytes
    return number === order.head ? share.admits(needed, outputBytes) : share.admitsEarly(needed)
  }

  /** Remembers what must be read again to answer request `number`. */
  postpone(number: number, what: PostponedRead['what'], bytes: number): void {
    invariant(!this.postponed.has(number), 'a request has one postponed read')
    this.postponed.set(number, { what, bytes })
  }

  /**
   * Returns what to read again for the oldest request.
   * @returns undefined if there is none, or not enough memory.
   */
  takePostponed(): PostponedRead['what'] | undefined {
    const { head } = this.order
    const read = this.postponed.get(head)
    if (read === undefined || this.mustDrain || !this.admits(head, read.bytes)) return undefined
    this.postponed.delete(head)
    return read.what
  }

  /**
   * Counts a part of an answer that is not complete yet.
   * @returns false if there is not enough memory.
   */
  gather(bytes: number): boolean {
    const { order, gatherings, owner } = this
    const needed = owner.outputBytes + order.bytes + this.gatheredBytes + bytes
    if (!this.share.admitsPart(needed)) return false
    this.gatheredBytes += bytes
    const last = gatherings.at(-1)
    if (last?.until === order.tail) last.bytes += bytes
    else gatherings.push({ until: order.tail, bytes })
    return true
  }

  /** Takes back parts that `gather` has counted, because their values were dropped. */
  discard(bytes: number): void {
    let left = bytes
    for (const gathering of this.gatherings.toReversed()) {
      const part = Math.min(left, gathering.bytes)
      gathering.bytes -= part
      this.gatheredBytes -= part
      left -= part
    }
    this.trim()
  }

  /** Whether only the answers of other connections keep `gather` from counting this many bytes. */
  isCrowdedOut(bytes: number): boolean {
    const { budget } = this
    const needed = this.owner.outputBytes + this.order.bytes + this.gatheredBytes + bytes
    const more = needed - this.share.lease
    return more > 0 && needed <= budget.bytesMax / 2 && budget.bytes + more > budget.bytesMax / 2
  }

  /**
   * Counts an answer that was written without a call of `admits`. Counting cannot wait for the next
   * flush: by then the memory that the command had reserved (`ValueBudget`) may have gone to
   * another command.
   */
  count(): void {
    const needed = this.owner.outputBytes + this.order.bytes + this.gatheredBytes
    if (needed > this.share.lease) this.share.trim(needed)
  }

  /** Gives the memory that this connection no longer needs back to the node. */
  trim(): void {
    const { order, gatherings, owner } = this
    while (gatherings.length > 0 && gatherings[0]!.until <= order.head) {
      this.gatheredBytes -= gatherings.shift()!.bytes
    }
    const isAllCounted = gatherings.length > 0 ? this.gatheredBytes >= 0 : this.gatheredBytes === 0
    invariant(isAllCounted, 'the gathered bytes are those of unfinished answers')
    this.share.trim(owner.unsharedBytes() + order.bytes + this.gatheredBytes)
  }

  goOn(): void {
    this.owner.goOn()
  }

  onStalled(): void {
    this.owner.onStalled()
  }

  close(): void {
    this.share.close()
  }
}
