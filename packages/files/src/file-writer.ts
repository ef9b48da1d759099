import { CassioError } from '@cassiopeia/protocol'
import { commitFile, type StoredFile } from './commit'
import { Fence } from './fence'
import { chunkKey, ID_BYTES, tailKey, uploadKey } from './file-keys'
import type { FileStore } from './file-store'
import { HashListWriter } from './hash-lists'
import { FileSum, HashChain, isSameChain } from './hashes'
import { chunkBytesFor, chunksOf, fileBytesMax, inlineBytesMax } from './layout'
import { decodeUpload, type UploadRecord } from './records'
import { withRetries } from './retries'
import {
  type Checkpoint,
  DAY_MS,
  isGone,
  TAILS_PER_TURN,
  type Uploads,
  type UploadTerms,
  writableBy,
} from './uploads'
import { WritePipeline } from './write-pipeline'

const CONCURRENT_WRITES = 4
/**
 * An upload's record *reserves* chunk numbers before they are used, so that cleanup can find every
 * chunk. Numbers are reserved in batches of this size, whenever only half a batch is left.
 */
const RESERVED_CHUNKS = 64
/**
 * A writer that was idle this long checks that its upload still exists before it writes again,
 * because an idle upload is removed after a day.
 */
const STALE_MS = DAY_MS / 2
const NOTHING = Buffer.alloc(0)

/** The stored part of an upload is gone, or differs from the bytes that it should have. */
export class StoredPartDiffers extends CassioError {}

interface Failure {
  readonly error: unknown
}

/**
 * Writes one upload. It takes a file's bytes in order, in pieces of any size, and stores them as
 * chunks. It holds in memory only the chunk being filled and the chunks being written. When an
 * upload is suspended, its partial last chunk (the "tail") is stored under a separate "tail key".
 *
 * A writer is created in one of three ways:
 * - The constructor begins a new upload.
 * - `again` resumes an upload whose caller sends the whole file again. Bytes that are already
 *   stored are only hashed.
 * - `behind` resumes an upload whose caller sends only the rest. The hashes of the whole file need
 *   the earlier bytes too, so `finish` reads those back.
 */
export class FileWriter {
  /** The offset in the file of the next byte that `write` expects. */
  position = 0
  private readonly chunkBytes: number
  private chunk: Buffer | undefined
  private filled = 0
  private readonly spare: Buffer[] = []
  private chain = new HashChain()
  private sum: FileSum | undefined = new FileSum()
  private readonly lists: HashListWriter
  private readonly pipeline = new WritePipeline(CONCURRENT_WRITES)
  private saving: Promise<void> | undefined
  private failure: Failure | undefined
  /** The upload's record when this writer resumed it; undefined for a new upload. */
  private known: UploadRecord | undefined
  private reserved = 0
  private saved: Checkpoint = { offset: 0, chain: NOTHING, tail: NOTHING, tailTurn: -1 }
  private savedMs = 0
  /** Tail keys are numbered. This writer uses `turn` and `turn + 1`, and no other writer does. */
  private turn = 0
  /** Whether others know the upload's id, and so can take the upload over. */
  private readonly isShared: boolean
  readonly id: Buffer

  constructor(
    private readonly store: FileStore,
    private readonly uploads: Uploads,
    private readonly terms: UploadTerms,
    id?: Buffer,
    /** This writer's id. The upload's record names the one writer that may continue. */
    readonly writer: Buffer = store.randomBytes(ID_BYTES),
    chunkBytes: number = chunkBytesFor(store.valueBytesMax),
  ) {
    this.chunkBytes = chunkBytes
    this.isShared = id !== undefined
    this.id = id ?? store.randomBytes(ID_BYTES)
    this.lists = new HashListWriter((key, list) => this.put(key, list), this.id, chunkBytes)
  }

  /** Resumes an upload from its first byte. `record` comes from `Uploads.take`. */
  static again(store: FileStore, uploads: Uploads, id: Buffer, record: UploadRecord): FileWriter {
    const { writer, chunkBytes, reserved } = record
    const file = new FileWriter(store, uploads, record, id, writer, chunkBytes)
    file.known = record
    file.saved = record
    file.turn = record.turn
    file.savedMs = record.activeMs
    file.reserved = reserved
    return file
  }

