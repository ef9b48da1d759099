import { isDeletedRow, type Moment, type StampText, type StoredValue } from '@cassiopeia/protocol'
import type { Effect, KeyState } from '../../replication/paxos/advance'

/**
 * What a session of a lease may do to a key. Each rule runs inside an atomic operation on the key.
 * Pure.
 *
 * A session has an even fence F, and writes its keys with it. So a value belongs to the session
 * exactly while the key's fence is F and not inherited: another lease or a lock's holder raises the
 * fence, a plain write discards it, and a write that creates the deleted key anew inherits it. The
 * end of the session leaves F + 1, which is above every write of the session and below the fence of
 * any later session.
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
  write(keyState: KeyState, fence: Moment, next: StoredValue | null): Effect {
    return keyState.fence > fence ? { result: false } : { next, fence, result: true }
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
    { value, fence, isFenceInherited = false }: KeyState,
    own: readonly Moment[],
    firstFence: Moment,
    isRewrite: boolean,
  ): boolean {
    if (value === undefined || isDeletedRow(value)) return false
    if (isFenceInherited) return isRewrite
    return !own.includes(fence) && (isRewrite || fence > firstFence)
  },

  /**
   * Returns the value that a rewrite must keep, if the key has outlasted the outage. Atomic
   * operations of other clients keep the fence, so writing the remembered value would undo them.
   * @param earlier The fences of this holder's sessions.
   */
  keptValue({ value, fence }: KeyState, earlier: readonly Moment[]): StoredValue | undefined {
    if (value === undefined || isDeletedRow(value)) return undefined
    return earlier.includes(fence) ? value : undefined
  },

  /**
   * The end of a session. A key without a value gets a tombstone, too: it refuses a write that is
   * still in flight. The value of another writer must keep its fence, so such a write can still
   * replace it. Keepers therefore apply this rule again when no write can be in flight any more.
   * The result is whether a value was deleted.
   */
  end({ value, fence: found, isFenceInherited }: KeyState, fence: Moment): Effect {
    const isOfAnother = value !== undefined && (found < fence || isFenceInherited === true)
    if (found > fence || isOfAnother) return { result: false }
    return { next: null, fence: FenceRules.afterEnd(fence), result: value !== undefined }
  },
}

function digitsOf(fence: bigint): Moment {
  return fence.toString(16).padStart(16, '0')
}
