import type { Effect, KeyState } from '@cassiopeia/kv'
import {
  isDeletedRow,
  isLeased,
  type Moment,
  type StampText,
  type StoredValue,
} from '@cassiopeia/protocol'

/**
 * The rules for what a lease may do to a key. Each rule runs inside an atomic operation on the key.
 * Pure.
 *
 * A *session* is one period in which a program holds the lease. It has a fencing token, the *fence*
 * F, which is an even number and is stored with each key that the session writes. `key-owner.ts`
 * says how long a value belongs to the session. The end of the session stores F + 1, which is above
 * every write of the session and below the fence of any later session. A *rewrite* restores a key
 * when the holder retakes a lease that it had lost.
 *
 * Another datacenter may have acknowledged a plain write that has not reached the datacenters in
 * which these rules run. That write has taken the key from the lease. A session's end and a rewrite
 * happen without a client's request, so both lose to such a write (`Effect.yields`), as an expiry
 * does.
 *
 * Rejected: when a session ends, giving each tombstone the stamp of the value that it deletes.
 * Watches and mirrors, also those of released SDKs, expect a change to have a recent stamp.
 *
 * Tombstones get the owner 'lease' too, so that they can be purged (`keepsFence`).
 */
export const FenceRules = {
  /**
   * Returns the fence of a new session: the time of `stamp`, and 15 random bits. If the stamp's
   * counter were used instead of random bits, two nodes would often give the same fence to
   * different leases.
   * @param last The highest fence in the lease's record.
   */
  next(stamp: StampText, random: number, last: Moment | undefined): Moment {
    const drawn = BigInt(`0x${stamp.slice(0, 12)}0000`) + BigInt(random & 0xfffe)
    const lowest = last === undefined ? 0n : BigInt(`0x${last}`) + 2n
    return digitsOf(drawn > lowest ? drawn : lowest)
  },

  afterEnd(fence: Moment): Moment {
    return digitsOf(BigInt(`0x${fence}`) + 1n)
  },

  /** A write by the holder; the result says if it applied. A delete always stores its fence. */
  write(keyState: KeyState, fence: Moment, next: StoredValue | null, isRewrite: boolean): Effect {
    if (keyState.fence > fence) return { result: false }
    return { next, fence, owner: 'lease', yields: isRewrite, result: true }
  },

  /**
   * Whether a holder that has lost and retaken its lease must leave a value alone. The holder's new
   * fence is above the fences of all other holders so far, so `write` would not protect their
   * values.
   *
   * The lease's own values have the fence of a session that the lease's record lists, because a
   * session is removed only after its keys. A rewrite leaves all other values alone, since the
   * program has not asked for the rewrite. A new write leaves another value alone if that value's
   * fence is above the fence of the holder's first session. @param own The fences of the sessions
   * in the lease's record.
   */
  isOfAnother(
    key: Buffer,
    { value, fence, owner }: KeyState,
    own: readonly Moment[],
    firstFence: Moment,
    isRewrite: boolean,
  ): boolean {
    if (value === undefined || isDeletedRow(key, value)) return false
    if (owner === 'none') return isRewrite
    return !own.includes(fence) && (isRewrite || fence > firstFence)
  },

  /**
   * Returns the current value if the key has survived the lease's loss. A rewrite must keep that
   * value: other clients' atomic operations may have changed it without changing the fence, and
   * writing the old value would undo their changes. @param earlier The fences of this holder's
   * sessions.
   */
  keptValue(key: Buffer, keyState: KeyState, earlier: readonly Moment[]): StoredValue | undefined {
    const { value, fence } = keyState
    if (value === undefined || isDeletedRow(key, value)) return undefined
    return earlier.includes(fence) ? value : undefined
  },

  /**
   * The rule for the end of a session. A key without a value also gets F + 1, so that it refuses a
   * write of the session that is still in flight. A key with another writer's value must keep its
   * fence, so such a late write can still replace that value. The `LeaseKeeper` therefore applies
   * this rule again once no write can be in flight. The result is whether a value was deleted.
   */
  end(keyState: KeyState, fence: Moment): Effect {
    const ended = FenceRules.afterEnd(fence)
    if (keyState.value === undefined) return { fence: ended, owner: 'lease', result: false }
    if (keyState.fence !== fence || !isLeased(keyState, [fence])) return { result: false }
    return { next: null, fence: ended, owner: 'lease', yields: true, result: true }
  },
}

function digitsOf(fence: bigint): Moment {
  return fence.toString(16).padStart(16, '0')
}
