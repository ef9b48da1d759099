import type { CellSource, Lineage, Moment, SavedKeyspace } from '../cells/cell-source'

/**
 * The pinned stores of a cluster at one moment, read from a quorum of each partition's replicas.
 * The pins stay until `close`, or until the process ends.
 */
export interface Cut extends CellSource, Moment {
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** Whether the cut has only the cells that changed since `CutOptions.since`. */
  readonly isIncrement: boolean
  /** Why the cut is a full one although `since` was given, as a sentence for the user. */
  readonly fullBecause?: string | undefined
  /** All cells of the moment, also those that an increment leaves out. */
  readonly whole: CellSource
  /** The `since` of the next increment. It is opaque, and is saved with the point. */
  readonly next: Buffer
  /**
   * The longest time for which one of the cut's nodes held its writes, with any stall of its
   * process. Failed attempts, and nodes that ended their holds themselves, are not included.
   */
  readonly heldMs: number
  readonly lineage: Lineage
  /** Whether most voters were away. They may have created keyspaces that the cut lacks. */
  readonly lacksVoters?: boolean | undefined
  /** Ends the pins. It may be called twice, and never rejects. */
  close(): Promise<void>
}

export interface CutOptions {
  /** The `next` of the previous point, to get an increment. */
  readonly since?: Buffer | undefined
  /** The keyspaces that the previous point has. All cells of the others are read. */
  readonly continued?: readonly Pick<SavedKeyspace, 'id'>[] | undefined
  /** Reads only the keyspace with this name, and no users. */
  readonly only?: string | undefined
  /**
   * Leaves out the keyspaces that lack a quorum, except for the default one and `only`. `lacking`
   * names them.
   */
  readonly mayLackKeyspaces?: boolean | undefined
  /**
   * The address of the repository for whose next increment the cluster keeps its tombstones. An
   * export needs none.
   */
  readonly keepsTombstonesFor?: string | undefined
  /** Also ends the reading of the cut. */
  readonly signal?: AbortSignal | undefined
}
