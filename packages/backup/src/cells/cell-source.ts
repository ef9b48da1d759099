import type { Keyspace } from '@cassiopeia/protocol'

/**
 * The cells of a cluster at one moment, or those that changed since an earlier moment. A cut is
 * one, and so is a saved point.
 *
 * Cells are as the replicas store them: with tombstones, expired values, locks and hidden keys.
 * Locks are resolved only after a chain's points are merged, because a transaction's record and
 * the keys that it has locked may be in different points.
 *
 * Keys have the 18 bytes of their keyspace, and each keyspace has its own block of partitions.
 *
 * Each method may be called several times, and starts from the beginning each time.
 */
export interface CellSource {
  /** Each keyspace has 2 to this power of partitions. They decide the order of the cells. */
  readonly partitionBits: number
  /** The keyspaces besides keyspace 0 that it has, by number. */
  readonly keyspaces?: readonly Keyspace[] | undefined
  /** The records of transactions in all keyspaces, which a reader needs before it meets a lock. */
  records(): AsyncIterable<CellPage>
  /** All other cells. */
  cells(options?: CellsOptions): AsyncIterable<CellPage>
}

export interface CellsOptions {
  /** Leaves out the partitions below this one. */
  readonly fromPartition?: number | undefined
  /** The reader needs no partition from this one on. A source may return them nevertheless. */
  readonly toPartition?: number | undefined
  /** The reader needs only keys with this prefix. A source may return others, too. */
  readonly prefix?: Buffer | undefined
  /** The reader needs none of `HIDDEN_KEYS`. A source may return them nevertheless. */
  readonly withoutHidden?: boolean | undefined
  /** The reader needs no chunk or tail of a file. A source may return them nevertheless. */
  readonly withoutFileContent?: boolean | undefined
}

/**
 * Cells in ascending order of partition and key, also from one page to the next. A page has about
 * 1 MiB, unless one cell is larger. The reader may keep its buffer.
 */
export interface CellPage {
  /** One cell after the other, as `CellPacker` writes them. Never empty. */
  readonly cells: Buffer
  /** The partitions of the first and the last cell. */
  readonly firstPartition: number
  readonly lastPartition: number
}

/** The facts about the moment of a cut, besides its cells. */
export interface Moment {
  readonly clusterId: string
  /** The cluster's clock when the stores were held. It names the point, and orders no writes. */
  readonly takenAtMs: number
  readonly featureLevel: number
  /** The users, their grants and limits, as the cluster map encodes them. Absent without users. */
  readonly access?: Buffer | undefined
  /** The keyspaces besides keyspace 0 that were not dropped, by number. */
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** The keyspaces that were not read, because too many of their replicas were down. */
  readonly lacking?: readonly Keyspace[] | undefined
  /** The name of the only keyspace that was read. Absent if all were, with keyspace 0. */
  readonly only?: string | undefined
}

/** A keyspace with its settings at the moment of a cut. */
export interface SavedKeyspace extends Keyspace {
  /** Whether the cut has all its cells. Its cells in earlier points of a chain then do not count. */
  readonly isWhole: boolean
}

/** The nodes behind a cut. They tell the lines of twins apart. */
export interface Lineage {
  /** The id and the address of each node that was held. */
  readonly nodes: readonly (readonly [id: string, address: string])[]
  /** The ids of all members. */
  readonly members: readonly string[]
}
