import { asUnknown, CassioError, sha256Hex } from '@cassiopeia/protocol'
import { decodeCopy } from './bucket/copy-record'
import { type Removal, removalOf } from './commit'
import { Fence } from './fence'
import {
  aliasKey,
  chunkKey,
  copyKey,
  FILES_PREFIX,
  type FileName,
  fileKey,
  ID_BYTES,
  UPLOADS_PREFIX,
  uploadKey,
} from './file-keys'
import { FileReader } from './file-reader'
import type { FileStore, RecordChange } from './file-store'
import { FileWriter, StoredPartDiffers, tooLarge } from './file-writer'
import { chunkBytesFor, fileBytesMax } from './layout'
import {
  decodeFile,
  decodeUpload,
  encodeFile,
  encodeUpload,
  type FileRecord,
  type UploadRecord,
} from './records'
import { areReplicasFull, withRetries } from './retries'
import { DAY_MS, Uploads, type UploadTerms } from './uploads'

export interface FoundFile {
  readonly sha256: Buffer
  readonly record: FileRecord
}

export interface SweepResult {
  /** How many uploads can still be continued, or ended less than a day ago. */
  readonly kept: number
  readonly removed: number
}

/** `Files.sweep` gives a client this long to finish removing or committing its upload. */
const CLIENT_GRACE_MS = 600_000
/** Limits the upload ids that `resumeOrBegin` tries. Each id in use costs several store calls. */
const DERIVED_IDS_MAX = 1_024

/**
 * Files of any size, named by the SHA-256 of their bytes. They are stored in ordinary keys, so they
 * are replicated, repaired and moved like all data. A file is a record plus chunks; a small file
 * fits in its record. An upload has a record too, so that it can be resumed or cleaned up.
 *
 * - `file-writer.ts` stores the chunks of an upload, and `commit.ts` turns the upload into a file.
 * - `uploads.ts` keeps the records of uploads, and removes their chunks.
 * - `fence.ts` makes the deletes of a stalled caller harmless.
 * - `file-reader.ts` reads chunks, and checks them against the hashes of `hash-lists.ts`.
 * - `file-keys.ts`, `records.ts` and `layout.ts` define the format.
 * - `bucket/` has the records of files whose content was moved to S3.
 *
 * @see docs/guides/files.md
 */
export class Files {
  readonly uploads: Uploads

  constructor(private readonly store: FileStore) {
    this.uploads = new Uploads(store)
  }

  /**
   * The maximum size of a file.
   * @throws CassioError CASSIO_CONFIG if the cluster's limit on values is too small for files.
   */
  get bytesMax(): number {
    return fileBytesMax(chunkBytesFor(this.store.valueBytesMax))
  }

  /**
   * Refuses a file that is too large before its bytes are sent.
   * @throws CassioError CASSIO_VALUE_TOO_LARGE.
   */
  checkSize(bytes: number): void {
    if (bytes > this.bytesMax) throw tooLarge(this.bytesMax)
  }

  /** Begins a new file. @throws as `checkSize`, for `terms.size`. */
  writer(terms: Partial<UploadTerms> = {}, id?: Buffer): FileWriter {
    this.checkSize(terms.size ?? 0)
    return new FileWriter(this.store, this.uploads, { type: '', name: '', size: -1, ...terms }, id)
  }

  /**
   * Continues an upload that was cut off.
   *
   * @param from 'start' if the caller sends the whole file again, of which only the missing bytes
   *   are stored; 'end' if it sends only the rest.
   * @returns the file's SHA-256 if the upload has already ended; undefined if there is no such
   *   upload.
   */
  async resume(id: Buffer, from: 'start' | 'end'): Promise<FileWriter | Buffer | undefined> {
    const record = await this.uploads.take(id, this.store.randomBytes(ID_BYTES))
    if (record === undefined) return undefined
    if (record.file.length > 0) return record.file
    const { store, uploads } = this
    if (from === 'start') return FileWriter.again(store, uploads, id, record)
    return FileWriter.behind(store, uploads, id, record).catch((error) =>
      uploads.finishedDespite(error, id, record.writer),
    )
  }

  /**
   * Resumes or begins the upload with an id that the caller has chosen. The caller then sends the
   * whole file.
   *
   * An upload's record expires after a day, but the resulting file's chunks stay under the upload's
   * id. A new upload with the same id would overwrite those chunks, and would delete them if the
   * new upload were abandoned. So if a file still uses an id, the hash of that id is tried as the
   * next id. A repeated call derives the same ids, and finds its upload again.
   *
   * @returns the file's SHA-256 if the upload has already ended.
   */
  async resumeOrBegin(chosen: Buffer, terms: Partial<UploadTerms>): Promise<FileWriter | Buffer> {
    let id = chosen
    for (let count = 0; count < DERIVED_IDS_MAX; count += 1) {
      // Look for chunks first, and then for the upload's record. In the other order, the chunks of
      // an upload that begins between the two reads would be mistaken for those of a finished file.
      const isTaken = await withRetries(this.store, () => this.isInUse(id))
      const resumed = await this.resume(id, 'start')
      if (resumed !== undefined) return resumed
      if (!isTaken) return this.writer(terms, id)
      id = Buffer.from(sha256Hex(id), 'hex').subarray(0, ID_BYTES)
    }
    const message = `${DERIVED_IDS_MAX} files were uploaded under this upload name`
    throw new CassioError('CASSIO_REFUSED', message, { advice: 'Give each upload its own name.' })
  }

