import { aliasKey, copyKey, fileKey, retiredKey, uploadKey } from '../file-keys'
import type { FileStore, RecordChange } from '../file-store'
import { chunksOf } from '../layout'
import { decodeUpload, encodeFile, type FileRecord } from '../records'
import { type CopyRecord, decodeCopy, encodeCopy } from './copy-record'

/**
 * Restores a file from a backup that lacks the file's content and only refers to its *copy*: the
 * objects in an S3 bucket. The caller must have written the file's hash lists.
 *
 * All records change in one transaction, because the nodes *retire* a copy that has no file: they
 * schedule its objects for deletion. The transaction also cancels pending deletions. These exist
 * for the objects if the copy was retired, and for the chunks if deleting the file was interrupted.
 *
 * @param clusterId The cluster of `store`.
 * @returns 'exists' if the cluster has the file; 'gone' if it has deleted the objects, or uses the
 * upload's id for another file.
 * @throws CassioError as `FileStore.change`.
 */
export function linkFile(
  store: Pick<FileStore, 'change'>,
  clusterId: string,
  sha256: Buffer,
  record: FileRecord,
  saved: CopyRecord,
): Promise<'linked' | 'exists' | 'gone'> {
  const fileAt = fileKey(sha256)
  const aliasAt = aliasKey(record.sha1)
  const copyAt = copyKey(saved.upload)
  const retiredAt = retiredKey(saved.upload, saved.id)
  const uploadAt = uploadKey(saved.upload)
  const keys = [fileAt, aliasAt, copyAt, retiredAt, uploadAt]
  return store.change(keys, ([file, alias, current, retired, upload]) => {
    if (file !== undefined) return { changes: [], result: 'exists' }
    const known = [current, retired].map((bytes) => bytes && decodeCopy(bytes))
    const isTaken = known[0]?.id.equals(saved.id) === false
    const isKept = known.some((copy) => copy !== undefined && copy.phase !== 'deleting')
    if (isTaken || (saved.clusterId === clusterId && !isKept)) {
      return { changes: [], result: 'gone' }
    }
    const { storedAtMs, size, chunkBytes } = record
    const next = chunksOf(size, chunkBytes)
    const changes: RecordChange[] = [
      { key: fileAt, value: encodeFile({ ...record, inBucket: true }) },
      { key: copyAt, value: encodeCopy({ ...saved, storedAtMs, phase: 'stored', next }) },
    ]
    if (alias === undefined) changes.push({ key: aliasAt, value: sha256 })
    if (retired !== undefined) changes.push({ key: retiredAt, value: null })
    if (upload && decodeUpload(upload).isDropped) changes.push({ key: uploadAt, value: null })
    return { changes, result: 'linked' }
  })
}
