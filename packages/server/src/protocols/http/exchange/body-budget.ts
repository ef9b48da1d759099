import { invariant } from '@cassiopeia/protocol'

/**
 * Limits the memory of request bodies, by the banker's algorithm. Pure.
 *
 * A body is charged only for what has arrived, so a slow sender holds no more than it has sent. It
 * gets more only while all its rest would fit. So the body that got memory last can always be
 * completed, and half-received bodies never wait for each other.
 *
 * The limit is the budget plus one largest body, since a small node's budget is below that size.
 * Half of the budget is closed to larger bodies, so that they cannot hold up the usual ones.
 *
 * Rejected: letting one body at a time exceed the budget. If its sender is slow, all others wait.
 */

/** The largest body that any route accepts. */
export const BODY_BYTES_MAX: number = 32 * 1024 * 1024
/** A body is not charged up to this size, which a waiting connection would hold anyway. */
export const FREE_BYTES: number = 64 * 1024

export interface Body {
  /** Its length, or its route's limit if the length is unknown. */
  readonly bytesMax: number
  heldBytes: number
}

export class BodyBudget {
  bytes = 0
  private largeBytes = 0
  /** The bodies that wait, oldest first. */
  private readonly waiting = new Map<Body, { readonly bytes: number; goOn(): void }>()

  constructor(private readonly budgetBytes: number) {}

  /**
   * Charges a body that has grown to `bytes`.
   * @returns false if it must wait. Then `goOn` is called once it has been charged.
   */
  grow(body: Body, bytes: number, goOn: () => void): boolean {
    if (bytes <= FREE_BYTES || this.charge(body, bytes)) return true
    this.waiting.set(body, { bytes, goOn })
    return false
  }

  /** Frees a body's memory, and ends its wait without a call. Idempotent. */
  release(body: Body): void {
    this.waiting.delete(body)
    if (body.heldBytes === 0) return
    this.hold(body, 0)
    for (const [other, { bytes, goOn }] of this.waiting) {
      if (!this.charge(other, bytes)) continue
      this.waiting.delete(other)
      goOn()
    }
  }

  private charge(body: Body, bytes: number): boolean {
    const restBytes = body.bytesMax - body.heldBytes
    const fits =
      this.bytes + restBytes <= BODY_BYTES_MAX + this.budgetBytes &&
      (!this.isLarge(body) || this.largeBytes + restBytes <= BODY_BYTES_MAX + this.budgetBytes / 2)
    if (fits) this.hold(body, bytes)
    return fits
  }

  private hold(body: Body, bytes: number): void {
    invariant(bytes <= body.bytesMax, 'a body that exceeds its limit is refused before')
    this.bytes += bytes - body.heldBytes
    if (this.isLarge(body)) this.largeBytes += bytes - body.heldBytes
    body.heldBytes = bytes
  }

  private isLarge({ bytesMax }: Body): boolean {
    return bytesMax > this.budgetBytes / 2
  }
}
