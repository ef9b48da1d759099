import {
  isDeletedRow,
  isLeased,
  type Moment,
  type StampText,
  type StoredValue,
} from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../../replication/paxos/operations/advance'

/**
 * What a session of a lease may do to a key. Each rule runs inside an atomic operation on the key.
 * Pure.
 *
 * A session has an even fence F, and writes its keys with it. `key-owner.ts` says how long a value
 * belongs to the session. The end of the session leaves F + 1, which is above every write of the
 * session and below the fence of any later session.
 *
 * Another datacenter may have acknowledged a plain write that the home has not seen. That write has
 * taken the key from the lease. So the end and a rewrite, which no client has asked for, yield to
 * it (`Effect.yields`), as an expiry does.
 *
 * Rejected: to give the tombstone the stamp of the value that it ends. Watches and mirrors, also
 * those of released SDKs, expect a change to have a recent stamp.
 *
 * `hasOwners` says whether the cluster has `FeatureLevel.leaseOwners`.
 */
export const FenceRules = {
  /**
   * Returns the fence of a new session: the time of `stamp`, and 15 random bits. With the stamp's
   * own counter, two nodes would often give the same fence to different leases.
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

  /**
   * A write of the holder. A delete stores its fence even if the key has no value. The result is
   * whether the write was applied.
   */
  write(
    keyState: KeyState,
    fence: Moment,
    next: StoredValue | null,
    { hasOwners, isRewrite }: { readonly hasOwners: boolean; readonly isRewrite: boolean },
  ): Effect {
    if (keyState.fence > fence) return { result: false }
    if (!hasOwners) return { next, fence, result: true }
    return { next, fence, ...(next && { owner: 'lease' }), yields: isRewrite, result: true }
  },

  /**
   * Whether a lease that has taken itself again must leave a value. Its present fence is above
   * those of all holders that came after its first session, so `write` would not protect them.
   *
   * A value of the lease has the fence of a session in its record, because a session is removed
   * only after its keys. Of the other values, a rewrite leaves all: the program has not asked for
   * it. A new write leaves those that would have refused the first session.
   * @param own The fences of the sessions in the lease's record.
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
   * Returns the value that a rewrite must keep, if the key has outlasted the outage. Atomic
   * operations of other clients keep the fence, so writing the remembered value would undo them.
   * @param earlier The fences of this holder's sessions.
   */
  keptValue(key: Buffer, keyState: KeyState, earlier: readonly Moment[]): StoredValue | undefined {
    const { value, fence } = keyState
    if (value === undefined || isDeletedRow(key, value)) return undefined
    return earlier.includes(fence) ? value : undefined
  },

  /**
   * The end of a session. A key without a value gets the higher fence, too: it refuses a write that
   * is still in flight. The value of another writer must keep its fence, so such a write can still
   * replace it. Keepers therefore apply this rule again when no write can be in flight any more.
   * The result is whether a value was deleted.
   */
  end(keyState: KeyState, fence: Moment, hasOwners: boolean): Effect {
    const ended = FenceRules.afterEnd(fence)
    if (keyState.value === undefined) return { fence: ended, result: false }
    if (keyState.fence !== fence || !isLeased(keyState, [fence])) return { result: false }
    return { next: null, fence: ended, yields: hasOwners, result: true }
  },
}

function digitsOf(fence: bigint): Moment {
  return fence.toString(16).padStart(16, '0')
}
