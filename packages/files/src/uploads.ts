import { asUnknown, CassioError } from '@cassiopeia/protocol'
import { chunkKey, HAS_UPLOADS_KEY, listKey, tailKey, uploadKey } from './file-keys'
import type { FileStore, RecordChange } from './file-store'
import { DIRECT_MAX, hashesPerList } from './layout'
import { decodeUpload, encodeUpload, type UploadRecord } from './records'
import { areReplicasFull, withRetries } from './retries'
import { WritePipeline } from './write-pipeline'

const NOTHING = Buffer.alloc(0)
const CONCURRENT_REMOVALS = 16
export const DAY_MS = 86_400_000
/** How often to rewrite `HAS_UPLOADS_KEY`, a marker that makes old nodes clean up uploads. */
const ANNOUNCE_EVERY_MS = 3_600_000
/** `Files.sweep` gives a client this long to finish removing or committing its upload. */
export const CLIENT_GRACE_MS = 600_000

/** Deletes one key. */
type Remove = (key: Buffer) => Promise<void>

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
  private announcedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly store: FileStore) {}

  /** @throws CassioError CASSIO_REFUSED when an upload with this id exists. */
  async create(
    id: Buffer,
    writer: Buffer,
    { type, name, size, metadata = '' }: UploadTerms,
    chunkBytes: number,
    reserved: number,
  ): Promise<void> {
    await this.announceUploads()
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
    // A majority read copies the newest version to replicas that lack it, and fails if such a
    // replica's disk is full. So fall back to reading one replica.
    const known = droppable(await store.read(key, 'most').catch(() => store.read(key, 'one')), only)
    if (known !== undefined) await this.removePieces(id, known)
    const removed = await withRetries(store, () =>
      store.change<UploadRecord | undefined>([key], ([found]) => {
        const record = droppable(found, only)
        return { changes: record === undefined ? [] : [{ key, value: null }], result: record }
      }),
    )
    const { reserved = 0, turn = 0 } = known ?? {}
    const hasMore = removed !== undefined && (removed.reserved > reserved || removed.turn > turn)
    if (hasMore) await this.removePieces(id, removed)
    return removed !== undefined
  }

  /**
   * Deletes a dropped upload's data, then its record. If the upload has become a file, the record
   * is kept for a day instead.
   *
   * A sweep may complete a slow removal, and a new upload may then use the same id. So a removal
   * that is late checks the record before it deletes, and ends if the record has changed.
   */
  async remove(id: Buffer, record: UploadRecord): Promise<void> {
    const { store } = this
    const key = uploadKey(id)
    let isOvertaken = false
    let checking: Promise<void> | undefined
    // This is a transaction, because a majority read can fail while one replica's disk is full.
    const check = async () => {
      const decide = ([found]: readonly (Buffer | undefined)[]) => ({
        changes: [],
        result: isSameRemoval(found, record),
      })
      if (await store.change([key], decide)) return
      isOvertaken = true
      throw new Error('another caller has completed this removal')
    }
    try {
      await this.removePieces(id, record, async (piece) => {
        if (store.wallMs() - record.activeMs > CLIENT_GRACE_MS / 2) {
          checking ??= check().finally(() => {
            checking = undefined
          })
          await checking
        }
        await store.remove(piece)
      })
    } catch (error) {
      if (isOvertaken) return
      throw error
    }
    await withRetries(store, () =>
      store.change([key], ([found]) => {
        if (!isSameRemoval(found, record)) return { changes: [], result: undefined }
        if (record.file.length > 0) return keepForADay(key, record, store)
        return { changes: [{ key, value: null }], result: undefined }
      }),
    )
  }

  /** Removes the upload's tails, hash lists and chunks, but not its record. */
  async removePieces(
    id: Buffer,
    { reserved, chunkBytes, turn }: UploadRecord,
    remove?: Remove,
  ): Promise<void> {
    if (turn >= 0) await this.removeTails(id, 0, turn + TAILS_PER_TURN, remove)
    await this.removeLists(id, reserved, chunkBytes, remove)
    await this.removeChunks(id, 0, reserved, remove)
  }

  removeTails(id: Buffer, from: number, to: number, remove?: Remove): Promise<void> {
    return this.removeAll(
      Array.from({ length: to - from }, (_, i) => tailKey(id, from + i)),
      remove,
    )
  }

  /** @param chunks The number of chunks whose hashes the lists hold. */
  removeLists(id: Buffer, chunks: number, chunkBytes: number, remove?: Remove): Promise<void> {
    // A file of up to `DIRECT_MAX` chunks has no hash lists.
    const count = chunks > DIRECT_MAX ? Math.ceil(chunks / hashesPerList(chunkBytes)) : 0
    return this.removeAll(
      Array.from({ length: count }, (_, i) => listKey(id, i)),
      remove,
    )
  }

  async removeChunks(id: Buffer, from: number, to: number, remove?: Remove): Promise<void> {
    for (let number = from; number < to; number += CONCURRENT_REMOVALS) {
      const count = Math.min(CONCURRENT_REMOVALS, to - number)
      await this.removeAll(
        Array.from({ length: count }, (_, i) => chunkKey(id, number + i)),
        remove,
      )
    }
  }

  /** @throws the first failure, after all removals have ended. */
  async removeAll(
    keys: readonly Buffer[],
    remove: Remove = (key) => this.store.remove(key),
  ): Promise<void> {
    const { store } = this
    const removals = new WritePipeline(CONCURRENT_REMOVALS)
    for (const key of keys) {
      await removals.add(() =>
        withRetries(
          store,
          () => remove(key),
          () => !removals.hasFailed,
        ),
      )
    }
    await removals.settled()
  }

  /**
   * Writes `HAS_UPLOADS_KEY`, without which nodes up to 0.4.0 do not sweep uploads. One write an
   * hour is enough, because a sweep deletes the key only if it is a day old and no uploads exist.
   */
  async announceUploads(): Promise<void> {
    const nowMs = this.store.wallMs()
    if (nowMs - this.announcedMs < ANNOUNCE_EVERY_MS) return
    const value = Buffer.alloc(6)
    value.writeUIntBE(Math.floor(nowMs), 0, 6)
    await withRetries(this.store, () => this.store.write(HAS_UPLOADS_KEY, value))
    this.announcedMs = nowMs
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
