import { isUint8Array } from 'node:util/types'
import {
  areReplicasFull,
  checkTerms,
  Files,
  FileWriter,
  type FoundFile,
  readFileName,
  readUploadId,
  sha256Of,
} from '@cassiopeia/files'
import { CassioError } from '@cassiopeia/protocol'
import { checkNames, progressOf, signalOf } from '../call-options'
import type { OpenCall } from '../connection/open-calls'
import type { KeyCalls } from '../prefixed-client'
import { ClientFileStore, type FileSession } from './client-file-store'
import { type FileStream, streamOf } from './file-stream'

/** A file's properties. */
export interface FileInfo {
  /** The SHA-256 of the content, in hexadecimal. */
  readonly key: string
  /** The length of the content in bytes. */
  readonly size: number
  /** The media type; empty when none was given. */
  readonly type: string
  /** The name from the latest upload; empty when none was given. */
  readonly name: string
  /** The SHA-1 of the content, in hexadecimal. */
  readonly sha1: string
  /** How many uploads of the file have not been deleted. */
  readonly references: number
  /** When it was stored, in milliseconds since the Unix epoch. */
  readonly storedAtMs: number
}

/** A file with its content, which is fetched as you read it. */
export interface FileContent extends FileInfo {
  /** The bytes of the file, or of the range that was asked for. */
  readonly content: FileStream
}

/**
 * The content of a new file: text, bytes, or anything that yields them in portions, such as a Node
 * stream.
 */
export type FileSource =
  | string
  | Uint8Array
  | Iterable<Uint8Array | string>
  | AsyncIterable<Uint8Array | string>

/** Options of `files.put`. */
export interface FilePutOptions {
  /** A file name for downloads, at most 255 bytes. Default: none. */
  readonly name?: string
  /** The media type, such as 'image/jpeg'. Default: none. */
  readonly type?: string
  /**
   * A name for this upload, 32 hexadecimal digits. If the upload is interrupted, repeat the call
   * with the same name: only the missing parts are sent, and it counts as one upload.
   */
  readonly upload?: string
  /**
   * How many uploads this one counts as. Default 1. When you copy a file, pass the original's
   * `references`.
   */
  readonly references?: number
  /** Ends the upload with CASSIO_ABORTED. */
  readonly signal?: AbortSignal
  /** Called now and then with the number of bytes that have been stored. */
  readonly onProgress?: (bytes: number) => void
}

/** The part of a file that `files.get` returns. */
export interface FileRange {
  /** The first byte. Default 0. */
  readonly start?: number
  /** One more than the last byte. Default: the file's size. */
  readonly end?: number
}

const PUT_NAMES = new Set(['name', 'type', 'upload', 'references', 'signal', 'onProgress'])
/** Larger parts of a source are divided, so that progress is told and an abort is noticed. */
const PART_BYTES_MAX = 512 * 1024
const RANGE_NAMES = new Set(['start', 'end'])

/**
 * Files of any size, named by the SHA-256 of their content: `client.files`. They do not appear
 * among the keys, and a user needs the grant 'files' for them. Calls are repeated after temporary
 * failures. Files are read and written in portions, so memory does not grow with their size.
 */
export class ClientFiles {
  /** @internal */
  constructor(
    private readonly client: KeyCalls,
    private readonly session: () => FileSession,
  ) {}

  /**
   * Stores a file. When this resolves, a majority of the replicas has each part on disk. The same
   * content is stored only once; its uploads are counted.
   * @throws CassioError as `client.set` does; CASSIO_ABORTED; CASSIO_REFUSED when `upload` names an
   *   upload of another file, or one that another client is continuing; whatever the source throws.
   * @example
   * const { key, size } = await client.files.put('leek, salt', { name: 'soup.txt' })
   */
  async put(source: FileSource, options: FilePutOptions = {}): Promise<FileInfo> {
    checkNames(options, PUT_NAMES)
    const { name = '', type = '', upload, references = 1 } = options
    if (!Number.isSafeInteger(references) || references < 1) {
      throw new RangeError('references must be a whole number of at least 1')
    }
    const signal = signalOf(options)
    const onProgress = progressOf(options)
    checkTerms({ name, type })
    const id = upload === undefined ? undefined : readUploadId(upload)
    const parts = new SourceParts(source)
    try {
      const { aborts } = this.session()
      return await this.whole((store, call) => {
        store.signal = signal
        const next = call.outside(() => (signal ? parts.nextUnless(signal, aborts) : parts.next()))
        const awaited = { [Symbol.asyncIterator]: () => ({ next }) }
        return this.putParts(awaited, { name, type, references, onProgress }, id, store)
      })
    } finally {
      parts.end()
    }
  }

