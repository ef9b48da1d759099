import { CassioError, type ErrorCode, invariant } from '@cassiopeia/protocol'

/**
 * Each connection may hold this much even if the budget is used up. So a few clients that take the
 * whole budget do not stop the small transactions and subscriptions of the others.
 */
const GUARANTEED_BYTES = 16 * 1024

/**
 * Limits the memory that a node keeps on behalf of its clients, such as queued commands or the
 * names of subscriptions. Only the client decides when such memory is freed, so waiting might never
 * end: a request that does not fit is refused. Each connection has an account, which may hold up to
 * half of the budget. Pure.
 */
export class ClientBudget {
  /** The bytes held by all accounts, not counting the `GUARANTEED_BYTES` of each. */
  bytes = 0

  /**
   * @param what Names the things that the budget counts, for error messages.
   * @param option The node's option that sets `bytesMax`, for error messages.
   */
  constructor(
    readonly bytesMax: number,
    readonly what: string,
    readonly option: string,
  ) {}
}

/** One connection's part of a `ClientBudget`. */
export class ClientAccount {
  bytes = 0

  constructor(readonly budget: ClientBudget) {}

  /** Whether `take` would succeed. */
  fits(bytes: number): boolean {
    const { budget } = this
    const own = this.bytes + bytes
    return own <= GUARANTEED_BYTES || (own <= budget.bytesMax / 2 && !this.isBudgetShort(bytes))
  }

  /**
   * @param advice What the client can do to need less.
   * @param ownCode The error's code if this account would hold too much.
   * @throws CassioError; CASSIO_OVERLOADED if all accounts together would hold too much.
   */
  take(bytes: number, advice: string, ownCode: ErrorCode = 'CASSIO_INVALID'): void {
    if (this.fits(bytes)) {
      this.count(bytes)
      return
    }
    const { bytesMax, what, option } = this.budget
    const isOwnLimit = this.bytes + bytes > bytesMax / 2
    const limit = isOwnLimit
      ? `one client may take ${Math.floor(bytesMax / 2)}`
      : `this node's clients may take ${bytesMax}`
    const message = `the ${what} of ${limit} bytes; ${advice}, or raise the node's ${option}`
    throw new CassioError(isOwnLimit ? ownCode : 'CASSIO_OVERLOADED', message)
  }

  /** Gives back bytes that `take` has counted. */
  give(bytes: number): void {
    this.count(-bytes)
    invariant(this.bytes >= 0 && this.budget.bytes >= 0, 'clients return the bytes that they took')
  }

  private isBudgetShort(bytes: number): boolean {
    return this.budget.bytes + this.chargeFor(bytes) > this.budget.bytesMax
  }

  private chargeFor(bytes: number): number {
    return Math.max(this.bytes + bytes, GUARANTEED_BYTES) - Math.max(this.bytes, GUARANTEED_BYTES)
  }

  private count(bytes: number): void {
    this.budget.bytes += this.chargeFor(bytes)
    this.bytes += bytes
  }
}
