import type { CellSource, Lineage, Moment, SavedKeyspace } from '../cells/cell-source'

/**
 * A snapshot of a cluster at one moment, read from a quorum of each partition's replicas. Each node
 * pins its store's state until `close`, or until this process ends.
 */
export interface Cut extends CellSource, Moment {
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** Whether the cut has only the cells that changed since `CutOptions.since`. */
  readonly isIncrement: boolean
  /** Why the cut has all cells although `since` was given, as a sentence for the user. */
  readonly fullBecause?: string | undefined
  /** All cells at the cut's moment, including those that an increment leaves out. */
  readonly whole: CellSource
  /** The `since` of the next increment. It is opaque, and is saved with the backup. */
  readonly next: Buffer
  /**
   * The longest time for which one of the cut's nodes paused its writes, including any stall of its
   * process. Failed attempts, and nodes whose pause timed out, are not included.
   */
  readonly heldMs: number
  readonly lineage: Lineage
  /** Whether most Raft voters were unreachable. The cut may then lack newly created keyspaces. */
  readonly lacksVoters?: boolean | undefined
  /** Releases the pins. It may be called twice, and never rejects. */
  close(): Promise<void>
}

export interface CutOptions {
  /** The `next` of the previous backup, to get an increment. */
  readonly since?: Buffer | undefined
  /** The keyspaces that the previous backup has. Any other keyspace is read in full. */
  readonly continued?: readonly Pick<SavedKeyspace, 'id'>[] | undefined
  /** Reads only the keyspace with this name, and no users. */
  readonly only?: string | undefined
  /** Allows omitting keyspaces without a quorum, except the default keyspace and `only`. */
  readonly mayLackKeyspaces?: boolean | undefined
  /**
   * Makes the cluster keep its tombstones until the next increment for the repository at this
   * address. An export does not need that.
   */
  readonly keepsTombstonesFor?: string | undefined
  /** Aborts both the taking and the reading of the cut. */
  readonly signal?: AbortSignal | undefined
}