  /** Runs a call that `disconnect` lets finish. */
  private whole<Result>(
    body: (store: ClientFileStore, call: OpenCall) => Promise<Result>,
  ): Promise<Result> {
    const session = this.session()
    const { calls } = session
    const store = new ClientFileStore(calls.admit(this.client), calls.admit(session))
    return calls.run('other', (call) => body(store, call))
  }

  private async putParts(
    parts: AsyncIterable<Buffer>,
    { name, type, references, onProgress }: PutSettings,
    id: Buffer | undefined,
    store: ClientFileStore,
  ): Promise<FileInfo> {
    const { signal } = store
    const files = new Files(store)
    const terms = { name, type }
    const writer = id === undefined ? files.writer(terms) : await files.resumeOrBegin(id, terms)
    if (!(writer instanceof FileWriter)) return this.verifyRepeatedUpload(files, writer, parts)
    let isFinishing = false
    try {
      if (id !== undefined) await writer.open()
      for await (const part of parts) {
        await writer.write(part)
        onProgress?.(writer.position)
      }
      isFinishing = true
      const { sha256, record } = await writer.finish(references)
      return infoOf({ sha256, record })
    } catch (error) {
      store.signal = undefined
      // Parts of a named upload stay for a day so that it can resume, unless the disks are full.
      await abandonUpload(
        writer,
        id !== undefined && !areReplicasFull(error),
        signal?.aborted === true,
      )
      if (!signal?.aborted) throw error
      throw abortedUpload(isFinishing ? 'unknown' : 'none')
    }
  }

  /**
   * Finds a file, and returns its content or a range of it. Every portion is checked against the
   * file's hashes.
   * @param key The file's SHA-256, or `sha1:` and its SHA-1.
   * @returns undefined when there is no such file.
   * @throws CassioError as `client.get` does, also while `content` is read; CASSIO_CORRUPT when no
   *   replica has an intact copy of a part.
   * @example
   * const { key } = await client.files.put('leek, salt')
   * const file = await client.files.get(key, { end: 4 })
   * for await (const part of file?.content ?? []) console.log(part.toString()) // leek
   */
  async get(key: string, range: FileRange = {}): Promise<FileContent | undefined> {
    checkNames(range, RANGE_NAMES)
    const files = new Files(this.store())
    const file = await files.find(readFileName(key))
    if (file === undefined) return undefined
    const { size } = file.record
    const { start = 0, end = size } = range
    if (!Number.isSafeInteger(start) || !Number.isSafeInteger(end) || start < 0 || end < start) {
      throw new RangeError('start must be at least 0, and end at least start')
    }
    return {
      ...infoOf(file),
      content: streamOf(files.read(file, Math.min(start, size), Math.min(end, size))),
    }
  }

  /** The properties of a file; undefined when there is no such file. */
  async info(key: string): Promise<FileInfo | undefined> {
    const file = await this.whole((store) => new Files(store).find(readFileName(key)))
    return file && infoOf(file)
  }

  /**
   * Undoes one upload of a file. Undoing its last upload deletes the file.
   * @returns how many uploads are left; undefined when there is no such file.
   */
  delete(key: string): Promise<number | undefined> {
    const name = readFileName(key)
    return this.whole((store) => new Files(store).remove(name))
  }

  /**
   * All files, in no particular order.
   * @example
   * for await (const { key, name, size } of client.files.list()) console.log(key, name, size)
   */
  async *list(): AsyncGenerator<FileInfo, void> {
    for await (const file of new Files(this.store()).list()) yield infoOf(file)
  }

  /** @internal */
  store(signal?: AbortSignal): ClientFileStore {
    const store = new ClientFileStore(this.client, this.session())
    store.signal = signal
    return store
  }

