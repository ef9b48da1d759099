import type { CellSource, Lineage, Moment, SavedKeyspace } from '../cells/cell-source'

/**
 * A snapshot of a cluster at one moment, read from a quorum of each partition's replicas. Each node
 * pins its store's state until `close` is called, or the process that took the cut ends.
 */
export interface Cut extends CellSource, Moment {
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** Whether the cut has only the cells that changed since `CutOptions.since`. */
  readonly isIncrement: boolean
  /** Why the cut has all cells although `since` was given, as a sentence for the user. */
  readonly fullBecause?: string | undefined
  /** All cells at the cut's moment, including those that an increment leaves out. */
  readonly whole: CellSource
  /** Pass this as `CutOptions.since` for the next increment. Opaque; saved with the backup. */
  readonly next: Buffer
  /**
   * Each node pauses its writes for the cut. This is the longest pause, including any stall of the
   * node's process. Failed attempts, and nodes whose pause timed out, are not included.
   */
  readonly heldMs: number
  readonly lineage: Lineage
  /** Whether most Raft voters were unreachable. The cut may then lack newly created keyspaces. */
  readonly lacksVoters?: boolean | undefined
  /** Whether a full restore was unfinished at the cut's moment, as far as the nodes tell. */
  readonly isRestoring?: boolean | undefined
  /** Releases the pins. It may be called twice, and never rejects. */
  close(): Promise<void>
}

export interface CutOptions {
  /** The `next` of the previous backup, to get an increment. */
  readonly since?: Buffer | undefined
  /** The keyspaces that the previous backup has. Any other keyspace is read in full. */
  readonly continued?: readonly Pick<SavedKeyspace, 'id'>[] | undefined
  /** Reads only the keyspace with this name, and omits the user accounts. */
  readonly only?: string | undefined
  /** Allows omitting a keyspace that has no quorum, unless it is the default or `only` names it. */
  readonly mayLackKeyspaces?: boolean | undefined
  /**
   * The address of a backup repository. The cluster keeps its tombstones until that repository's
   * next increment, which needs them. An export leaves this unset.
   */
  readonly keepsTombstonesFor?: string | undefined
  /** Aborts both the taking and the reading of the cut. */
  readonly signal?: AbortSignal | undefined
}
