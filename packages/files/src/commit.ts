import { CassioError } from '@cassiopeia/protocol'
import { aliasKey, fileKey, uploadKey } from './file-keys'
import type { FileStore, RecordChange } from './file-store'
import { chunksOf } from './layout'
import { decodeFile, encodeFile, encodeUpload, type FileRecord, type UploadRecord } from './records'
import { withRetries } from './retries'
import { droppedRecord, keepForADay, ownedBy } from './uploads'

/** Chunks to be deleted. The upload record that lists them is already written. */
export interface Removal {
  readonly id: Buffer
  readonly record: UploadRecord
}

/** A file that has been uploaded. */
export interface StoredFile {
  readonly sha256: Buffer
  readonly record: FileRecord
  /** Whether the cluster did not have this file before. */
  readonly isNew: boolean
  readonly removals: readonly Removal[]
}

export interface Commit extends Omit<FileRecord, 'storedAtMs'> {
  readonly sha256: Buffer
  readonly writer: Buffer
  /** Default: now. A file that exists keeps its own. */
  readonly storedAtMs?: number | undefined
}

/**
 * Turns an upload into a file. The upload's record changes in the same transaction, so the upload
 * counts once, however often the call is repeated. If the file exists already, the new chunks
 * replace the old ones, which restores any that were lost.
 *
 * @throws CassioError as `FileStore.change`; CASSIO_REFUSED when another writer took over the
 *   upload, or it was removed.
 */
export function commitFile(store: FileStore, given: Commit): Promise<StoredFile> {
  const { sha256, writer, ...content } = given
  const { upload, sha1 } = content
  const hasChunks = upload.length > 0
  const fileAt = fileKey(sha256)
  const aliasAt = aliasKey(sha1)
  const uploadAt = uploadKey(upload)
  const keys = [fileAt, aliasAt, ...(hasChunks ? [uploadAt] : [])]
  const commit = () =>
    store.change<StoredFile>(keys, ([found, alias, uploaded]) => {
      const nowMs = store.wallMs()
      const old = found && decodeFile(found)
      const changes: RecordChange[] = []
      const removals: Removal[] = []
      const remove = (removal: Removal) => {
        const { id, record } = removal
        changes.push({ key: uploadKey(id), value: encodeUpload(record) })
        removals.push(removal)
      }
      if (hasChunks) {
        const owned = ownedBy(writer, uploaded)
        if (owned.file.length > 0) {
          if (old !== undefined) {
            return { changes, result: { sha256, record: old, isNew: false, removals } }
          }
          throw new CassioError('CASSIO_REFUSED', 'the file was stored, and deleted since')
        }
        const ended = { ...owned, file: sha256, reserved: 0, activeMs: nowMs }
        // An earlier writer that was cut off may have left the bytes of a partial chunk.
        if (owned.turn > 0) remove({ id: upload, record: { ...ended, isDropped: true } })
        else changes.push(...keepForADay(uploadAt, ended, store).changes)
      }
      const record: FileRecord = {
        ...content,
        references: (old?.references ?? 0) + content.references,
        type: content.type || (old?.type ?? ''),
        name: content.name || (old?.name ?? ''),
        storedAtMs: old?.storedAtMs ?? content.storedAtMs ?? Math.floor(nowMs),
      }
      changes.push({ key: fileAt, value: encodeFile(record) })
      // Two files can be made to have the same SHA-1: the key keeps naming the first one.
      if (alias === undefined) changes.push({ key: aliasAt, value: sha256 })
      // An id may be used again once its record has expired. The old chunks are then the new ones.
      const replaced = old?.upload.equals(upload) ? undefined : removalOf(old, nowMs)
      // A client that repeats the end of the replaced upload still gets its result.
      if (replaced !== undefined) {
        const { id, record: dropped } = replaced
        remove({ id, record: { ...dropped, size: record.size, file: sha256 } })
      }
      return { changes, result: { sha256, record, isNew: old === undefined, removals } }
    })
  // A file without chunks has no upload record, so a second attempt would count it twice.
  return hasChunks ? withRetries(store, commit) : commit()
}

/**
 * The chunks of a replaced or deleted file that must still be removed; undefined if it had no
 * chunks.
 */
export function removalOf(old: FileRecord | undefined, nowMs: number): Removal | undefined {
  if (old === undefined || old.upload.length === 0) return undefined
  const { upload: id, size, chunkBytes } = old
  return { id, record: droppedRecord(chunksOf(size, chunkBytes), chunkBytes, nowMs) }
}
