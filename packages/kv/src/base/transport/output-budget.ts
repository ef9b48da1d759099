import { type Connection, drainHighWaterBytes, type Timer, type Timers } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'

/** A connection with answers that the other side has yet to read. */
export interface OutputHolder {
  readonly connection: Pick<Connection, 'bufferedBytes' | 'sentBytes'>
  /** The buffered bytes, and those that are sent at the end of this turn. */
  readonly outputBytes?: number
  /**
   * Gives back the memory of answers that have been sent. The budget must call this, because no
   * event signals that the last of them has left.
   */
  trim(): void
  /** Called when memory may have become free for the answer that is waiting for some. */
  goOn(): void
  /**
   * The other side reads nothing, while other connections need the memory. The connection must be
   * dropped.
   */
  onStalled(): void
}

/** Each connection may have this much uncounted output waiting. Most answers are small. */
const FREE_BYTES = 8 * 1024
/** A connection's part of the budget grows in steps of this size. */
const STEP_BYTES = 64 * 1024
/**
 * A connection's own limit is the budget divided by the number of connections that hold answers,
 * and then by this factor. The rest is left for further connections.
 */
const CROWD_FACTOR = 16
/** Some answers are counted only after they were made. They may use this multiple of the budget. */
const OVERDRAFT_FACTOR = 2
/** While a connection waits for memory, those that hold some are checked at this interval. */
const CHECK_INTERVAL_MS = 500
/** A connection is dropped if it has read nothing in this many checks in a row. */
const STALLED_CHECKS_MAX = 6

/**
 * Limits a node's memory for answers that its clients have not read yet. Each connection leases the
 * bytes that its answers need, and gives them back as the answers are sent. An answer for which
 * there is no memory is not kept: its value is read again when memory is free.
 */
export class OutputBudget {
  /** The bytes that all connections have leased, not counting the `FREE_BYTES` of each. */
  bytes = 0
  private readonly holders = new Set<OutputShare>()
  private readonly waiting = new Set<OutputShare>()
  private timer: Timer | undefined
  /** Whether memory was returned since the last check. */
  private hasFreed = false
  /** Whether `noteShortage` was called since the last check. */
  private wasShort = false
  /** The connection that may send one answer beyond the limit. */
  private exempt: OutputShare | undefined

  constructor(
    readonly bytesMax: number,
    private readonly timers: Timers,
  ) {}

  /** Whether finished answers alone overdraw the budget. Leases also cover expected answers. */
  get isBacklogged(): boolean {
    const max = OVERDRAFT_FACTOR * this.bytesMax
    if (this.bytes <= max) return false
    let bytes = 0
    for (const { holder } of this.holders)
      bytes += holder.outputBytes ?? holder.connection.bufferedBytes
    return bytes > max
  }

  /** The limit for one connection. A single answer may be larger. */
  ownBytesMax(share: OutputShare): number {
    const crowd = CROWD_FACTOR * Math.max(1, this.holders.size)
    return Math.min(share.pauseBytes, this.bytesMax / crowd)
  }

  /**
   * Leases more memory, if there is some.
   * @param isSendable False if earlier answers must be sent before this one. Answers that must wait
   * get at most half of the memory. If they could take all of it, none would be left for the
   * earlier answers.
   */
  extend(share: OutputShare, neededBytes: number, isSendable: boolean): boolean {
    const more = neededBytes - share.lease
    invariant(more > 0, 'a lease is extended only if it is too small')
    const othersHold = this.bytes > share.lease - FREE_BYTES
    const max = isSendable ? this.bytesMax : this.bytesMax / 2
    const isExempt = isSendable && (!othersHold || share === this.exempt)
    if (this.bytes + more > max && !isExempt) return false
    if (isSendable && share === this.exempt) this.exempt = undefined
    // The lease is rounded up, because many small answers may follow before the next flush.
    const roundedBytes = Math.ceil(neededBytes / STEP_BYTES) * STEP_BYTES
    const hasMore = this.bytes + roundedBytes - share.lease <= max
    this.lease(share, hasMore ? roundedBytes : neededBytes)
    return true
  }

  lease(share: OutputShare, wantedBytes: number): void {
    const next = Math.max(wantedBytes, FREE_BYTES)
    const more = next - share.lease
    if (more === 0 || share.isClosed) return
    if (share.lease === FREE_BYTES) {
      this.holders.add(share)
      share.beginWatch()
    }
    this.bytes += more
    share.lease = next
    invariant(this.bytes >= 0, 'connections return the bytes that they leased')
    if (next === FREE_BYTES) this.holders.delete(share)
    invariant((this.bytes === 0) === (this.holders.size === 0), 'leased bytes have holders')
    if (more > 0 || this.waiting.size === 0) return
    this.hasFreed = true
    this.wake()
  }

  /** Calls `holder.goOn` when there may be memory for this many bytes more. */
  await(share: OutputShare, bytes: number): void {
    share.awaitedBytes = bytes
    this.waiting.add(share)
    this.watchHolders()
  }

  /** Begins the checks that drop connections which read nothing. They run while memory is short. */
  watchHolders(): void {
    if (this.timer !== undefined) return
    this.arm()
    for (const each of this.holders) {
      each.beginWatch()
      each.holder.trim()
    }
  }

