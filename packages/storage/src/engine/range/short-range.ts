import type { CassioError } from '@cassiopeia/protocol'
import type { StoreView } from '../store-view'

/**
 * A page of a range read covers at most this many keys, including keys whose cells it skips.
 * Merging that many keys takes about a millisecond.
 */
export const RANGE_KEYS_MAX = 10_000

/** The keys from `lower` to below `upper` in one partition, and the limits of one page of them. */
export interface ShortRange {
  readonly partition: number
  /** Default: from the partition's first key. */
  readonly lower?: Buffer | undefined
  /** Default: to the partition's last key. */
  readonly upper?: Buffer | undefined
  /** Whether the page begins with the highest key. Default false. */
  readonly reverse?: boolean | undefined
  /** The maximum number of cells, 1 or more. */
  readonly cellsMax: number
  /** The maximum total size of the cells. The first cell is returned whatever its size. */
  readonly bytesMax: number
  /** The memory of earlier pages that the caller holds until this read ends. Default 0. */
  readonly callerBytes?: number | undefined
  /** Whether tombstones and expired cells are returned too. Default false: they are skipped. */
  readonly withTombstones?: boolean | undefined
  /** Whether cells come without their values, as from `cellWithoutValue`. Default false. */
  readonly keysOnly?: boolean | undefined
  /** The moment to read, from `CellStore.view`. Default: now. */
  readonly view?: StoreView | undefined
}

/** The first cells of a range, in its direction. */
export interface RangePage {
  /** The cells lie one after the other in `cells[0..bytes)`. */
  readonly cells: Buffer
  readonly bytes: number
  readonly count: number
  /** The number of tombstones and expired cells that were left out. */
  readonly skipped: number
  /**
   * Whether the range has no further cells. If false, more may follow, even if this page is empty.
   */
  readonly isComplete: boolean
  /**
   * A copy of the last key that an incomplete page covers. The next page begins above this key, or
   * below it in reverse.
   */
  lastKey(): Buffer
}

export interface RangeSink {
  /** The page and its memory are valid during the call only. */
  onRange(token: number, page: RangePage): void
  /**
   * CASSIO_CORRUPT: a block or value that the page needs is damaged. CASSIO_STORAGE: the disk
   * failed. CASSIO_CLOSED.
   */
  onRangeFailed(token: number, error: CassioError): void
}
