import type { CellSource, Moment, SavedKeyspace } from '../cells/cell-source'
import type { Manifest } from './manifest'

/**
 * A point of a repository, merged with the earlier points of its chain. Reading rejects if an
 * object is missing, changed or swapped.
 */
export interface SavedPoint extends CellSource, Moment, Pick<Manifest, 'clockAheadMs'> {
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** Its name in the repository: LINE/CHAIN/POINT. */
  readonly name: string
  /** The size of the cells and files in all those points, before compression. */
  readonly bytes: number
  /** The part of `bytes` that large files have. */
  readonly fileBytes: number
  /**
   * The least `valueBytesMax` of nodes that accept their values. Headers of collections, data types
   * up to their own limit and the keys of files do not count.
   */
  readonly valueBytesMax: number
  /**
   * Whether `chunksOf` has this large file. If not, and it is not in place either, the file was
   * damaged in the cluster.
   */
  hasFile(upload: Buffer): boolean
  /** Whether `isInPlace` holds for any file of the chain. */
  readonly hasFilesInPlace: boolean
  /** Whether the content of this file was left in the cluster's own bucket. */
  isInPlace(upload: Buffer): boolean
  /**
   * The chunks of a large file in their order. They are saved apart from the chains, so `cells`
   * does not have them.
   */
  chunksOf(upload: Buffer): AsyncIterable<Buffer>
}