  /** Like `watchHolders`, for an answer that lacks memory, and asks again instead of waiting. */
  noteShortage(): void {
    this.wasShort = true
    this.watchHolders()
  }

  forget(share: OutputShare): void {
    this.waiting.delete(share)
    this.lease(share, 0)
    share.isClosed = true
  }

  /** Wakes the connections whose answers fit, beginning with the one that has waited longest. */
  private wake(): void {
    let free = this.bytesMax - this.bytes
    for (const share of this.waiting) {
      free -= share.awaitedBytes
      if (free < 0 && this.bytes > 0) return
      this.waiting.delete(share)
      share.holder.goOn()
    }
  }

  private arm(): void {
    this.timer = this.timers.after(CHECK_INTERVAL_MS, () => this.checkStalls())
  }

  private checkStalls(): void {
    this.timer = undefined
    const isNeeded = this.waiting.size > 0 || this.wasShort
    this.wasShort = false
    if (!isNeeded && this.bytes <= OVERDRAFT_FACTOR * this.bytesMax) return
    this.arm()
    for (const share of this.holders) {
      if (share.countStalledChecks() >= STALLED_CHECKS_MAX) share.holder.onStalled()
      else share.holder.trim()
    }
    if (!this.hasFreed) this.endDeadlock()
    this.hasFreed = false
    // A connection that was woken may have closed without taking the memory.
    this.wake()
  }

  /**
   * Resolves a deadlock. If no client has anything to read, all memory is held by answers that wait
   * for earlier answers, which in turn wait for memory. One of the earlier answers may then exceed
   * the limit.
   */
  private endDeadlock(): void {
    const holders = [...this.holders]
    if (holders.some(({ holder }) => holder.connection.bufferedBytes > 0)) return
    const share = holders.find((each) => this.waiting.has(each))
    if (share === undefined) return
    this.exempt = share
    this.waiting.delete(share)
    share.holder.goOn()
  }
}

/** One connection's part of a node's memory for answers. */
export class OutputShare {
  /** The bytes of output that the connection may have waiting. */
  lease = FREE_BYTES
  awaitedBytes = 0
  isClosed = false
  private sentAtLastCheck = -1
  private stalledChecks = 0

  /** @param pauseBytes The limit for waiting bytes. A single answer may be larger. */
  constructor(
    private readonly budget: OutputBudget,
    readonly holder: OutputHolder,
    readonly pauseBytes: number,
  ) {}

  /**
   * Whether the other connections hold far more than the budget. That can happen because some
   * answers are counted only after they were made. While the budget is overdrawn, the caller must
   * drop such answers if they are large.
   */
  get isOverdrawn(): boolean {
    return this.budget.bytes - this.lease > OVERDRAFT_FACTOR * this.budget.bytesMax
  }

  /**
   * Whether there is memory for an answer that can be sent immediately. If not, the caller tries
   * again after the next flush, drain or `goOn`.
   *
   * @param neededBytes All bytes that would be waiting, including the answer.
   * @param sendableBytes How many of these are sent before the answer.
   */
  admits(neededBytes: number, sendableBytes: number): boolean {
    // A closed connection needs no memory, because its output is discarded.
    if (neededBytes <= this.lease || this.isClosed) return true
    const { budget } = this
    // The connection's own limit applies only above the socket's high-water mark. Below that mark,
    // no drain event would come to make the caller try again.
    if (sendableBytes >= drainHighWaterBytes && neededBytes > budget.ownBytesMax(this)) return false
    if (budget.extend(this, neededBytes, true)) return true
    budget.await(this, neededBytes - this.lease)
    return false
  }

  /**
   * Like `admits`, for an answer that must wait until earlier answers are sent. If there is no
   * memory, `goOn` is not called later.
   */
  admitsEarly(neededBytes: number): boolean {
    if (neededBytes <= FREE_BYTES || this.isClosed) return true
    // The lease may have been taken for an earlier answer, whose value is still being read.
    if (neededBytes <= this.lease) return this.budget.bytes <= this.budget.bytesMax / 2
    return neededBytes <= this.budget.ownBytesMax(this) && this.admitsPart(neededBytes)
  }

  /** Like `admitsEarly`, for parts of one large answer. */
  admitsPart(neededBytes: number): boolean {
    if (neededBytes <= this.lease || this.isClosed) return true
    return this.budget.extend(this, neededBytes, false)
  }

  /** Shrinks the lease to the bytes that are waiting now. */
  trim(waitingBytes: number): void {
    if (waitingBytes > FREE_BYTES || this.lease > FREE_BYTES) this.budget.lease(this, waitingBytes)
  }

  /** Call it when the connection has closed. Its output is gone. */
  close(): void {
    this.budget.forget(this)
  }

  beginWatch(): void {
    this.sentAtLastCheck = -1
  }

  /** @returns in how many checks in a row the other side has read nothing. */
  countStalledChecks(): number {
    const { sentBytes, bufferedBytes } = this.holder.connection
    const isStalled = bufferedBytes > 0 && sentBytes === this.sentAtLastCheck
    this.stalledChecks = isStalled ? this.stalledChecks + 1 : 0
    this.sentAtLastCheck = sentBytes
    return this.stalledChecks
  }
}
