import { asUnknown, CassioError } from '@cassiopeia/protocol'
import { Fence } from './fence'
import { chunkKey, listKey, tailKey, uploadKey } from './file-keys'
import type { FileStore, RecordChange } from './file-store'
import { DIRECT_MAX, hashesPerList } from './layout'
import { decodeUpload, encodeUpload, type UploadRecord } from './records'
import { areReplicasFull, withRetries } from './retries'
import { WritePipeline } from './write-pipeline'

const NOTHING = Buffer.alloc(0)
const CONCURRENT_REMOVALS = 16
export const DAY_MS = 86_400_000

/**
 * Each writer of an upload has this many keys for the *tail*: the bytes after the last full chunk.
 * The writer alternates between them, so that it never overwrites the tail that the upload's record
 * names. The record's `turn` is the number of the writer's first tail key.
 */
export const TAILS_PER_TURN = 2

/** The point up to which an upload is stored. */
export type Checkpoint = Pick<UploadRecord, 'offset' | 'chain' | 'tail' | 'tailTurn'>

/** A caller's description of a file, given before its content. */
export interface UploadTerms {
  /** Media type. */
  readonly type: string
  readonly name: string
  /** In bytes; -1 if not known yet. */
  readonly size: number
  /** Opaque text about the file, which is returned unchanged. */
  readonly metadata?: string
}

/**
 * Manages the records of uploads. A record is written before the upload's first chunk, and is
 * deleted only after the chunks were deleted. So chunks that belong to no file can always be found.
 */
export class Uploads {
  constructor(private readonly store: FileStore) {}

  /** @throws CassioError CASSIO_REFUSED when an upload with this id exists. */
  async create(
    id: Buffer,
    writer: Buffer,
    { type, name, size, metadata = '' }: UploadTerms,
    chunkBytes: number,
    reserved: number,
  ): Promise<void> {
    const record: UploadRecord = {
      activeMs: this.store.wallMs(),
      chunkBytes,
      size,
      type,
      name,
      reserved,
      writer,
      offset: 0,
      chain: NOTHING,
      tail: NOTHING,
      turn: 0,
      tailTurn: 0,
      file: NOTHING,
      isDropped: false,
      metadata,
    }
    const key = uploadKey(id)
    await withRetries(this.store, () =>
      this.store.change([key], ([found]) => {
        // A record with our writer's id is no conflict: an earlier attempt of this call wrote it.
        const isOther = found !== undefined && !decodeUpload(found).writer.equals(writer)
        if (isOther) throw new CassioError('CASSIO_REFUSED', 'an upload with this id exists')
        return { changes: [{ key, value: encodeUpload(record) }], result: undefined }
      }),
    )
  }

  async find(id: Buffer): Promise<UploadRecord | undefined> {
    const found = await withRetries(this.store, () => this.store.read(uploadKey(id), 'most'))
    const record = found && decodeUpload(found)
    return isGone(record) ? undefined : record
  }

  /**
   * Explains a writer's failure. Several callers may finish a complete upload under one writer id,
   * and the first of them makes the others fail.
   * @returns the file's SHA-256 if `writer` has finished the upload. @throws `error` otherwise.
   */
  async finishedDespite(error: unknown, id: Buffer, writer: Buffer): Promise<Buffer> {
    const found = await this.store.read(uploadKey(id), 'most').catch(() => undefined)
    const record = found && decodeUpload(found)
    if (record?.writer.equals(writer) && record.file.length > 0) return record.file
    throw error
  }

  /**
   * Makes `writer` the only writer that may continue the upload. An upload that has all its bytes
   * keeps its writer's id, so that a repeat does not stop a long finish. The first to commit wins.
   * @returns the upload's record; undefined if there is no such upload.
   */
  take(id: Buffer, writer: Buffer): Promise<UploadRecord | undefined> {
    const key = uploadKey(id)
    return withRetries(this.store, () =>
      this.store.change([key], ([found]) => {
        const record = found && decodeUpload(found)
        if (isGone(record)) return { changes: [], result: undefined }
        const { file, offset, size, turn } = record
        if (file.length > 0 || offset === size) return { changes: [], result: record }
        // If `writer` owns the upload already, as after a retry of this call, it keeps its tail
        // keys.
        const next = record.writer.equals(writer) ? turn : turn + TAILS_PER_TURN
        const taken = { ...record, writer, turn: next, activeMs: this.store.wallMs() }
        return { changes: [{ key, value: encodeUpload(taken) }], result: taken }
      }),
    )
  }

