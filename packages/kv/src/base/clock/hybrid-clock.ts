import {
  STAMP_COUNTER_MAX,
  STAMP_MS_MAX,
  stampCounter,
  stampMs,
  writeStamp,
} from '@cassiopeia/protocol'

/**
 * A hybrid logical clock. It issues stamps that always rise on this node, whatever the wall clock
 * does, and that are above every stamp that the node has seen. Pure.
 *
 * Stamps are issued only up to a time that is called the reservation. `Stamper` writes each
 * reservation to disk before it calls `grant`, and a restarted node begins above the last
 * reservation. So no stamp is issued twice, even if the wall clock was set back meanwhile.
 *
 * @see Kulkarni et al., "Logical Physical Clocks", OPODIS 2014. The reservation is as in
 * Percolator's timestamp oracle (Peng and Dabek, OSDI 2010).
 */
export class HybridClock {
  private lastMs: number
  private lastCounter = STAMP_COUNTER_MAX

  /**
   * @param tag The 8 bytes that identify this node in its stamps.
   * @param reservedMs The last reservation on disk. No stamp up to it is issued again.
   * @param aheadMaxMs How far ahead a stamp from elsewhere may be.
   */
  constructor(
    private readonly tag: Buffer,
    private reservedMs: number,
    private readonly aheadMaxMs: number,
  ) {
    this.lastMs = reservedMs
  }

  /**
   * Writes the next stamp to `target[at]`.
   * @param nowMs The stamp time, as in all methods here: see `StampTime`.
   * @returns false if the reservation is used up.
   */
  next(nowMs: number, target: Buffer, at: number): boolean {
    let ms = Math.min(nowMs, this.reservedMs)
    let counter = 0
    if (ms <= this.lastMs) {
      ms = this.lastMs
      counter = this.lastCounter + 1
      if (counter > STAMP_COUNTER_MAX) {
        ms += 1
        counter = 0
      }
    }
    if (ms > this.reservedMs) return false
    this.lastMs = ms
    this.lastCounter = counter
    writeStamp(target, at, ms, counter, this.tag)
    return true
  }

  /** Whether a stamp from elsewhere is too far ahead to be accepted. */
  isTooFarAhead(stamps: Buffer, at: number, nowMs: number): boolean {
    return stampMs(stamps, at) > Math.min(nowMs + this.aheadMaxMs, STAMP_MS_MAX - 1)
  }

  /** Makes this node's later stamps exceed the given stamp, which the caller has validated. */
  observe(stamps: Buffer, at: number): void {
    const ms = stampMs(stamps, at)
    if (ms < this.lastMs) return
    const counter = stampCounter(stamps, at)
    if (ms > this.lastMs || counter > this.lastCounter) {
      this.lastMs = ms
      this.lastCounter = counter
    }
  }

  /** Makes later stamps of this node exceed `ms`. */
  raise(ms: number): void {
    if (ms <= this.lastMs) return
    this.lastMs = ms
    this.lastCounter = STAMP_COUNTER_MAX
  }

  /** The time of the latest stamp that was issued or seen. */
  get frontMs(): number {
    return this.lastMs
  }

  /**
   * Writes a time above all stamps so far, with another tag. It needs no reservation, because it is
   * no stamp of this node, and must not be stored.
   */
  peek(nowMs: number, tag: Buffer, target: Buffer, at: number): void {
    const isFull = this.lastCounter === STAMP_COUNTER_MAX
    const ms = Math.max(nowMs, this.lastMs + (isFull ? 1 : 0))
    writeStamp(target, at, ms, ms > this.lastMs ? 0 : this.lastCounter + 1, tag)
  }

  /**
   * Returns the time up to which to reserve next. Undefined while the reservation still reaches at
   * least half of `aheadMs` into the future.
   */
  reservationDue(nowMs: number, aheadMs: number): number | undefined {
    const frontMs = Math.max(nowMs, this.lastMs)
    return frontMs + aheadMs / 2 > this.reservedMs ? frontMs + aheadMs : undefined
  }

  isReserved(ms: number): boolean {
    return ms <= this.reservedMs
  }

  /** Call it when the reservation up to `ms` is on disk. */
  grant(ms: number): void {
    this.reservedMs = Math.max(this.reservedMs, ms)
  }
}