  /** Resumes after the stored bytes. @throws CassioError CASSIO_CORRUPT if the tail is damaged. */
  static async behind(
    store: FileStore,
    uploads: Uploads,
    id: Buffer,
    record: UploadRecord,
  ): Promise<FileWriter> {
    const file = FileWriter.again(store, uploads, id, record)
    const { offset, chain, chunkBytes, tail } = record
    if (offset === 0) return file
    file.sum = undefined
    file.position = offset
    file.chain = new HashChain(chain)
    const rest = offset % chunkBytes
    if (rest > 0) {
      const bytes = await readStored(store, tailKey(id, record.tailTurn), rest)
      file.chunk = file.newChunk()
      file.filled = bytes.copy(file.chunk)
      file.chain.update(bytes)
      if (!file.chain.state.tail.equals(tail)) throw damaged()
    }
    return file
  }

  /** Writes the upload's record, so that the upload can be resumed even before its first byte. */
  async open(): Promise<void> {
    if (this.reserved > 0) return
    const { id, writer, terms, chunkBytes } = this
    await this.uploads.create(id, writer, terms, chunkBytes, RESERVED_CHUNKS)
    this.reserved = RESERVED_CHUNKS
    this.savedMs = this.store.wallMs()
  }

  /**
   * Takes the next bytes. This may wait for earlier writes; once it resolves, the caller may reuse
   * `part`.
   *
   * @throws CassioError as the store's writes do; CASSIO_VALUE_TOO_LARGE; CASSIO_REFUSED when a
   * resumed upload gets other bytes than the first time.
   */
  async write(part: Buffer): Promise<void> {
    const { chunkBytes, terms } = this
    const bytesMax = fileBytesMax(chunkBytes)
    if (this.position + part.length > bytesMax) throw tooLarge(bytesMax)
    checkAnnounced(this.position + part.length, terms.size)
    const storedBytes = this.known?.offset ?? 0
    for (let at = 0; at < part.length; ) {
      this.chunk ??= this.newChunk()
      const untilStoredEnd =
        this.position < storedBytes ? storedBytes - this.position : Number.POSITIVE_INFINITY
      const piece = part.subarray(at, at + Math.min(chunkBytes - this.filled, untilStoredEnd))
      this.filled += piece.copy(this.chunk, this.filled)
      this.chain.update(piece)
      this.sum?.update(piece)
      this.position += piece.length
      at += piece.length
      if (this.filled === chunkBytes) await this.endChunk()
      if (this.position === storedBytes) this.checkSameBytes()
    }
  }

  /**
   * Ends the upload, and makes it a file that others can read.
   *
   * @param wanted The expected SHA-256. It is checked only if this writer was given the whole file.
   * @param storedAtMs For a restored file, when it was first stored. Default: now.
   * @throws as `write`; the upload can then still be continued.
   */
  async finish(references = 1, wanted?: Buffer, storedAtMs?: number): Promise<StoredFile> {
    const { store, terms, position, id, writer, chunkBytes } = this
    if (position < Math.max(terms.size, this.known?.offset ?? 0)) {
      throw new CassioError(
        'CASSIO_INVALID',
        `the file ends after ${position} bytes: some are missing`,
      )
    }
    const { sum } = this
    if (sum === undefined) return this.finishByReadingBack(references)
    const hashes = sum.finish()
    if (wanted !== undefined && !wanted.equals(hashes.sha256)) throw hashMismatch(hashes.sha256)
    const common = { ...terms, references, storedAtMs, size: position, chunkBytes, ...hashes }
    if (this.reserved === 0 && position <= inlineBytesMax(chunkBytes)) {
      const pieces = Buffer.from(this.chunk?.subarray(0, this.filled) ?? NOTHING)
      return commitFile(store, { ...common, pieces, upload: NOTHING, writer })
    }
    if (this.filled > 0) await this.endChunk()
    const pieces = await this.lists.finish()
    await this.settled()
    // An earlier writer may have sent a longer file.
    if (terms.size < 0 && this.known !== undefined) {
      const fence = new Fence(store, id, (found) => Boolean(writableBy(writer, found)))
      await this.uploads.removeChunks(fence, chunksOf(position, chunkBytes), this.known.reserved)
    }
    const file = await commitFile(store, { ...common, pieces, upload: id, writer })
    // If this fails, the upload records remain, and `Files.sweep` removes the chunks later.
    for (const removal of file.removals) {
      await this.uploads.remove(removal.id, removal.record).catch(() => {})
    }
    return file
  }

