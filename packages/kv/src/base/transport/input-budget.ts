import type { Timer, Timers } from '@cassiopeia/env'
import { CassioError, invariant } from '@cassiopeia/protocol'

/** A connection on which large requests may arrive. */
export interface InputHolder {
  /** Called when `InputShare.isWaiting` has become false. */
  onInputAllowed(): void
  /** Called when the connection has waited too long. It must be closed with this error. */
  onInputRefused(error: CassioError): void
}

/** A connection's requests are counted only if they exceed this size. Most are smaller. */
export const INPUT_FREE_BYTES: number = 64 * 1024
/** A request waits at most this long for memory. HTTP bodies have the same limit. */
const WAIT_MS_MAX = 5_000

/**
 * Limits the memory of large requests over all connections. A request is partial while it arrives,
 * and then complete until it is answered.
 *
 * Above the limit, the node stops reading from connections that have a large partial request. Each
 * of them could then wait for ever for the memory that the others hold. So one connection at a time
 * may finish receiving its request. This exception is not made while the complete requests alone
 * exceed the limit. Connections with small requests never wait.
 */
export class InputBudget {
  bytes = 0
  /** The part of `bytes` that belongs to complete requests. */
  private completeBytes = 0
  /** The one connection that may keep reading above the limit. */
  private exempt: InputShare | undefined
  /** The connections on which reading is paused, the oldest first, each with its timeout. */
  private readonly waiting = new Map<InputShare, Timer>()

  /** @param option The node's option that raises `bytesMax`, for errors. */
  constructor(
    readonly bytesMax: number,
    private readonly timers: Timers,
    private readonly option = 'operationBytesMax',
  ) {}

  count(share: InputShare, partialBytes: number, completeBytes: number): void {
    const bytes = partialBytes + completeBytes
    const hasFinished = partialBytes < share.bytes - share.completeBytes
    const hasFreed = hasFinished || bytes < share.bytes
    this.bytes += bytes - share.bytes
    this.completeBytes += completeBytes - share.completeBytes
    share.bytes = bytes
    share.completeBytes = completeBytes
    invariant(this.bytes >= this.completeBytes, 'connections return the bytes that they held')
    if (hasFinished && this.exempt === share) this.exempt = undefined
    if (partialBytes <= INPUT_FREE_BYTES) this.stopWaiting(share)
    if (hasFreed) this.wake()
    const mayWait = partialBytes > INPUT_FREE_BYTES && !share.isWaiting
    if (mayWait && !this.allows(share)) this.wait(share)
  }

  private allows(share: InputShare): boolean {
    if (this.bytes <= this.bytesMax) return true
    if (this.completeBytes <= this.bytesMax) this.exempt ??= share
    return this.exempt === share
  }

  private wait(share: InputShare): void {
    const refuse = () => {
      const message =
        `large requests take ${this.bytesMax} bytes on this node already; send fewer at a time, ` +
        `or raise the node's ${this.option}`
      share.holder.onInputRefused(new CassioError('CASSIO_OVERLOADED', message))
    }
    share.isWaiting = true
    this.waiting.set(share, this.timers.after(WAIT_MS_MAX, refuse))
  }

  private stopWaiting(share: InputShare): void {
    if (!share.isWaiting) return
    share.isWaiting = false
    this.waiting.get(share)!.cancel()
    this.waiting.delete(share)
  }

  private wake(): void {
    for (const share of this.waiting.keys()) {
      if (!this.allows(share)) return
      this.stopWaiting(share)
      share.holder.onInputAllowed()
    }
  }
}

/** One connection's part of an `InputBudget`. */
export class InputShare {
  /** Whether the connection must not read. */
  isWaiting = false
  bytes = 0
  completeBytes = 0

  constructor(
    private readonly budget: InputBudget,
    readonly holder: InputHolder,
  ) {}

  /**
   * Reports what the connection holds now, and updates `isWaiting`. Call it with zeros when the
   * connection has closed.
   * @param partialBytes The part of the next request that has arrived.
   * @param completeBytes The requests that have arrived and are not answered.
   */
  count(partialBytes: number, completeBytes: number): void {
    if (partialBytes + completeBytes > INPUT_FREE_BYTES) {
      this.budget.count(this, partialBytes, completeBytes)
    } else if (this.bytes > 0) this.budget.count(this, 0, 0)
  }
}
