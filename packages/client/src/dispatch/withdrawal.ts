/**
 * Takes back a call that serves several callers, but only if no node may have applied it. Otherwise
 * the call goes on, so that the other callers still learn its outcome. The call gets `signal`.
 */
export class Withdrawal {
  private readonly aborter = new AbortController()
  readonly signal: AbortSignal = this.aborter.signal
  /** Set by the dispatcher when it has ended the call, and nothing was applied. */
  hasSucceeded = false

  /** @param isForced Whether the call ends even if it may have been applied. */
  constructor(readonly isForced: boolean) {}

  /** @returns whether the call has ended without any effect. */
  attempt(): boolean {
    this.aborter.abort(this)
    return this.hasSucceeded
  }
}
