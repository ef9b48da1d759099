import type { ConsistencyCode } from '@cassiopeia/protocol'

/** The keys from `lower` to below `upper`. */
export interface SliceRange {
  readonly lower: Buffer
  readonly upper: Buffer
  /** Whether the page begins with the highest key. */
  readonly isReverse: boolean
  /** The most cells, tombstones included; 1 or more. */
  readonly cellsMax: number
}

/** A read of single keys and short ranges in one partition. */
export interface Slice {
  readonly partition: number
  readonly keys: readonly Buffer[]
  readonly ranges: readonly SliceRange[]
}

/** The first cells of a range, in its direction, with tombstones. */
export interface SlicePage {
  readonly cells: readonly Buffer[]
  /** Otherwise the page has at least one cell, and the range goes on after its last one. */
  readonly isComplete: boolean
}

/**
 * The newest cells that the replicas of a level have. The caller owns the buffers. An answer has a
 * limited size, so it may cover only the first keys and ranges, but at least one of them. Ranges
 * follow only when all keys are covered.
 */
export interface SliceAnswer {
  /** Each key's cell, which may be a tombstone; undefined if it has none. */
  readonly cells: readonly (Buffer | undefined)[]
  readonly pages: readonly SlicePage[]
}

/** A mutation has at most this many bytes of cells, unless it is a single cell. */
export const MUTATION_BYTES_MAX: number = 1024 * 1024

/** The coordinator's operations on several cells of one partition. */
export interface PartitionAccess {
  /**
   * The keys must not change any more. Cells of SERIAL operations are returned as they are stored,
   * and may never have been decided on: read such keys atomically.
   * @throws CassioError like all reads.
   */
  slice(slice: Slice, level: ConsistencyCode, deadlineMs: number): Promise<SliceAnswer>
  /**
   * Writes plain cells under the stamps that they have. Each replica stores all of them or none. A
   * replica that has a newer cell of a key counts as if it had stored this one. The cells must not
   * change any more. Hints and repair copy single cells, so readers may still find only some.
   * @throws CassioError CASSIO_STAMP_OLD if repair cutoffs keep the level from being met; otherwise
   *   like all writes.
   */
  mutate(
    partition: number,
    cells: readonly Buffer[],
    level: ConsistencyCode,
    deadlineMs: number,
  ): Promise<void>
}
