import { PAGE_BYTES_MAX } from '../replica/page-reader'

const BYTES_MIN = 4 * 1024
const BYTES_FIRST = 32 * 1024
/** Messages grow while they are answered sooner than this, and shrink above the second time. */
const QUICK_MS = 500
const SLOW_MS = 1_000
/** A message takes at most this share of a second's rate, so that others get their turns. */
const RATE_SHARE = 1 / 8

/**
 * The size of messages with cells between datacenters. Heartbeats and clients' writes wait behind
 * them, so they must be small on a slow link. On a fast one they must be large, because each costs
 * a round trip. Pure.
 */
export class LinkBatches {
  bytes: number
  private readonly bytesMax: number

  constructor(bytesPerSecondMax: number) {
    const share = Math.floor(bytesPerSecondMax * RATE_SHARE)
    this.bytesMax = Math.max(BYTES_MIN, Math.min(PAGE_BYTES_MAX, share))
    this.bytes = Math.min(BYTES_FIRST, this.bytesMax)
  }

  /** Call it when a message has been answered, or has failed. */
  note(bytes: number, tookMs: number): void {
    if (tookMs > SLOW_MS) this.bytes = Math.max(BYTES_MIN, this.bytes >>> 1)
    else if (tookMs < QUICK_MS && 2 * bytes >= this.bytes) {
      this.bytes = Math.min(this.bytesMax, Math.ceil(this.bytes * 1.5))
    }
  }
}