  /**
   * Handles a repeat of an upload that is already complete, as when its answer was lost. Checks
   * that `parts` are the same file.
   */
  private async verifyRepeatedUpload(
    files: Files,
    sha256: Buffer,
    parts: AsyncIterable<Buffer>,
  ): Promise<FileInfo> {
    if (!(await sha256Of(parts)).equals(sha256)) {
      throw new CassioError('CASSIO_REFUSED', 'another file was uploaded under this upload name')
    }
    const file = await files.find({ hash: 'sha256', digest: sha256 })
    if (file !== undefined) return infoOf(file)
    throw new CassioError('CASSIO_REFUSED', 'the file was stored, and deleted since')
  }
}

function abortedUpload(applied: 'none' | 'unknown'): CassioError {
  return new CassioError('CASSIO_ABORTED', 'the upload was aborted', { applied })
}

interface PutSettings {
  readonly name: string
  readonly type: string
  readonly references: number
  readonly onProgress: FilePutOptions['onProgress']
}

/**
 * Ends an interrupted upload. With `keepsParts`, the upload can be continued later. Otherwise its
 * parts are removed. If that fails, the nodes remove them after a day.
 */
async function abandonUpload(
  writer: FileWriter,
  keepsParts: boolean,
  isAborted: boolean,
): Promise<void> {
  const left = !keepsParts ? writer.cancel() : isAborted ? writer.suspend() : writer.leave()
  await left.catch(() => {})
}

/**
 * The parts of a source. The first part is requested immediately, before any other work: a stream
 * that fails before it has a listener would end the process.
 */
class SourceParts {
  private readonly parts: AsyncGenerator<Buffer, void>
  private first: Promise<IteratorResult<Buffer, void>> | undefined

  constructor(source: FileSource) {
    this.parts = partsOf(source)
    this.first = this.parts.next()
    this.first.catch(() => {})
  }

  next(): Promise<IteratorResult<Buffer, void>> {
    const { first } = this
    this.first = undefined
    return first ?? this.parts.next()
  }

  /** As `next`, but fails as soon as `signal` fires, even if the source stalls. */
  nextUnless(
    signal: AbortSignal,
    aborts: FileSession['aborts'],
  ): Promise<IteratorResult<Buffer, void>> {
    let abort: () => void
    return new Promise<IteratorResult<Buffer, void>>((resolve, reject) => {
      abort = () => reject(abortedUpload('none'))
      if (signal.aborted) return abort()
      aborts.add(signal, abort)
      this.next().then(resolve, reject)
    }).finally(() => aborts.remove(signal, abort))
  }

  /** Closes the source if it has not ended. Does not wait for a source that hangs. */
  end(): void {
    this.parts.return().catch(() => {})
  }
}

async function* partsOf(source: FileSource): AsyncGenerator<Buffer, void> {
  if (typeof source === 'string' || isUint8Array(source)) yield* divided(bufferOf(source))
  else if (isIterable(source)) for await (const part of source) yield* divided(bufferOf(part))
  else throw new TypeError('a file must be bytes, text, or a stream of them')
}

function* divided(bytes: Buffer): Generator<Buffer, void> {
  let rest = bytes
  for (; rest.length > PART_BYTES_MAX; rest = rest.subarray(PART_BYTES_MAX)) {
    yield rest.subarray(0, PART_BYTES_MAX)
  }
  yield rest
}

function isIterable(source: unknown): boolean {
  return Symbol.asyncIterator in Object(source) || Symbol.iterator in Object(source)
}

function bufferOf(part: Uint8Array | string): Buffer {
  if (typeof part === 'string') return Buffer.from(part)
  if (isUint8Array(part)) return Buffer.from(part.buffer, part.byteOffset, part.byteLength)
  throw new TypeError('the parts of a file must be bytes or text')
}

function infoOf({ sha256, record }: FoundFile): FileInfo {
  const { size, type, name, sha1, references, storedAtMs } = record
  const hashes = { key: sha256.toString('hex'), sha1: sha1.toString('hex') }
  return { ...hashes, size, type, name, references, storedAtMs }
}
