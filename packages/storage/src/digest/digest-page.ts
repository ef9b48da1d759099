import type { DigestRequest } from './digest'

/**
 * A request for one page of a digest. A page covers some partitions, or a part of one partition.
 *
 * - It can leave out all cells with stamps up to `provenMs`, not just the dead cells. Tables that
 *   have only such cells are not read.
 * - It lists the keys whose newest stamp is above `cutoffMs`, as entries (`entries.ts`).
 * - It includes the cells in memory, so nothing is flushed.
 * - It ends after a bounded amount of work. The leaves of a digest's hash tree are sums, so adding
 *   up the leaves of the pages gives the leaves of the partition, wherever the pages end.
 *
 * `page-builder` decides what happens to each cell. `jobs/digest-page-job` runs the builder on a
 * thread, unless all cells are in memory.
 */
export interface DigestPageRequest extends DigestRequest {
  readonly scope: DigestScope
  /** In the first partition, the page covers only keys above this key. */
  readonly afterKey?: Uint8Array | undefined
  /**
   * For each partition, one bit per leaf. If given, the page lists the cells of the leaves whose
   * bits are set, ignores all other cells, and hashes nothing.
   */
  readonly listedLeaves?: readonly Uint8Array[] | undefined
  /**
   * If true, the page covers the cells that can still be read, and reports no partition as damaged.
   * See `ScanRange`. Default false.
   */
  readonly skipsDamage?: boolean | undefined
  /** The page ends when it has examined this many keys, or has this many bytes. Both 1 or more. */
  readonly cellsMax: number
  readonly bytesMax: number
}

/**
 * The cells that a page covers. 'full': all except dead cells with stamps up to `provenMs`.
 * 'partial': cells with stamps above `provenMs`.
 */
type DigestScope = 'full' | 'partial'

export interface DigestPage {
  /** One part per partition, in request order. A page may omit the last partitions, never all. */
  readonly parts: readonly DigestPart[]
  /** Present if the last part covers its partition only up to this key, inclusive. */
  readonly until?: Uint8Array
  /** The page's partitions that have a damaged block. Their parts mean nothing. */
  readonly damaged: readonly number[]
  /** How many keys were examined. */
  readonly cells: number
}

export interface DigestPart {
  /** The nonzero leaves, `PAGE_LEAF_BYTES` each: the leaf's u8 index, then its sum as two u32. */
  readonly leaves: Uint8Array
  /** Entries back to back, in the order of their keys. */
  readonly entries: Uint8Array
}

export const PAGE_LEAF_BYTES = 9

/** The page ignores cells of `request.partitions[index]` with stamps up to the returned time. */
export function floorMsOf(request: DigestPageRequest, index: number): number {
  const provenMs = request.provenMs[index]!
  // A `provenMs` of 0 means that nothing is proven. The result is then -1, so that a cell to which
  // a client gave the stamp 0 is not ignored.
  return request.scope === 'partial' && provenMs > 0 ? provenMs : -1
}

/** The page can skip tables and memtables that have no stamp later than the returned time. */
export function lowestFloorMsOf(request: DigestPageRequest): number {
  return request.partitions.reduce(
    (lowest, _, index) => Math.min(lowest, floorMsOf(request, index)),
    Number.POSITIVE_INFINITY,
  )
}
