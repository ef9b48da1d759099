import { invariant } from '@cassiopeia/protocol'

/**
 * Locks many keys in few round trips, and without deadlock.
 *
 * All nodes sort keys in the same way. A transaction waits for a key only while it has no lock on a
 * later key, so no two transactions ever wait for each other.
 *
 * 1. Try to lock a window of the next few keys at the same time, without waiting.
 * 2. If all are free, continue with a window twice as large.
 * 3. Otherwise unlock the keys after the first busy key, wait for that key, and continue with half
 *    the window. So the locks that were taken in vain stay in proportion to those that are kept.
 *
 * Rejected: locking one key after the other. That takes a round trip for each key. With a few
 * hundred keys, other nodes would stop waiting and break the first locks before the last is taken.
 */

/** The steps of one transaction on single keys. */
export interface Locker<Found> {
  /** Locks a key as soon as it is free. */
  lock(key: Buffer): Promise<Found>
  /** Locks the keys that are free. @returns undefined for each of the others. */
  tryAll(keys: readonly Buffer[]): Promise<readonly (Found | undefined)[]>
  unlock(key: Buffer): Promise<void>
  /** Called in the order of the keys, for locks that are kept. */
  onLocked(key: Buffer, found: Found): void
}

/** At most this many keys are tried at the same time. */
export const WINDOW_MAX = 1_024
const FIRST_WINDOW = 32

/** @throws what the locker throws. Any of the keys may be locked then. */
export async function lockInOrder<Found>(
  sorted: readonly Buffer[],
  locker: Locker<Found>,
  windowMax: number,
): Promise<void> {
  let width = Math.min(FIRST_WINDOW, windowMax)
  // Waits for the first key, so that transactions on the same keys do not collide in each window.
  let mustWait = true
  for (let at = 0; at < sorted.length; ) {
    if (mustWait) {
      locker.onLocked(sorted[at]!, await locker.lock(sorted[at]!))
      at += 1
    }
    const window = sorted.slice(at, at + width)
    const found = await locker.tryAll(window)
    invariant(found.length === window.length, 'each key of a window has a result')
    const busyAt = found.indexOf(undefined)
    mustWait = busyAt >= 0
    const kept = mustWait ? busyAt : window.length
    for (let i = 0; i < kept; i += 1) locker.onLocked(window[i]!, found[i]!)
    const beyond = window.filter((_, i) => i > kept && found[i] !== undefined)
    await Promise.all(beyond.map((key) => locker.unlock(key)))
    at += kept
    width = mustWait ? Math.ceil(width / 2) : Math.min(width * 2, windowMax)
  }
}

/** Other nodes wait `patienceMs` for a lock. A transaction renews it this often in that time. */
const RENEWALS_PER_PATIENCE = 3

/**
 * Renews the locks of a transaction that takes long because it has many keys or many reads. Only
 * progress leads to a renewal, so other nodes still end a transaction that is stuck.
 */
export class LockRenewal {
  private dueMs: number | undefined
  private isRenewing = false

  /** @param renew Writes the renewal to the transaction's record. */
  constructor(
    private readonly renew: () => Promise<unknown>,
    private readonly time: { readonly nowMs: number },
    private readonly patienceMs: number,
  ) {}

  /** Passes on the result of a step on one key, and counts it as progress. */
  readonly onStep = <Result>(result: Result): Result => {
    const { nowMs } = this.time
    const isDue = this.dueMs !== undefined && nowMs >= this.dueMs && !this.isRenewing
    if (isDue || this.dueMs === undefined) {
      this.dueMs = nowMs + this.patienceMs / RENEWALS_PER_PATIENCE
    }
    if (isDue) {
      this.isRenewing = true
      // If the renewal fails, other nodes may break the locks. The transaction finds that out when
      // it ends.
      const end = () => {
        this.isRenewing = false
      }
      this.renew().then(end, end)
    }
    return result
  }
}