  /**
   * Whether this upload id has a record, as during a removal, or holds a file's content. The content
   * may have been moved to an S3 bucket, so the record of such a copy is checked before the chunk.
   * Reading a chunk may need the bucket, and uploads must work while the bucket is down.
   */
  private async isInUse(id: Buffer): Promise<boolean> {
    const { store } = this
    if ((await store.read(uploadKey(id), 'most')) !== undefined) return true
    const copy = await store.read(copyKey(id), 'most')
    // The empty file has no chunk either.
    const digest = copy ? decodeCopy(copy).sha256 : Buffer.from(sha256Hex(''), 'hex')
    const file = await this.find({ hash: 'sha256', digest })
    if (file?.record.upload.equals(id)) return true
    return (await store.read(chunkKey(id, 0), 'most')) !== undefined
  }

  /** Looks up a file. Does not retry, as a failure interrupts no transfer. @throws CassioError. */
  async find({ hash, digest }: FileName): Promise<FoundFile | undefined> {
    const { store } = this
    const sha256 = hash === 'sha256' ? digest : await store.read(aliasKey(digest), 'most')
    if (sha256 === undefined) return undefined
    const found = await store.read(fileKey(sha256), 'most')
    return found && { sha256, record: decodeFile(found) }
  }

  /**
   * The file's bytes from `start` up to, but not including, `end`.
   * @throws as `FileReader.read`.
   */
  read({ sha256, record }: FoundFile, start = 0, end = record.size): AsyncGenerator<Buffer, void> {
    const name = { hash: 'sha256', digest: sha256 } as const
    const find = async () => (await withRetries(this.store, () => this.find(name)))?.record
    return new FileReader(this.store, record, find).read(start, end)
  }

  /**
   * Removes one reference to a file. Each upload of the same content has added one. Removing the
   * last reference deletes the file.
   *
   * @returns the number of references left; undefined if there is no such file.
   */
  async remove(name: FileName): Promise<number | undefined> {
    const file = await this.find(name)
    if (file === undefined) return undefined
    try {
      return await this.removeReference(file)
    } catch (error) {
      // Deleting must work on a full disk, as it frees space.
      if (!areReplicasFull(error) || file.record.references > 1) throw error
      const removed = this.removeOnFullDisk(file).catch((next) => Promise.reject(asUnknown(next)))
      if (await removed) return 0
      throw error
    }
  }

  private async removeReference({ sha256, record: known }: FoundFile): Promise<number | undefined> {
    const { store } = this
    const fileAt = fileKey(sha256)
    const aliasAt = aliasKey(known.sha1)
    const { left, removal } = await store.change<{
      readonly left: number | undefined
      readonly removal?: Removal | undefined
    }>([fileAt, aliasAt], ([found, alias]) => {
      const record = found && decodeFile(found)
      if (record === undefined) {
        return { changes: [], result: { left: undefined } }
      }
      const references = record.references - 1
      if (references > 0) {
        const value = encodeFile({ ...record, references })
        return { changes: [{ key: fileAt, value }], result: { left: references } }
      }
      const changes: RecordChange[] = [{ key: fileAt, value: null }]
      // If two files share a SHA-1, the alias may belong to the other file.
      if (alias?.equals(sha256)) changes.push({ key: aliasAt, value: null })
      const gone = removalOf(record, store.wallMs())
      if (gone !== undefined) {
        changes.push({ key: uploadKey(gone.id), value: encodeUpload(gone.record) })
      }
      return { changes, result: { left: 0, removal: gone } }
    })
    // The file is deleted even if this fails: the upload record remains, and a sweep removes the
    // chunks later.
    if (removal !== undefined) {
      await this.uploads.remove(removal.id, removal.record).catch(() => {})
    }
    return left
  }

