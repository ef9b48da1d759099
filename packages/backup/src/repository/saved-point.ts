import type { CellSource, Moment } from '../cells/cell-source'

/**
 * A point of a repository, merged with the earlier points of its chain. Reading rejects if an
 * object is missing, changed or swapped.
 */
export interface SavedPoint extends CellSource, Moment {
  /** Its name in the repository: CLUSTER/CHAIN/POINT. */
  readonly name: string
  /** The size of the cells and files in all those points, before compression. */
  readonly bytes: number
  /** The size of the largest value in them, except for the headers of collections. */
  readonly valueBytesMax: number
  /**
   * The chunks of a large file in their order. They are saved apart from the chains, so `cells`
   * does not have them.
   */
  chunksOf(upload: Buffer): AsyncIterable<Buffer>
}
