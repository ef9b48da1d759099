/** The window is never smaller than this. A link must carry it within a call's timeout. */
const BYTES_MIN = 256 * 1024
/** How long calls may queue on the link. It is well below the usual timeout of 5 s. */
const QUEUE_MS = 2_000

/**
 * Limits the bytes on the way to the cluster to about those that have arrived in the last
 * `QUEUE_MS`. On a fast link the window doubles with each round trip, and soon limits nothing.
 *
 * A fixed window fails on a narrow link: calls expire while they queue, their repeats fill the
 * link again, and none succeeds.
 */
export class SendWindow {
  private bytes = 0
  /** The bytes of the calls that have succeeded, with exponential decay until `decayedMs`. */
  private recentBytes = 0
  private decayedMs: number
  private readonly waiting: { readonly bytes: number; readonly resolve: () => void }[] = []

  constructor(private readonly clock: { nowMs(): number }) {
    this.decayedMs = clock.nowMs()
  }

  /** Whether a call may enter. It may be of any size. */
  get isOpen(): boolean {
    return this.bytes < BYTES_MIN + this.recentBytes
  }

  enter(bytes: number): void {
    this.bytes += bytes
  }

  /** Waits until the window is open, and enters it. Such calls go before all others. */
  async enterInTurn(bytes: number): Promise<void> {
    if (this.isOpen) this.enter(bytes)
    else await new Promise<void>((resolve) => this.waiting.push({ bytes, resolve }))
  }

  leave(bytes: number, hasSucceeded: boolean): void {
    const nowMs = this.clock.nowMs()
    this.recentBytes *= Math.exp((this.decayedMs - nowMs) / QUEUE_MS)
    this.decayedMs = nowMs
    if (hasSucceeded) this.recentBytes += bytes
    this.bytes -= bytes
    while (this.waiting.length > 0 && this.isOpen) {
      const next = this.waiting.shift()!
      this.enter(next.bytes)
      next.resolve()
    }
  }
}
