import { DEFAULT_KEYSPACE } from '@cassiopeia/protocol'
import type { CellSource, Moment, SavedKeyspace } from '../cells/cell-source'
import type { Manifest } from './manifest'

/**
 * A point (one backup), merged with the earlier backups that it builds on. Reading rejects if an
 * object is missing, changed or swapped.
 */
export interface SavedPoint extends CellSource, Moment, Pick<Manifest, 'clockAheadMs'> {
  readonly keyspaces?: readonly SavedKeyspace[] | undefined
  /** Its name in the repository: LINE/CHAIN/POINT. */
  readonly name: string
  /** The size of the cells and files in all the merged backups, before compression. */
  readonly bytes: number
  /** The part of `bytes` that is in large files. */
  readonly fileBytes: number
  /**
   * The lowest setting `valueBytesMax` with which nodes accept all saved values. This ignores
   * collection headers, data types within their own size limit, and the keys that store files.
   */
  readonly valueBytesMax: number
  /**
   * Whether `chunksOf` has this large file. If not, the file was either left in the cluster's own
   * bucket (`isInPlace`) or damaged, in the cluster or in the repository.
   */
  hasFile(upload: Buffer): boolean
  /** Whether `isInPlace` holds for any file of the merged backups. */
  readonly hasFilesInPlace: boolean
  /** Whether the content of this file was left in the cluster's own bucket. */
  isInPlace(upload: Buffer): boolean
  /** The chunks of a large file, in order. They are saved separately, so `cells` lacks them. */
  chunksOf(upload: Buffer): AsyncIterable<Buffer>
}

/** Returns the names of a point's tables, each as KEYSPACE.TABLE. */
export function tableNamesOf({ cqlSchemas = [], keyspaces = [] }: Moment): string[] {
  return cqlSchemas.flatMap(({ keyspaceId, tables }) => {
    const keyspace = keyspaces.find(({ id }) => id === keyspaceId)?.name ?? DEFAULT_KEYSPACE
    return tables.map((name) => `${keyspace}.${name}`)
  })
}
