import { CassioError } from '@cassiopeia/protocol'
import { aliasKey, fileKey, uploadKey } from './file-keys'
import type { FileStore, RecordChange } from './file-store'
import { chunksOf } from './layout'
import {
  decodeFile,
  decodeUpload,
  encodeFile,
  encodeUpload,
  type FileRecord,
  type UploadRecord,
} from './records'
import { withRetries } from './retries'
import { droppedRecord, keepForADay, ownedBy } from './uploads'

/** An upload whose chunks are to be deleted. Its record is already marked with `isDropped`. */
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
  /** The id of the writer that commits. It must still own the upload. */
  readonly writer: Buffer
  /** Defaults to now. A file that already exists keeps its original time. */
  readonly storedAtMs?: number | undefined
}

/**
 * Turns a finished upload into a file, and adds to the file's count of references. One transaction
 * writes the file's record and marks the upload as done, so a repeated call adds no second
 * reference. If the file already exists, the new chunks replace the old ones. That repairs a file
 * that has lost chunks.
 *
 * @throws CassioError as `FileStore.change`; CASSIO_REFUSED when another writer has taken over the
 * upload, or the upload was removed.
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
        const known = uploaded && decodeUpload(uploaded)
        // The record names no writer once a later upload of the file has replaced the chunks.
        const isReplaced = known?.writer.length === 0 && known.file.equals(sha256)
        const owned = isReplaced ? known : ownedBy(writer, uploaded)
        if (owned.file.length > 0) {
          if (old !== undefined) {
            return { changes, result: { sha256, record: old, isNew: false, removals } }
          }
          throw new CassioError('CASSIO_REFUSED', 'the file was stored, and deleted since')
        }
        const ended = { ...owned, file: sha256, reserved: 0, activeMs: nowMs }
        // `turn` rises when a new writer takes over. Delete any partial chunk that an old one left.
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
      // An alias maps a SHA-1 to a file. SHA-1 collisions can be constructed, so an existing alias
      // is never overwritten.
      if (alias === undefined) changes.push({ key: aliasAt, value: sha256 })
      // This upload may have the same id as the old file's upload, since an id can be reused once
      // its record expires. Old and new chunks then have the same keys, and must not be deleted.
      const replaced = old?.upload.equals(upload) ? undefined : removalOf(old, nowMs)
      // The replaced upload's client may still retry its commit, so keep the result in its record.
      if (replaced !== undefined) {
        const { id, record: dropped } = replaced
        remove({ id, record: { ...dropped, size: record.size, file: sha256 } })
      }
      return { changes, result: { sha256, record, isNew: old === undefined, removals } }
    })
  // A file without chunks is not retried: no upload record would prevent a second reference.
  return hasChunks ? withRetries(store, commit) : commit()
}

/** Returns the removal of a replaced or deleted file's chunks; undefined if it had none. */
export function removalOf(old: FileRecord | undefined, nowMs: number): Removal | undefined {
  if (old === undefined || old.upload.length === 0) return undefined
  const { upload: id, size, chunkBytes } = old
  return { id, record: droppedRecord(chunksOf(size, chunkBytes), chunkBytes, nowMs) }
}
