import type { ConsistencyCode } from '@cassiopeia/protocol'

/** The keys from `lower` to below `upper`. */
export interface SliceRange {
  readonly lower: Buffer
  readonly upper: Buffer
  /** Whether the range is read backwards, from its highest key. */
  readonly isReverse: boolean
  /** The most cells, tombstones included; 1 or more. */
  readonly cellsMax: number
  /**
   * A filter for the cells of a CQL partition, as latin1: see `cell-rank.ts` of the package `cql`.
   */
  readonly rankBelow?: string | undefined
}

export function hasFilter({ rankBelow }: SliceRange): boolean {
  return rankBelow !== undefined
}

/** A read of single keys and short ranges in one partition. */
export interface Slice {
  readonly partition: number
  readonly keys: readonly Buffer[]
  /** Each replica reads all of them from one snapshot. */
  readonly ranges: readonly SliceRange[]
  /** The coordinator charges each replica's cells to this. If it throws, the slice fails. */
  readonly payer?: { charge(bytes: number): void } | undefined
  /** The most bytes of the answer, instead of `SLICE_BYTES_MAX`. */
  readonly bytesMax?: number | undefined
}

/** The first cells of a range, in its direction, with tombstones. */
export interface SlicePage {
  readonly cells: readonly Buffer[]
  /** If false, the page has at least one cell, and the range continues after its last cell. */
  readonly isComplete: boolean
}

/**
 * The newest cells among the replicas that the consistency level requires. The caller owns the
 * buffers. An answer has a limited size, so it may cover only the first keys and ranges of the
 * slice. It covers at least one key or range, and ranges only if it covers all keys.
 */
export interface SliceAnswer {
  /** Each key's cell, which may be a tombstone; undefined if it has none. */
  readonly cells: readonly (Buffer | undefined)[]
  readonly pages: readonly SlicePage[]
  /** The cells that have won a tie of stamps against a trimmed cell, and may be the true losers. */
  readonly tied?: readonly Buffer[]
}

/** The most bytes of cells in a mutation (see `mutate`), unless it is a single cell. */
export const MUTATION_BYTES_MAX: number = 1024 * 1024
/** The same limit for a batch, which its writer cannot split. */
export const BATCH_BYTES_MAX: number = 4 * 1024 * 1024

/** The coordinator's operations on several cells of one partition. */
export interface PartitionAccess {
  /**
   * Reads a slice. The caller must not modify the key buffers afterwards. Cells of SERIAL
   * operations are returned as they are stored, and may never have been decided: read such keys
   * atomically.
   * @throws CassioError like all reads.
   */
  slice(slice: Slice, level: ConsistencyCode, deadlineMs: number): Promise<SliceAnswer>
  /**
   * Writes plain cells under the stamps that they have. Each replica stores all of them or none. If
   * a replica already has a newer cell of a key, the key's cell counts as stored there. The caller
   * must not modify the buffers afterwards. Hints and repair keep only the cells of CQL
   * statements together (`whole-rule.ts`).
   * @param isBatch The cells are the statements of a CQL batch. They leave one hint, and only if
   * they are acknowledged.
   * @throws CassioError CASSIO_STAMP_OLD if repair cutoffs keep the consistency level from being
   * met; otherwise like all writes.
   */
  mutate(
    partition: number,
    cells: readonly Buffer[],
    level: ConsistencyCode,
    deadlineMs: number,
    isBatch?: boolean,
  ): Promise<void>
}
