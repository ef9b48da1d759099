/**
 * Digests of partitions, by which two replicas find out where they differ. A digest is the lowest
 * level of a hash tree with 256 leaves. The hash of a cell's key assigns the cell to a leaf. A leaf
 * is the sum of its cells' hashes, so their order does not matter.
 *
 * Two replicas must agree even if they have purged tombstones, or turned expired cells into
 * tombstones, at different times. So a digest covers the newest cell of each key, with these rules
 * (the request gives the two times):
 *
 * - Tombstones and expired cells are both *dead* (`isDeadIn`), and are hashed by key and stamp.
 * - Dead cells with stamps up to `provenMs` are left out: one replica may have purged them.
 * - Cells with stamps above `cutoffMs` are left out: they may still be on their way to a replica.
 *
 * So two stores have equal digests if their newest cells up to the cutoff are the same, and neither
 * has a cell above the cutoff. This assumes that neither has purged a tombstone above `provenMs`,
 * and that neither wall clock is more than `EXPIRY_MARGIN_MS` past the cutoff during the digest.
 *
 * `digest-builder` hashes cells. A store returns digests in pages (`digest-page.ts`).
 *
 * @see Merkle, "A Digital Signature Based on a Conventional Encryption Function", CRYPTO 1987.
 */
export const DIGEST_LEAVES = 256

/**
 * Cells that expire within this time after the cutoff count as dead already. A store turns expired
 * cells into tombstones by its own wall clock, which is ahead of the cutoff. Without the margin, a
 * cell that has expired since the cutoff would be live in one replica, and a tombstone or purged in
 * another.
 */
export const EXPIRY_MARGIN_MS = 3_600_000

export interface DigestRequest {
  /** In rising order. */
  readonly partitions: readonly number[]
  /** Cells with later stamps are left out; milliseconds. */
  readonly cutoffMs: number
  /**
   * A cell counts as dead if it expires before this time plus `EXPIRY_MARGIN_MS`. Default:
   * `cutoffMs`. Set it if stamps are far ahead of the clocks: the cutoff is then ahead too, and
   * cells would count as dead years before they expire.
   */
  readonly judgedMs?: number | undefined
  /**
   * A time in milliseconds for each partition. Dead cells with stamps up to that time are left out.
   * The time must be at least the highest stamp that `TombstoneProof.proofs` has ever returned for
   * the partition, in any of the compared stores.
   */
  readonly provenMs: readonly number[]
}
