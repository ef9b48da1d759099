import type { PurgeTimes } from './purge-times'

/**
 * The rule by which a tombstone may be purged.
 *
 * A tombstone may be purged only when every replica of its partition holds it, or holds something
 * newer. Otherwise a replica that missed it would copy the deleted value back to the others, and
 * the key would reappear. Waiting proves nothing, so the rule uses no clock: a grace period, as in
 * Cassandra, is only right when every replica is repaired within it. Proof comes from the replicas
 * themselves: they have compared all that they hold up to a stamp, and found it equal.
 *
 * A proof must also stay true. Once a store has purged tombstones up to a stamp, cells with such
 * old stamps, for instance from a late hint or stream, must be refused.
 *
 * The store itself checks the other condition: that none of its own files still holds the deleted
 * value.
 */
export interface TombstoneProof {
  /**
   * Says which tombstones are proven to be on all replicas: 'all', 'none', or a 16-byte stamp for
   * each partition, starting with partition 0. A partition's tombstones are proven up to and
   * including its stamp. Called before each attempt to purge. The returned bytes must not change
   * afterwards.
   */
  proofs(): 'all' | 'none' | Uint8Array
  /** Whether `proofs` would prove any tombstone. Saves copying all proofs just to find out. */
  provesAny?(): boolean
  /**
   * A time that has certainly passed, in milliseconds since the Unix epoch. Merges treat values that
   * had expired by then as tombstones. Default: the wall clock.
   */
  passedMs?(): number
  /** Called before tombstones or expired values are purged. The purge waits for the promise. */
  beforePurge?(times: PurgeTimes): Promise<void>
}

/** The proof for a store without other replicas: every tombstone is proven. */
export const PROVEN_ALONE: TombstoneProof = Object.freeze({ proofs: () => 'all' as const })

/** Tombstones are never purged, because nothing is known of other replicas. */
export const NEVER_PROVEN: TombstoneProof = Object.freeze({ proofs: () => 'none' as const })
