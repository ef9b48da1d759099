import type { Bucket } from '@cassiopeia/bucket'
import {
  type ChunkName,
  type CopyRecord,
  chunkKey,
  chunksOf,
  copyKey,
  decodeCopy,
  decodeFile,
  FileReader,
  type FileRecord,
  type FileStore,
  fileKey,
  isInBucket,
  matches,
  OBJECT_CHUNKS,
  objectOf,
} from '@cassiopeia/files'
import type { RequestBudget } from '@cassiopeia/kv'
import { BoundedMap, CassioError } from '@cassiopeia/protocol'

/** Limits reads in progress, including those that wait for memory: about one per download. */
const READS_MAX = 1_024
/** The most cached `FileReader`s. Each holds a list of chunk hashes of up to 128 KiB. */
const READERS_MAX = 8
/** A request to the bucket may use this share of a read's remaining time, so it fails first. */
const TIME_SHARE = 0.9
/** A chunk with a wrong hash is fetched once more: it may have been damaged in transit. */
const FETCHES_MAX = 2
const CHECK_SERVER_ADVICE = 'Check that this node has the S3 server to which the file was moved.'
const REPLACE_ADVICE = 'Put that object back, or upload the same file once more.'
const BORROWED_REASON =
  'The file was restored in place, and the cluster that wrote its objects deletes them ' +
  'after --files-keep once it no longer needs them'

export interface BucketReaderParts {
  /** Reads only from the replicas, never from a bucket. */
  readonly store: FileStore
  /** Limits the bytes of chunks that are being fetched from buckets. */
  readonly budget: RequestBudget
  readonly signal: AbortSignal
  clusterId(): string
  nowMs(): number
  bucketAt(address: string): Bucket
  /** Called after each request for a chunk, with its error if it has failed. */
  onFetched(bytes: number, error?: CassioError): void
}

/**
 * Reads from the bucket the chunks that the replicas do not have. A file's records are read again
 * for each chunk, so that deleting the file stops its downloads, as it does without a bucket.
 */
export class BucketReader {
  /** By the id of a file's *copy*: its content in the bucket, which never changes. */
  private readonly readers = new BoundedMap<FileReader>({ entriesMax: READERS_MAX })
  private reads = 0

  constructor(private readonly parts: BucketReaderParts) {}

  /**
   * @returns undefined if there is no such chunk.
   * @throws CassioError as reads do; CASSIO_CORRUPT if the object is missing, archived or wrong;
   * CASSIO_UNAVAILABLE if the bucket does not answer or refuses. Released SDKs do not know the
   * buckets' own error codes, but on CASSIO_UNAVAILABLE they show the text, try other nodes, and
   * wait.
   */
  async read(name: ChunkName, deadlineMs: number): Promise<Buffer | undefined> {
    if (this.reads >= READS_MAX) {
      const message = `${READS_MAX} reads from a bucket are in progress here already`
      throw new CassioError('CASSIO_OVERLOADED', message, { applied: 'none' })
    }
    this.reads += 1
    try {
      // The chunk may move back to the replicas during the first read, and to the bucket again
      // during the second.
      return (
        (await this.readCopy(name, deadlineMs)) ??
        (await this.readAgain(name)) ??
        (await this.readCopy(name, deadlineMs))
      )
    } finally {
      this.reads -= 1
    }
  }

  private readAgain({ upload, number }: ChunkName): Promise<Buffer | undefined> {
    return this.parts.store.read(chunkKey(upload, number), 'most')
  }

  private async readCopy(name: ChunkName, deadlineMs: number): Promise<Buffer | undefined> {
    const { store } = this.parts
    const stored = await store.read(copyKey(name.upload), 'most')
    const copy = stored && decodeCopy(stored)
    if (copy === undefined || name.number >= chunksOf(copy.size, copy.chunkBytes)) return undefined
    const found = await store.read(fileKey(copy.sha256), 'most')
    const file = found && decodeFile(found)
    if (file === undefined || !isInBucket(copy, copy.sha256, file)) return undefined
    const hash = await this.hashOf(copy, file, name.number)
    return hash && this.fetch(copy, name.number, deadlineMs, hash)
  }

  private async hashOf(
    copy: CopyRecord,
    file: FileRecord,
    chunk: number,
  ): Promise<Buffer | undefined> {
    const { readers } = this
    const name = copy.id.toString('hex')
    const reader = readers.get(name) ?? new FileReader(this.parts.store, file, async () => file)
    readers.setNewest(name, reader)
    let hash: Buffer | undefined
    try {
      hash = await reader.hashOf(chunk)
      return hash
    } finally {
      // A `FileReader` caches a failure to read its list of hashes, so discard the reader.
      if (hash === undefined) readers.delete(name)
    }
  }

  private async fetch(
    copy: CopyRecord,
    chunk: number,
    deadlineMs: number,
    hash: Buffer,
  ): Promise<Buffer> {
    const { budget, signal, nowMs, onFetched } = this.parts
    const { address, size, chunkBytes } = copy
    const length = Math.min(chunkBytes, size - chunk * chunkBytes)
    const range = { offset: (chunk % OBJECT_CHUNKS) * chunkBytes, length }
    const name = objectOf(copy, chunk)
    await budget.enter(length, deadlineMs)
    try {
      const bucket = this.parts.bucketAt(address)
      for (let attempt = 1; ; attempt += 1) {
        const timeoutMs = Math.max(1, Math.floor((deadlineMs - nowMs()) * TIME_SHARE))
        const bytes = await bucket.get(name, { range, signal, timeoutMs })
        if (bytes !== undefined && matches(bytes, hash)) {
          onFetched(length)
          return bytes
        }
        if (attempt < FETCHES_MAX) continue
        const object = `${address}/${name}`
        if (bytes !== undefined) throw damaged(`${object} has wrong bytes`)
        if (copy.clusterId === this.parts.clusterId()) {
          throw damaged(`${object} is missing`, `${CHECK_SERVER_ADVICE} ${REPLACE_ADVICE}`)
        }
        throw damaged(`${object} is missing. ${BORROWED_REASON}`)
      }
    } catch (cause) {
      if (signal.aborted) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
      if (!(cause instanceof CassioError)) throw cause
      const error = errorOfRead(cause)
      onFetched(0, error)
      throw error
    } finally {
      budget.give(length)
    }
  }
}

function damaged(reason: string, advice = REPLACE_ADVICE): CassioError {
  return new CassioError('CASSIO_CORRUPT', `a part of the file cannot be read: ${reason}`, {
    advice,
  })
}

function errorOfRead(cause: CassioError): CassioError {
  const { code, message, advice } = cause
  if (code === 'CASSIO_CORRUPT') return cause
  // An archived object is reported as corrupt, so that moves and backups do not wait for it.
  const { ArchivedObject } = require('@cassiopeia/bucket') as typeof import('@cassiopeia/bucket')
  if (cause instanceof ArchivedObject) return damaged(message, advice)
  return new CassioError('CASSIO_UNAVAILABLE', `the bucket of this file fails: ${message}`, {
    applied: 'none',
    ...(advice === undefined ? {} : { advice }),
  })
}
