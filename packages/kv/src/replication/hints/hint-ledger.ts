import type { Clock, Logger } from '@cassiopeia/env'
import { invariant } from '@cassiopeia/protocol'
import type { Counters } from '../../base/common/counters'
import { FILE_HEADER_BYTES } from './hint-format'
import type { HintOwner } from './hints'

/** The least time between two log messages about dropped hints. */
const DROP_LOG_INTERVAL_MS = 60_000
/** Own hints may use this much of a full disk's reserve, because repair cannot replace them. */
const OWN_RESERVE_BYTES = 1024 * 1024

/** Counts the bytes of all members' hints against their limits, and reports lost hints. */
export class HintLedger {
  /** The bytes of all hints, in memory and in files, including headers. */
  bytes = 0
  /** The part of `bytes` that is in memory, and waits to be written. */
  pendingBytes = 0
  /** Space for one file header per `HintWriter`, so that each writer can always begin a file. */
  reservedBytes = 0
  private isOpen = false
  /** Hints were lost before `open`, so the `HintOwner` has not been notified yet. */
  private hasUnreportedLoss = false
  private dropLogFromMs = Number.NEGATIVE_INFINITY

  constructor(
    private readonly bytesMax: number,
    private readonly owner: HintOwner,
    private readonly counters: Counters,
    private readonly clock: Clock,
    readonly logger: Logger,
    /** The limit for `pendingBytes`. Further hints are dropped. */
    readonly pendingBytesMax: number = 32 * 1024 * 1024,
  ) {}

  /** Whether these are the node's own hints, which repair cannot replace. */
  isOwn(memberId: string): boolean {
    return this.owner.isOther?.(memberId) === false
  }

  /** Whether the disk is too full for a member's hints to grow to this size. */
  isDiskFullFor(memberId: string, bytes: number): boolean {
    return this.owner.isDiskFull && (!this.isOwn(memberId) || bytes > OWN_RESERVE_BYTES)
  }

  fits(bytes: number): boolean {
    invariant(this.pendingBytes >= 0 && this.reservedBytes >= 0, 'no budget of hints is negative')
    invariant(this.pendingBytes <= this.bytes, 'hints in memory count towards the limit')
    return this.bytes + this.reservedBytes + bytes <= this.bytesMax
  }

  /**
   * Counts the header of a file that is being created, until `releaseHeader`. This is needed
   * because `reservedBytes` covers only one file per writer, and the waiting hints may fill more
   * files.
   * @returns false if the header does not fit.
   */
  holdHeader(): boolean {
    if (this.bytes + FILE_HEADER_BYTES > this.bytesMax) return false
    this.bytes += FILE_HEADER_BYTES
    return true
  }

  releaseHeader(): void {
    this.bytes -= FILE_HEADER_BYTES
  }

  onKept(cells: number): void {
    this.counters.hintsKept += cells
  }

  /** Counts and reports a dropped hint. A limit was reached, or the disk has failed. */
  onDropped(partition: number, reason: string): void {
    this.counters.hintsDropped += 1
    const nowMs = this.clock.monotonicMs()
    if (nowMs >= this.dropLogFromMs) {
      this.dropLogFromMs = nowMs + DROP_LOG_INTERVAL_MS
      this.logger.warn('hints are dropped; repair will find what they would have mended', {
        reason,
        bytes: this.bytes,
      })
    }
    this.owner.onHintDropped(partition)
  }

  onExpired(partition: number, cells: number): void {
    this.counters.hintsExpired += cells
    this.owner.onHintDropped(partition)
  }

  /** Counts and reports a file that cannot be read, or only in part. */
  onLost(path: string, reason: string): void {
    this.counters.hintsLost += 1
    this.logger.warn('hints are lost; repair will find what they would have mended', {
      path,
      reason,
    })
    if (this.isOpen) this.owner.onHintsLost()
    else this.hasUnreportedLoss = true
  }

  /** Allows calls to the owner from now on. */
  open(): void {
    this.isOpen = true
    if (this.hasUnreportedLoss) this.owner.onHintsLost()
  }

  onReplayed(cells: number): void {
    this.counters.hintsReplayed += cells
  }

  onRefused(cells: number): void {
    this.counters.hintsRefused += cells
  }
}