  /**
   * Deletes a file with one reference while the disks are full. Keys can then only be deleted, one
   * at a time. The file's record is deleted after its chunks, so that an interrupted deletion can
   * be repeated.
   *
   * @returns false if the file was uploaded again meanwhile.
   */
  private async removeOnFullDisk({ sha256, record }: FoundFile): Promise<boolean> {
    const { store } = this
    const gone = removalOf(record, store.wallMs())
    const fileAt = fileKey(sha256)
    const isSame = (found: Buffer | undefined) => {
      const now = found && decodeFile(found)
      return now?.references === 1 && now.upload.equals(record.upload)
    }
    if (gone !== undefined) {
      await this.uploads.removePieces(new Fence(store, gone.id, isSame, fileAt), gone.record)
    }
    const isRemoved = await store.change([fileAt], ([found]) => {
      if (!isSame(found)) return { changes: [], result: found === undefined }
      return { changes: [{ key: fileAt, value: null }], result: true }
    })
    const aliasAt = aliasKey(record.sha1)
    // A failure is harmless: it leaves a SHA-1 alias that points to no file.
    if (isRemoved) await removeIf(store, aliasAt, sha256).catch(() => {})
    return isRemoved
  }

  /** All files, in no particular order. */
  async *list(): AsyncGenerator<FoundFile, void> {
    for await (const { key, value } of this.store.scan(FILES_PREFIX)) {
      yield { sha256: key.subarray(FILES_PREFIX.length), record: decodeFile(value) }
    }
  }

  /**
   * Removes uploads that made no progress for a day, and commits uploads that have all their bytes.
   * Any node may do this at any time.
   *
   * @throws the first failure, after all uploads were handled.
   */
  async sweep(): Promise<SweepResult> {
    const { store } = this
    const nowMs = store.wallMs()
    const failures: unknown[] = []
    let kept = 0
    let removed = 0
    for await (const { key, value } of store.scan(UPLOADS_PREFIX)) {
      try {
        if (await this.sweepOne(key.subarray(UPLOADS_PREFIX.length), value, nowMs)) removed += 1
        else kept += 1
      } catch (error) {
        kept += 1
        failures.push(error)
      }
    }
    if (failures.length > 0) throw failures[0]
    return { kept, removed }
  }

  /** @returns whether the upload was removed. */
  private async sweepOne(id: Buffer, value: Buffer, nowMs: number): Promise<boolean> {
    const record = decodeUpload(value)
    if (isCommitOverdue(record, nowMs)) return this.finishOrDrop(id)
    if (!isAbandoned(record, nowMs)) return false
    if (record.isDropped) await this.uploads.remove(id, record)
    else await this.uploads.drop(id, { activeMs: record.activeMs })
    return true
  }

  /**
   * Completes an upload that has all its bytes, but whose client or node did not finish it.
   * @returns whether the upload was removed instead, because its stored bytes are damaged.
   */
  private async finishOrDrop(id: Buffer): Promise<boolean> {
    const { store, uploads } = this
    const record = await uploads.take(id, store.randomBytes(ID_BYTES))
    if (record === undefined || record.file.length > 0) return false
    try {
      await (await FileWriter.behind(store, uploads, id, record)).finish()
      return false
    } catch (error) {
      if (error instanceof StoredPartDiffers) return uploads.drop(id, { writer: record.writer })
      throw error
    }
  }
}

/** Deletes `key` unless its value has changed. */
function removeIf(store: FileStore, key: Buffer, value: Buffer): Promise<void> {
  return store.change([key], ([found]) => ({
    changes: found?.equals(value) ? [{ key, value: null }] : [],
    result: undefined,
  }))
}

function isAbandoned({ activeMs, isDropped, file }: UploadRecord, nowMs: number): boolean {
  if (file.length > 0 && !isDropped) return false
  return nowMs - activeMs > (isDropped ? CLIENT_GRACE_MS : DAY_MS)
}

/** Whether an upload has all its bytes, but its client has not committed it in time. */
function isCommitOverdue(record: UploadRecord, nowMs: number): boolean {
  const { activeMs, offset, size, file, isDropped } = record
  return !isDropped && file.length === 0 && offset === size && nowMs - activeMs > CLIENT_GRACE_MS
}

/** @throws CassioError CASSIO_INVALID for a media type or a name that no file can have. */
export function checkTerms({ type = '', name = '' }: Partial<UploadTerms>): void {
  const isType =
    type === '' || /^[\w!#$&^.+-]{1,60}\/[\w!#$&^.+-]{1,100}( *;[\x20-\x7e]{1,90})?$/.test(type)
  if (!isType) {
    const shown = JSON.stringify(type.slice(0, 100))
    throw new CassioError('CASSIO_INVALID', `${shown} is not a media type such as image/png`)
  }
  const bytes = Buffer.byteLength(name)
  if (bytes > 255) {
    throw new CassioError('CASSIO_INVALID', `the file's name has ${bytes} bytes, more than 255`)
  }
  // biome-ignore lint/suspicious/noControlCharactersInRegex: these are what it is about.
  if (/[\x00-\x1f\x7f]/.test(name) || !name.isWellFormed()) {
    throw new CassioError(
      'CASSIO_INVALID',
      "the file's name has control characters or damaged text",
    )
  }
}
