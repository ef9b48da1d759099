import type { Holder, KeyRecord } from './records'

/**
 * Decides which Consul session holds the lock on a key. Pure.
 *
 * **Two sessions never hold one key.** A session holds a key while the key's `KeyRecord` names that
 * session, and a record names only one session. Each change of a record is one transaction. The
 * transaction reads the `KeyState` from the cluster, never from a mirror, and commits only if none
 * of that state has changed. Transactions are strictly serializable, so the changes of a key have
 * one order, whichever agents make them and whichever nodes fail. In that order, a holder loses the
 * key only through
 *
 * 1. its own release;
 * 2. a transaction that finds the holder's session gone. Session ids are random and never reused,
 *    so the session has ended for good; or
 * 3. a delete of the key (which any writer may do, as in Consul) or of its record.
 *
 * No step compares times. A clock decides only when a session ends and how long a *lock delay* is.
 * That delay, 15 s by default, begins whenever a key loses its holder other than by a release.
 * Unlike in Consul, this includes a delete. During the delay, only the former holder may acquire
 * the key. If a client deletes the records themselves, the key's `HiddenHolder` remains, and the
 * delay begins when an agent finds it without a record.
 *
 * **A holder learns that it has lost the key** through a blocking query on the key, at an agent
 * that may write the key. The agent reads the cluster, and answers with an error, or with a key
 * that no longer names the session:
 *
 * - A session lives under a lease of its agent. If that agent is cut off, it gives up the lease by
 *   its own clock before any node may end the lease. At that moment the agent fails all such
 *   queries (`Sessions.onLoss`).
 * - Otherwise the query keeps reading, and each read ends within 7 s. One read may just miss the
 *   loss, so the holder knows within 14 s (`blockingOnCluster`), before the default delay ends.
 *
 * A paused program learns nothing. So a resource that the lock protects should check Consul's
 * `LockIndex`, which counts how often the key has been acquired.
 *
 * Rejected: a lease for each session, with the held keys under it. The end of a lease can only
 * delete keys, whereas Consul keeps the value and the `LockIndex`.
 */

/** The state that a transaction has read. */
export interface KeyState {
  /** The stamp of the value. Undefined if the key has no value; its record then does not count. */
  readonly stamp: string | undefined
  readonly record: KeyRecord | undefined
  /** The holder according to the key's `HiddenHolder`, unless its lock delay has begun. */
  readonly hiddenHolder: Holder | undefined
  readonly isHolderAlive: boolean
  /** Whether a lock delay still keeps the requesting session from acquiring the key. */
  readonly isDelayed: boolean
}

export type Change =
  /** `ifStamp` is the stamp that the value must have, or null if the key must have no value. */
  | { readonly do: 'put'; readonly flags: string; readonly ifStamp?: string | null | undefined }
  | { readonly do: 'delete'; readonly ifStamp?: string | null | undefined }
  /** Before an 'acquire', the transaction must have read that the acquiring session is alive. */
  | { readonly do: 'acquire'; readonly flags: string; readonly holder: Holder }
  | { readonly do: 'release'; readonly flags: string; readonly session: string }
  /** Cleans up: frees the key if its session has ended, or removes the record of a deleted key. */
  | { readonly do: 'reap' }

export interface Effect {
  /** 'keep' writes the same value again, so that each new record comes with a new stamp. */
  readonly value: 'write' | 'keep' | 'leave' | 'delete'
  readonly record: Omit<KeyRecord, 'change'> | undefined
  /** The holder that loses the key without a release. Its lock delay begins. */
  readonly ousted?: Holder | undefined
  /** Set if the effect only cleans up. The requested change must then be decided again. */
  readonly isReap?: true
}

/** The rule is wrapped in an object, so that tests can replace it with a faulty one. */
export const LockRule = {
  /** @returns undefined if the change is refused, or has nothing to do. */
  decide(state: KeyState, change: Change): Effect | undefined {
    const { stamp, record, hiddenHolder, isHolderAlive, isDelayed } = state
    const { holder, lockIndex = 0 } = record ?? {}
    if (record === undefined && hiddenHolder !== undefined) {
      return { value: 'leave', record, ousted: hiddenHolder, isReap: true }
    }
    // The value was deleted or has expired. The lock delay gives a holder time to notice.
    if (stamp === undefined && record !== undefined) {
      return { value: 'delete', record: undefined, ousted: holder, isReap: true }
    }
    if (holder !== undefined && !isHolderAlive) {
      const rest = { ousted: holder, isReap: true } as const
      if (holder.behavior === 'delete') return { value: 'delete', record: undefined, ...rest }
      return { value: 'keep', record: { flags: record!.flags, lockIndex }, ...rest }
    }
    if (change.do === 'reap') return undefined
    if (change.do === 'acquire') {
      const isOwn = holder?.session === change.holder.session
      if (!isOwn && (holder !== undefined || isDelayed)) return undefined
      const next = { lockIndex: isOwn ? lockIndex : lockIndex + 1, holder: change.holder }
      return { value: 'write', record: { flags: change.flags, ...next } }
    }
    if (change.do === 'release') {
      if (holder?.session !== change.session) return undefined
      return { value: 'write', record: { flags: change.flags, lockIndex } }
    }
    if (change.ifStamp !== undefined && change.ifStamp !== (stamp ?? null)) return undefined
    if (change.do === 'delete') return { value: 'delete', record: undefined, ousted: holder }
    const next = { flags: change.flags, lockIndex, ...(holder && { holder }) }
    return { value: 'write', record: change.flags === '0' && lockIndex === 0 ? undefined : next }
  },
}
