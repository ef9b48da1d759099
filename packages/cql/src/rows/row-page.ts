import type { Table } from '../schema'
import type { PartitionSnapshot } from './partition-snapshot'
import type { ClusteringRange, PartitionRows } from './row'

export interface Read {
  readonly table: Table
  /** Sorted and disjoint, in the table's order. If empty, only static columns are read. */
  readonly ranges: readonly ClusteringRange[]
  /** The `cursor` of a row or the `next` of a page. It may come from a client, so it is checked. */
  readonly after: Buffer | undefined
  /** A page has at most this many rows; 1 or more. */
  readonly rowsMax: number
  /** How many rows the caller will probably read behind this page. */
  readonly rowsAhead?: number | undefined
  /** That of the previous page. The read then shows the same moment, or throws `SnapshotChanged`. */
  readonly snapshot?: PartitionSnapshot | undefined
  /** How often the caller has begun again after `SnapshotChanged`. */
  readonly restarts?: number | undefined
}

export interface PartitionRead extends Read {
  readonly partitionKey: Buffer
  readonly isReverse: boolean
}

/** Reads the CQL partitions whose tokens lie from `lowest` to `highest`, both included. */
export interface TokenRead extends Read {
  readonly lowest: bigint
  readonly highest: bigint
  /** Skips the rest of the partition in which `after` lies. */
  readonly skipsPartition: boolean
  /** Skips the rest of each partition after this many rows; Infinity for no limit. */
  readonly partitionRowsMax: number
}

/** A page is bounded in bytes and hidden cells too, so it may be short or empty before the end. */
export interface RowPage {
  /** A partition that continues from the previous page comes with its static columns again. */
  readonly partitions: readonly PartitionRows[]
  /** Where the read continues; undefined at its end. */
  readonly next: Buffer | undefined
  /** The CQL partition in which `next` lies, if that partition may have further rows. */
  readonly openPartitionKey: Buffer | undefined
  /** The cells of that CQL partition, for the next page. Undefined if they have become too many. */
  readonly snapshot?: PartitionSnapshot | undefined
  /** How many cells were read that contribute nothing to the page. */
  readonly hiddenCells: number
  /** The size of the cells that were read. */
  readonly bytes: number
}