  /** Whether this suspended writer can continue the upload: no other writer has taken it over. */
  goesOn({ writer, offset }: UploadRecord): boolean {
    return writer.equals(this.writer) && offset === this.position
  }

  /**
   * Stores what has arrived, so that this or another writer can continue the upload.
   * @returns the offset from which to continue.
   */
  async suspend(): Promise<number> {
    const known = this.known?.offset ?? 0
    if (this.position < known) return known
    await this.open()
    const { id, chunk, filled, position, writer, turn } = this
    try {
      await this.settled()
      // A writer has two tail keys. Use the one that the record does not name, so that the
      // previous tail stays valid until the record changes.
      const tailTurn = this.saved.tailTurn === turn ? turn + 1 : turn
      // Do not use the chunk's key: another writer may already have stored the full chunk there.
      if (filled > 0) await this.put(tailKey(id, tailTurn), chunk!.subarray(0, filled))
      const checkpoint = { offset: position, ...this.chain.state, tailTurn }
      await this.uploads.mark(id, writer, checkpoint, this.reserved)
      this.saved = checkpoint
      // The upload may stay suspended for long: free the buffers.
      this.spare.length = 0
    } catch (error) {
      await this.leave().catch(() => {})
      throw error
    }
    return position
  }

  /** Removes what was stored, unless another writer has taken over the upload. */
  async cancel(): Promise<void> {
    await this.settled().catch(() => {})
    if (this.reserved === 0) return
    if (!(await this.uploads.drop(this.id, { writer: this.writer }))) await this.leave()
  }

  /**
   * Cleans up after a failure. Waits for this writer's writes in progress. If the upload was
   * finished or removed meanwhile, deletes what those writes may have left behind.
   */
  async leave(): Promise<void> {
    const { store, uploads, id, saved, chunkBytes, position } = this
    await this.settled().catch(() => {})
    if (this.reserved === 0) return
    const hasEnded = (found: Buffer | undefined) => {
      const record = found && decodeUpload(found)
      return isGone(record) || record.file.length > 0
    }
    // Until then, the record may name a tail of this writer.
    if (!hasEnded(await store.read(uploadKey(id), 'most'))) return
    await uploads.removeTails(new Fence(store, id, hasEnded), this.turn, this.turn + TAILS_PER_TURN)
    // After a long time, the record may have expired because another writer has finished the file.
    const isRemoved = (found: Buffer | undefined) =>
      isGone(found && decodeUpload(found)) && !(this.isShared && this.isStale)
    const fence = new Fence(store, id, isRemoved)
    const [from, to] = [Math.floor(saved.offset / chunkBytes), chunksOf(position, chunkBytes)]
    await uploads.removeChunks(fence, from, to)
    await uploads.removeLists(fence, to, chunkBytes)
  }

  private get isStale(): boolean {
    return this.store.wallMs() - this.savedMs > STALE_MS
  }

  private newChunk(): Buffer {
    return this.spare.pop() ?? Buffer.allocUnsafeSlow(this.chunkBytes)
  }

  private async endChunk(): Promise<void> {
    const { chunk, filled, chunkBytes } = this
    const number = chunksOf(this.position, chunkBytes) - 1
    // Skip only full chunks that an earlier writer stored. A partial one exists only as a tail.
    const isStored = this.position <= (this.known?.offset ?? 0) && filled === chunkBytes
    if (!isStored) await this.reserve(number)
    await this.lists.add(this.chain.endChunk())
    this.chunk = undefined
    this.filled = 0
    if (isStored) {
      this.spare.push(chunk!)
      return
    }
    await this.pipeline.add(async () => {
      await this.put(chunkKey(this.id, number), chunk!.subarray(0, filled))
      this.spare.push(chunk!)
    })
    // No checkpoint at a partial chunk: it ends the file, so no writer could resume after it.
    if (filled === chunkBytes && number >= this.reserved - RESERVED_CHUNKS / 2) {
      this.saving ??= this.saveCheckpoint({
        offset: this.position,
        ...this.chain.state,
        tailTurn: this.saved.tailTurn,
      })
    }
  }

