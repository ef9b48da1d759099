/**
 * Digests of partitions, by which two replicas find out where they differ. A digest is the lowest
 * level of a hash tree with 256 leaves. A hash of its key assigns each cell to a leaf, and a leaf
 * is the sum of its cells' digests, so that their order does not matter. `rootOf` combines the
 * leaves.
 *
 * Two replicas may have purged tombstones or merged expired cells at different times and still
 * agree. So a digest covers the newest cell of each key, with these rules:
 *
 * - Tombstones and expired cells (`isDeadIn`) count alike, by key and stamp.
 * - Dead cells with stamps up to what is proven are left out: one replica may have purged them.
 * - Cells with stamps above `cutoffMs` are left out: they may still be on their way to a replica.
 *
 * So two stores have equal digests if their newest cells up to the cutoff are the same, and neither
 * has a cell above it. This holds if neither has purged a tombstone above `provenMs`, and neither
 * one's wall clock is more than `EXPIRY_MARGIN_MS` past the cutoff when the digest is computed.
 *
 * `digest-builder` computes digests, `jobs/digest-job` does so on a thread, `engine/digester`
 * starts that job.
 *
 * @see Merkle, "A Digital Signature Based on a Conventional Encryption Function", CRYPTO 1987.
 */
export const DIGEST_LEAVES = 256
/** Size of a leaf, and of a root. */
export const DIGEST_BYTES = 8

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
   * The time at which expiry is judged, plus the margin above. Default: the cutoff. Set it where
   * stamps are ahead of the clocks: judged by the cutoff, cells would count as dead years before
   * they expire.
   */
  readonly judgedMs?: number | undefined
  /**
   * A time in milliseconds for each partition. Dead cells with stamps up to it are left out. It
   * must be at least what `TombstoneProof.proofs` has ever returned for the partition in any of the
   * compared stores.
   */
  readonly provenMs: readonly number[]
}

export interface PartitionDigest {
  readonly partition: number
  /** `DIGEST_LEAVES` times `DIGEST_BYTES`; undefined when no cell counts, which means all zeros. */
  readonly leaves: Uint8Array | undefined
  /** How many cells the digest covers, and how many of these are dead. */
  readonly cells: number
  readonly dead: number
  /** Cells that were left out because their stamps are above the cutoff. */
  readonly above: number
  /**
   * The lowest `judgedMs` at which one of the live cells would count as dead: `EXPIRY_MARGIN_MS`
   * before the first of them expires. Infinity when none expires.
   */
  readonly expiryMs: number
  /** Whether the partition has a damaged block. Then the other fields mean nothing. */
  readonly damaged: boolean
}
