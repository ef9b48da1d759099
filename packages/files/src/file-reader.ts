import { CassioError, errorToWire } from '@cassiopeia/protocol'
import { chunkKey } from './file-keys'
import type { FileStore, ReadScope } from './file-store'
import { HashListReader } from './hash-lists'
import { matches } from './hashes'
import { chunksOf } from './layout'
import type { FileRecord } from './records'
import { withRetries } from './retries'

/** How many chunks a reader fetches concurrently. */
const READ_AHEAD_CHUNKS = 2
/** Files in an S3 bucket are read further ahead, as each request takes tens of milliseconds. */
const BUCKET_READ_AHEAD_CHUNKS = 8
/** How many replicas to ask, in turn. Chunks never change, so any intact copy will do. */
const READ_SCOPES: readonly ReadScope[] = ['one', 'most', 'all']

/** No replica has the chunk. The whole file may have been deleted. */
class ChunkLost extends Error {}

/**
 * A majority of the replicas lacks a *part* of the file: a chunk, or a list of chunk hashes. A
 * replica that did not answer may still have it. The error copies the code and message of the
 * failed read.
 */
class MajorityLacksPart extends CassioError {
  constructor(failure: CassioError) {
    super(failure.code, failure.message, errorToWire(failure), { cause: failure })
  }
}

/** Whether a read failed because the file is damaged, so that it must be uploaded again. */
export function isDamagedFile(error: unknown): boolean {
  if (error instanceof MajorityLacksPart) return true
  return error instanceof CassioError && error.code === 'CASSIO_CORRUPT'
}

/** Reads the content of a file. Each chunk is checked against its hash before it is returned. */
export class FileReader {
  private lists: HashListReader

  /** @param find Looks up the file's record again, after a chunk turns out to be missing. */
  constructor(
    private readonly store: FileStore,
    private record: FileRecord,
    private readonly find: () => Promise<FileRecord | undefined>,
  ) {
    this.lists = this.listsOf(record)
  }

  /**
   * Returns a chunk's SHA-256; undefined if no replica has the hash list that contains it.
   * @throws CassioError as `read`. The reader cannot be used again after that.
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
   * @throws CassioError as the store's reads do; CASSIO_CORRUPT when a part is damaged or missing
   * on all replicas that answer; CASSIO_REFUSED when the file is deleted during the read.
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
        // The file may have been uploaded again, which replaces its chunks. If so, read the new
        // ones.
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
        // Avoids an unhandled rejection. The error is still thrown when this chunk is awaited.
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
   * Reads a chunk or a hash list. Asks one replica, then a majority, then all, until the bytes
   * match `hash`. A read of several replicas also repairs those that lack the key.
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
        // Only the majority read is retried. If the read of one replica fails, the majority read
        // follows anyway. Reading all replicas keeps failing while any of them is down.
        found = await (scope === 'most' ? withRetries(this.store, read) : read())
      } catch (error) {
        failure = error
        continue
      }
      if (scope === 'most') isMissing = found === undefined
      if (found === undefined) continue
      if (this.isIntact(found, hash)) {
        // Overwrite the damaged copy. Replica repair would not replace it, because the damaged copy
        // has the same version stamp as the intact ones.
        if (isDamaged) await this.store.write(key, found).catch(() => {})
        return found
      }
      isDamaged = true
    }
    if (isDamaged) throw lost('its hash is wrong')
    // Replicas that did not answer may still have the part.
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
