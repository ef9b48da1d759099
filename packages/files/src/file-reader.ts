import { CassioError, errorToWire } from '@cassiopeia/protocol'
import { chunkKey } from './file-keys'
import type { FileStore, ReadScope } from './file-store'
import { HashListReader } from './hash-lists'
import { matches } from './hashes'
import { chunksOf } from './layout'
import type { FileRecord } from './records'
import { withRetries } from './retries'

/** Chunks that are read ahead. */
const READ_AHEAD_CHUNKS = 2
/** A bucket takes tens of milliseconds to begin an answer. */
const BUCKET_READ_AHEAD_CHUNKS = 8
/** A chunk never changes, so one replica's copy is enough if its hash is right. */
const READ_SCOPES: readonly ReadScope[] = ['one', 'most', 'all']

/** The chunk no longer exists. The file may be deleted, too. */
class ChunkLost extends Error {}

/**
 * A majority lacks a part, so it was deleted or lost, but a replica that did not answer may still
 * have it. The error has the code and text of the read that asked this replica.
 */
class MajorityLacksPart extends CassioError {
  constructor(failure: CassioError) {
    super(failure.code, failure.message, errorToWire(failure), { cause: failure })
  }
}

/** Whether a read has failed because the file needs a new upload, as far as a majority knows. */
export function isDamagedFile(error: unknown): boolean {
  if (error instanceof MajorityLacksPart) return true
  return error instanceof CassioError && error.code === 'CASSIO_CORRUPT'
}

/** Reads the content of files. Each chunk is checked against its hash before it is returned. */
export class FileReader {
  private lists: HashListReader

  /** @param find Finds the file's current record. */
  constructor(
    private readonly store: FileStore,
    private record: FileRecord,
    private readonly find: () => Promise<FileRecord | undefined>,
  ) {
    this.lists = this.listsOf(record)
  }

  /**
   * The SHA-256 of a chunk; undefined if no replica has its list.
   * @throws CassioError as `read`. The reader cannot be used again then.
   */
  hashOf(chunk: number): Promise<Buffer | undefined> {
    return this.lists.hashOf(chunk).catch((error) => {
      if (error instanceof ChunkLost) return undefined
      throw error
    })
  }

  /**
   * Returns the bytes from `start` up to, but not including, `end`, chunk by chunk.
   *
   * @throws CassioError as reads do; CASSIO_CORRUPT when a part is damaged or missing on all
   *   replicas that answer; CASSIO_REFUSED when the file is deleted during the read.
   */
  async *read(start: number, end: number): AsyncGenerator<Buffer, void> {
    let position = start
    while (position < end) {
      const { upload } = this.record
      try {
        for await (const part of this.parts(position, end)) {
          position += part.length
          yield part
        }
        return
      } catch (error) {
        if (!(error instanceof ChunkLost || error instanceof MajorityLacksPart)) throw error
        // The same file may have been uploaded again: it has new chunks, and the old ones are
        // deleted.
        const found = await this.find()
        if (found === undefined) {
          throw new CassioError('CASSIO_REFUSED', 'the file was deleted while it was read')
        }
        if (found.upload.equals(upload))
          throw error instanceof ChunkLost ? lost(error.message) : error
        this.record = found
        this.lists = this.listsOf(found)
      }
    }
  }

  private async *parts(start: number, end: number): AsyncGenerator<Buffer, void> {
    const { record, lists } = this
    const { chunkBytes, pieces, upload } = record
    if (upload.length === 0) {
      yield pieces.subarray(start, end)
      return
    }
    const aheadMax = record.inBucket ? BUCKET_READ_AHEAD_CHUNKS : READ_AHEAD_CHUNKS
    const ahead: Promise<Buffer>[] = []
    const stop = chunksOf(end, chunkBytes)
    let next = Math.floor(start / chunkBytes)
    for (let number = next; number < stop; number += 1) {
      for (; next < stop && next < number + aheadMax; next += 1) {
        const chunk = this.readChunk(lists, upload, next)
        // The error is thrown when this chunk is awaited.
        chunk.catch(() => {})
        ahead.push(chunk)
      }
      const chunk = await ahead.shift()!
      const from = number * chunkBytes
      yield chunk.subarray(Math.max(0, start - from), Math.min(chunk.length, end - from))
    }
  }

  private listsOf(record: FileRecord): HashListReader {
    const chunks = chunksOf(record.size, record.chunkBytes)
    return new HashListReader(record, chunks, (key, hash) => this.readPart(key, hash))
  }

  private async readChunk(lists: HashListReader, upload: Buffer, number: number): Promise<Buffer> {
    return this.readPart(chunkKey(upload, number), await lists.hashOf(number))
  }

  /**
   * Asks one replica, then a majority, then all, until the right bytes are found. Reads of several
   * replicas also repair those that lack the part.
   * @throws ChunkLost; MajorityLacksPart.
   */
  private async readPart(key: Buffer, hash: Buffer): Promise<Buffer> {
    let failure: unknown
    let isDamaged = false
    let isMissing = false
    for (const scope of READ_SCOPES) {
      let found: Buffer | undefined
      try {
        const read = () => this.store.read(key, scope)
        // Only the majority read is retried. If one replica fails, a majority is asked next;
        // and a read of all fails for as long as any node is down.
        found = await (scope === 'most' ? withRetries(this.store, read) : read())
      } catch (error) {
        failure = error
        continue
      }
      if (scope === 'most') isMissing = found === undefined
      if (found === undefined) continue
      if (this.isIntact(found, hash)) {
        // A replica with a damaged copy takes it for the current version, so a new version is
        // written.
        if (isDamaged) await this.store.write(key, found).catch(() => {})
        return found
      }
      isDamaged = true
    }
    if (isDamaged) throw lost('its hash is wrong')
    // Replicas that did not answer may have it.
    if (isMissing && failure instanceof CassioError) throw new MajorityLacksPart(failure)
    if (failure !== undefined) throw failure
    throw new ChunkLost('no replica has it')
  }

  private isIntact(bytes: Buffer, hash: Buffer): boolean {
    return matches(bytes, hash)
  }
}

function lost(reason: string): CassioError {
  return new CassioError('CASSIO_CORRUPT', `a part of the file cannot be read: ${reason}`, {
    advice: 'Upload the same file once more: that replaces all of its parts.',
  })
}