  /**
   * Records that all bytes up to `checkpoint` are stored.
   * @throws CassioError CASSIO_REFUSED when another writer has taken over.
   */
  async mark(id: Buffer, writer: Buffer, checkpoint: Checkpoint, reserved: number): Promise<void> {
    const { offset, chain, tail, tailTurn } = checkpoint
    const key = uploadKey(id)
    await withRetries(this.store, () =>
      this.store.change([key], ([found]) => {
        const record = writableBy(writer, found)
        const activeMs = this.store.wallMs()
        const next = { ...record, activeMs, offset, chain, tail, tailTurn, reserved }
        return { changes: [{ key, value: encodeUpload(next) }], result: undefined }
      }),
    )
  }

  /**
   * Aborts an upload, and removes what it stored.
   *
   * @param only Conditions. Each field that is given must equal that field of the upload's record.
   * @returns whether an upload was dropped.
   */
  async drop(id: Buffer, only: DropTerms = {}): Promise<boolean> {
    const key = uploadKey(id)
    let dropped: UploadRecord | undefined
    try {
      dropped = await withRetries(this.store, () =>
        this.store.change<UploadRecord | undefined>([key], ([found]) => {
          const record = droppable(found, only)
          if (record === undefined) return { changes: [], result: undefined }
          const next = { ...record, isDropped: true }
          return { changes: [{ key, value: encodeUpload(next) }], result: next }
        }),
      )
    } catch (error) {
      if (areReplicasFull(error)) return this.dropOnFullDisk(id, only)
      throw error
    }
    if (dropped !== undefined) {
      await this.remove(id, dropped).catch((error) => Promise.reject(asUnknown(error)))
    }
    return dropped !== undefined
  }

  /**
   * Drops an upload while the disks are full, perhaps because of this very upload. Keys can then be
   * deleted but not written. The record is deleted last, so that an interrupted removal is
   * completed later. No writer can take over the upload meanwhile, as that would be a write.
   */
  private async dropOnFullDisk(id: Buffer, only: DropTerms): Promise<boolean> {
    const { store } = this
    const key = uploadKey(id)
    // One replica may have missed the commit, and a majority read can fail on a full disk.
    const known = await store.change([key], ([found]) => ({
      changes: [],
      result: droppable(found, only),
    }))
    const fence = new Fence(store, id, (found) => droppable(found, only) !== undefined)
    if (known !== undefined) await this.removePieces(fence, known)
    const removed = await withRetries(store, () =>
      store.change<UploadRecord | undefined>([key], ([found]) => {
        const record = droppable(found, only)
        return { changes: record === undefined ? [] : [{ key, value: null }], result: record }
      }),
    )
    const { reserved = 0, turn = 0 } = known ?? {}
    const hasMore = removed !== undefined && (removed.reserved > reserved || removed.turn > turn)
    if (hasMore) await this.removePieces(new Fence(store, id, (found) => !found), removed)
    return removed !== undefined
  }

  /**
   * Deletes a dropped upload's data, then its record. If the upload has become a file, the record
   * is kept for a day instead.
   */
  async remove(id: Buffer, record: UploadRecord): Promise<void> {
    const { store } = this
    const key = uploadKey(id)
    await this.removePieces(new Fence(store, id, (found) => isSameRemoval(found, record)), record)
    await withRetries(store, () =>
      store.change([key], ([found]) => {
        if (!isSameRemoval(found, record)) return { changes: [], result: undefined }
        if (record.file.length > 0) return keepForADay(key, record, store)
        return { changes: [{ key, value: null }], result: undefined }
      }),
    )
  }

  /** Removes the upload's tails, hash lists and chunks, but not its record. */
  async removePieces(fence: Fence, { reserved, chunkBytes, turn }: UploadRecord): Promise<void> {
    if (turn >= 0) await this.removeTails(fence, 0, turn + TAILS_PER_TURN)
    await this.removeLists(fence, reserved, chunkBytes)
    await this.removeChunks(fence, 0, reserved)
  }