  private put(key: Buffer, bytes: Buffer): Promise<void> {
    const { store, pipeline } = this
    const write = async () => {
      // All writers of an upload use the same keys, so one that was overtaken must not write.
      if (this.isShared) writableBy(this.writer, await store.read(uploadKey(this.id), 'most'))
      await store.write(key, bytes)
    }
    return withRetries(store, write, () => !pipeline.hasFailed)
  }

  /** Resolves once the upload's record has reserved this chunk number. */
  private async reserve(number: number): Promise<void> {
    await this.open()
    const { isStale } = this
    // Check that the upload still exists: if not, a chunk written now would never be deleted.
    if (isStale) this.saving ??= this.saveCheckpoint(this.saved)
    if (isStale) await this.saving
    while (number >= this.reserved) {
      this.check()
      this.saving ??= this.saveCheckpoint(this.saved)
      await this.saving
    }
    this.check()
  }

  /** Waits for the writes in progress, then saves `checkpoint` and reserves more chunks. */
  private async saveCheckpoint(checkpoint: Checkpoint): Promise<void> {
    const reserved = this.reserved + RESERVED_CHUNKS
    try {
      await this.pipeline.settled()
      await this.uploads.mark(this.id, this.writer, checkpoint, reserved)
      this.saved = checkpoint
      this.savedMs = this.store.wallMs()
      this.reserved = reserved
    } catch (error) {
      this.failure ??= { error }
    } finally {
      this.saving = undefined
    }
  }

  private async settled(): Promise<void> {
    await this.pipeline.settled()
    await this.saving
    this.check()
  }

  private check(): void {
    if (this.failure !== undefined) throw this.failure.error
  }

  /** Checks that the caller of a resumed upload has resent the same bytes as are stored. */
  private checkSameBytes(): void {
    if (this.known === undefined || this.sum === undefined) return
    if (isSameChain(this.known, this.chain.state)) return
    const message = 'this is not the file that was partly uploaded before'
    throw new StoredPartDiffers('CASSIO_REFUSED', message, { advice: 'Begin a new upload.' })
  }

  /** Finishes a `behind` upload by reading its stored bytes back, to hash the whole file. */
  private async finishByReadingBack(references: number): Promise<StoredFile> {
    const { store, uploads, id, chunkBytes } = this
    const size = await this.suspend()
    const record = await uploads.take(id, this.writer)
    if (record === undefined) throw new CassioError('CASSIO_REFUSED', 'the upload was removed')
    const whole = FileWriter.again(store, uploads, id, record)
    for (let from = 0; from < size; from += chunkBytes) {
      const length = Math.min(chunkBytes, size - from)
      const isFull = length === chunkBytes
      const key = isFull ? chunkKey(id, from / chunkBytes) : tailKey(id, record.tailTurn)
      await whole.write(await readStored(store, key, length))
    }
    return whole.finish(references)
  }
}

/** Reads bytes that the upload stored before. Damage shows later, when the hashes are compared. */
async function readStored(store: FileStore, key: Buffer, length: number): Promise<Buffer> {
  const bytes = await withRetries(store, () => store.read(key, 'most'))
  if (bytes?.length === length) return bytes
  throw damaged()
}

function damaged(): CassioError {
  return new StoredPartDiffers('CASSIO_CORRUPT', 'the part that was uploaded before is gone', {
    advice: 'Begin a new upload.',
  })
}

function hashMismatch(sha256: Buffer): CassioError {
  const message = `the file that arrived is not the one announced: its SHA-256 is ${sha256.toString('hex')}`
  return new CassioError('CASSIO_INVALID', message, { advice: 'Send it again.' })
}

/** @throws CassioError CASSIO_INVALID if `bytes` exceeds the size, which is -1 if unknown. */
export function checkAnnounced(bytes: number, size: number): void {
  if (size < 0 || bytes <= size) return
  throw new CassioError('CASSIO_INVALID', `more bytes were sent than the ${size} announced`)
}

export function tooLarge(bytesMax: number): CassioError {
  const message = `a file may have at most ${bytesMax} bytes`
  return new CassioError('CASSIO_VALUE_TOO_LARGE', message, {
    advice: 'A higher --value-bytes-max allows larger files.',
  })
}