  removeTails(fence: Fence, from: number, to: number): Promise<void> {
    return this.removeAll(fence, tailKey, from, to)
  }

  /** @param chunks The number of chunks whose hashes the lists hold. */
  removeLists(fence: Fence, chunks: number, chunkBytes: number): Promise<void> {
    // A file of up to `DIRECT_MAX` chunks has no hash lists.
    const count = chunks > DIRECT_MAX ? Math.ceil(chunks / hashesPerList(chunkBytes)) : 0
    return this.removeAll(fence, listKey, 0, count)
  }

  removeChunks(fence: Fence, from: number, to: number): Promise<void> {
    return this.removeAll(fence, chunkKey, from, to)
  }

  private async removeAll(
    fence: Fence,
    keyOf: typeof chunkKey,
    from: number,
    to: number,
  ): Promise<void> {
    const { store } = this
    const removals = new WritePipeline(CONCURRENT_REMOVALS)
    for (let number = from; number < to; number += 1) {
      await removals.add(() =>
        withRetries(
          store,
          () => fence.remove(keyOf(fence.id, number)),
          () => !removals.hasFailed,
        ),
      )
    }
    await removals.settled()
  }
}

/** Whether the stored record still asks for the removal that `record` describes. */
function isSameRemoval(found: Buffer | undefined, record: UploadRecord): boolean {
  if (found === undefined) return false
  const { isDropped, activeMs, reserved } = decodeUpload(found)
  return isDropped && activeMs === record.activeMs && reserved === record.reserved
}

type DropTerms = Partial<Pick<UploadRecord, 'activeMs' | 'writer'>>

/** Returns the record if the upload meets `only`, and has not become a file. */
function droppable(found: Buffer | undefined, only: DropTerms): UploadRecord | undefined {
  const record = found && decodeUpload(found)
  if (record === undefined || record.file.length > 0) return undefined
  const { activeMs = record.activeMs, writer = record.writer } = only
  return record.activeMs === activeMs && record.writer.equals(writer) ? record : undefined
}

/** The upload's record, if `writer` still owns it. @throws CassioError CASSIO_REFUSED. */
export function ownedBy(writer: Buffer, found: Buffer | undefined): UploadRecord {
  const record = found && decodeUpload(found)
  if (isGone(record)) {
    throw new CassioError('CASSIO_REFUSED', 'the upload was removed meanwhile')
  }
  if (record.writer.equals(writer)) return record
  throw new CassioError('CASSIO_REFUSED', 'another writer has taken over this upload')
}

/** As `ownedBy`, but also refuses an upload that has become a file. */
export function writableBy(writer: Buffer, found: Buffer | undefined): UploadRecord {
  const record = ownedBy(writer, found)
  if (record.file.length === 0) return record
  throw new CassioError('CASSIO_REFUSED', 'another writer has finished this upload')
}

/** Whether the upload can neither be continued nor report its result. */
export function isGone(
  record: UploadRecord | undefined,
): record is undefined | (UploadRecord & { isDropped: true }) {
  return record === undefined || (record.isDropped && record.file.length === 0)
}

/** Keeps a committed upload's record for a day, for clients that missed the answer. */
export function keepForADay(
  key: Buffer,
  record: UploadRecord,
  store: Pick<FileStore, 'wallMs'>,
): { readonly changes: readonly RecordChange[]; readonly result: undefined } {
  const value = encodeUpload({ ...record, isDropped: false })
  const expiresAtMs = Math.floor(store.wallMs()) + DAY_MS
  return { changes: [{ key, value, expiresAtMs }], result: undefined }
}

/** Makes up the record of a dropped upload, so that a deleted file's chunks get removed. */
export function droppedRecord(chunks: number, chunkBytes: number, nowMs: number): UploadRecord {
  return {
    activeMs: nowMs,
    chunkBytes,
    size: -1,
    type: '',
    name: '',
    reserved: chunks,
    offset: 0,
    chain: NOTHING,
    tail: NOTHING,
    writer: NOTHING,
    turn: -1,
    tailTurn: 0,
    file: NOTHING,
    isDropped: true,
    metadata: '',
  }
}
