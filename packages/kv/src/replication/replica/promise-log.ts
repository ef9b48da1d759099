import {
  type Disk,
  type DiskFile,
  nextTurn,
  type Ports,
  type Timers,
  tuningOf,
  unlessMissing,
} from '@cassiopeia/env'
import {
  CassioError,
  copyBytes,
  crc32,
  invariant,
  keyHash,
  STAMP_BYTES,
  stampCounter,
  stampMs,
  writeUint16,
  writeUint32,
} from '@cassiopeia/protocol'
import {
  type InlineWrites,
  isDiskFull,
  parentOf,
  removeIfThere,
  syncDirectory,
  syncFile,
  type Watermark,
  watermarksOf,
} from '@cassiopeia/storage'
import { isLater, type OpenPromise, type Promises } from './promises'

/**
 * Stores Paxos promises durably, in the file `promises`:
 *
 *   0  4 B  magic 'CPRM', u16 format version, u16 1, which is not read
 *   8       one record for each promise, the oldest first:
 *      u32  CRC-32 of the rest of the record
 *      u16  bytes of the key
 *      u32  partition
 *     16 B  ballot
 *           the key
 *
 * Everything after the first incomplete record was never confirmed, and is ignored. When the file
 * has grown large, it is written again with only the open promises: those that are still in force.
 *
 * The file's `Watermark` is its highest ballot, and then its size. So a new file keeps all records
 * of the old one, unless it has a higher ballot. Otherwise a crash could look like damage.
 */
const HEADER = Buffer.from('4350524d00010001', 'hex')
const BALLOT_AT = 10
const KEY_AT = BALLOT_AT + STAMP_BYTES
const FILE_BYTES_MAX = 1024 * 1024
/** The low byte of the version. */
const VERSION_AT = 5
/** The low byte of the last field. Earlier releases may have left 0 there. */
const FLAG_AT = 7

interface Batch {
  readonly promises: OpenPromise[]
  readonly kept: Promise<void>
  resolve(): void
  reject(error: unknown): void
}

export class PromiseLog {
  private waiting: Batch | undefined
  private writing: Promise<void> | undefined
  private closed = false
  /** A node without atomic operations never needs the space, so the first write reserves it. */
  private isPreallocated = false
  /** The promise with the highest ballot so far, and the highest one that the file has. */
  private highest: OpenPromise | undefined
  private highestWritten: OpenPromise | undefined

  private constructor(
    private readonly disk: Disk,
    private readonly path: string,
    private readonly promises: Promises,
    /** Whether promises must survive a power cut. */
    private readonly isSynced: boolean,
    /** undefined if a new file could not be written. The old file still has all promises. */
    private file: DiskFile | undefined,
    private bytes: number,
    private readonly inline: InlineWrites | undefined,
    private readonly bytesMax: number,
    private readonly timers: Pick<Timers, 'soon'> | undefined,
  ) {}

  /**
   * Reads the file into `promises`.
   * @param inline Runs small writes on this thread. Without it, other threads do all writes.
   * @param ports With timers, a write waits for the end of the event loop's turn to gather
   * promises.
   * @throws CassioError CASSIO_CORRUPT; the disk's errors.
   */
  static async open(
    disk: Disk,
    path: string,
    promises: Promises,
    isSynced: boolean,
    inline?: InlineWrites,
    ports: Partial<Pick<Ports, 'tuning' | 'timers'>> = {},
  ): Promise<PromiseLog> {
    const kept = (await unlessMissing(disk.readFile(path))) ?? HEADER
    const records = [...decode(kept, path)]
    for (const promise of records) promises.add(promise)
    const begun = writeNewFile(disk, path, records).catch((error) => {
      if (!isDiskFull(error)) throw error
      return { file: undefined, bytes: Number.POSITIVE_INFINITY }
    })
    const { file, bytes } = await begun
    const max = tuningOf(ports).threshold('replica.promise-log-bytes', FILE_BYTES_MAX, 256)
    const rest = [inline, max, ports.timers] as const
    const log = new PromiseLog(disk, path, promises, isSynced, file, bytes, ...rest)
    log.highest = highestOf(records)
    log.highestWritten = log.highest
    watermarksOf(disk)?.note(path, file === undefined ? [] : watermarkOf(log.highest, bytes))
    return log
  }

  /** Resolves when the promise is durable. Promises of the same turn share one write. */
  keep(promise: OpenPromise): Promise<void> {
    invariant(promise.ballot.length === STAMP_BYTES, 'a ballot is a stamp')
    this.waiting ??= newBatch()
    this.waiting.promises.push(promise)
    const { kept } = this.waiting
    this.writing ??= this.write()
    return kept
  }

  async close(): Promise<void> {
    this.closed = true
    await this.writing
    await this.file?.close()
  }

  private async write(): Promise<void> {
    const { timers } = this
    while (this.waiting !== undefined) {
      // Waits for other promises of this turn, so that they share the write.
      await (timers && nextTurn(timers))
      const batch = this.waiting
      this.waiting = undefined
      try {
        this.highest = highestOf(batch.promises, this.highest)
        await this.append(batch.promises)
        batch.resolve()
      } catch (error) {
        batch.reject(isDiskFull(error) ? diskFull(error) : error)
      }
    }
    this.writing = undefined
  }

  private async append(promises: readonly OpenPromise[]): Promise<void> {
    const records = encode(promises)
    if (this.closed) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
    const { highest } = this
    const isHigher =
      highestOf(highest ? [highest] : [], this.highestWritten) !== this.highestWritten
    if (this.bytes > this.bytesMax && (isHigher || this.bytes === Number.POSITIVE_INFINITY)) {
      const before = this.file
      // Windows cannot replace a file that is open. After a failure, the next call begins again.
      this.file = undefined
      await before?.close()
      // The watermark names the highest ballot, so the file keeps it even if it has been lifted.
      const open = [...(highest ? [highest] : []), ...this.promises.all()]
      const old = isHigher ? undefined : await unlessMissing(this.disk.readFile(this.path))
      const kept = [...decode(old ?? HEADER, this.path), ...open]
      Object.assign(this, await writeNewFile(this.disk, this.path, kept))
      this.isPreallocated = false
    }
    const { file } = this
    invariant(file !== undefined, 'a log without a file begins a new one')
    if (this.isSynced && !this.isPreallocated) await this.preallocate(file)
    const { inline } = this
    const bytes = records.length
    try {
      if (inline?.takes(bytes) === true) inline.run(() => file.appendSync([records]))
      else await file.append([records])
    } catch (error) {
      // An incomplete record would hide those after it.
      await file.truncate(this.bytes)
      throw error
    }
    this.bytes += bytes
    this.highestWritten = highestOf(promises, this.highestWritten)
    if (!this.isSynced) return
    try {
      await syncFile(file)
    } catch (error) {
      // The system may have dropped these records, and the hole would hide all later ones.
      this.bytes = Number.POSITIVE_INFINITY
      throw error
    }
    watermarksOf(this.disk)?.note(this.path, watermarkOf(this.highestWritten, this.bytes))
  }

  /** Pads the file with zeros, which mark the end. A file that does not grow syncs faster. */
  private async preallocate(file: DiskFile): Promise<void> {
    this.isPreallocated = true
    // On a nearly full disk, other files need the space more.
    await file.preallocate(this.bytesMax).catch(() => file.truncate(this.bytes))
  }
}

/** Like `damageOfRecord`, for the file of promises. */
export async function damageOfPromises(disk: Disk, path: string): Promise<string | undefined> {
  const bytes = await unlessMissing(disk.readFile(path))
  const watermarks = watermarksOf(disk)
  const isMarked = watermarks?.isShort(path, []) === true
  if (bytes === undefined) return isMarked ? 'it is missing' : undefined
  if (!hasHeader(bytes))
    return isMarked || !isOfLaterRelease(bytes) ? 'its header is invalid' : undefined
  if (!isMarked) return undefined
  const promises = [...decode(bytes, path)]
  const found = watermarkOf(highestOf(promises), HEADER.length + bytesOf(promises))
  return watermarks.isShort(path, found) ? 'it lacks promises that had been synced' : undefined
}

function watermarkOf(highest: OpenPromise | undefined, bytes: number): Watermark {
  const ballot = highest?.ballot
  return ballot === undefined ? [0, 0, bytes] : [stampMs(ballot, 0), stampCounter(ballot, 0), bytes]
}

function highestOf(promises: Iterable<OpenPromise>, known?: OpenPromise): OpenPromise | undefined {
  let highest = known
  for (const each of promises) {
    if (highest === undefined || isLater(each.ballot, 0, highest.ballot, 0)) highest = each
  }
  return highest
}

function hasHeader(bytes: Buffer): boolean {
  return bytes.subarray(0, FLAG_AT).equals(HEADER.subarray(0, FLAG_AT))
}

/**
 * The header has no checksum. But a later version keeps the magic and has an even number from 2 to
 * 254, so that no single flipped bit makes it of version 1.
 */
function isOfLaterRelease(bytes: Buffer): boolean {
  const version = bytes[VERSION_AT] ?? 0
  const hasMagic = bytes.subarray(0, VERSION_AT).equals(HEADER.subarray(0, VERSION_AT))
  return hasMagic && version > 0 && version % 2 === 0
}

function bytesOf(promises: readonly OpenPromise[]): number {
  return promises.reduce((sum, { key }) => sum + KEY_AT + key.length, 0)
}

async function writeNewFile(
  disk: Disk,
  path: string,
  promises: readonly OpenPromise[],
): Promise<{ readonly file: DiskFile; readonly bytes: number }> {
  const aside = `${path}.aside`
  await removeIfThere(disk, aside)
  const written = await disk.open(aside, 'create')
  const parts = [HEADER, encode(promises)]
  try {
    await written.append(parts)
    await syncFile(written)
    await written.close()
  } catch (error) {
    await written.close()
    await removeIfThere(disk, aside)
    throw error
  }
  await disk.rename(aside, path)
  await syncDirectory(disk, parentOf(path))
  const file = await disk.open(path, 'append')
  return { file, bytes: parts.reduce((sum, { length }) => sum + length, 0) }
}

function encode(promises: readonly OpenPromise[]): Buffer {
  const records = Buffer.allocUnsafe(bytesOf(promises))
  let at = 0
  for (const { partition, key, ballot } of promises) {
    const end = at + KEY_AT + key.length
    writeUint16(records, at + 4, key.length)
    writeUint32(records, at + 6, partition)
    copyBytes(ballot, 0, STAMP_BYTES, records, at + BALLOT_AT)
    copyBytes(key, 0, key.length, records, at + KEY_AT)
    writeUint32(records, at, crc32(records.subarray(at + 4, end)))
    at = end
  }
  return records
}

function* decode(bytes: Buffer, path: string): Generator<OpenPromise> {
  if (!hasHeader(bytes)) {
    const message = `${path} is damaged, or of a later version`
    throw new CassioError('CASSIO_CORRUPT', message)
  }
  for (let at = HEADER.length; at + KEY_AT <= bytes.length; ) {
    const end = at + KEY_AT + bytes.readUInt16BE(at + 4)
    if (end > bytes.length || crc32(bytes.subarray(at + 4, end)) !== bytes.readUInt32BE(at)) return
    const key = Buffer.from(bytes.subarray(at + KEY_AT, end))
    yield {
      partition: bytes.readUInt32BE(at + 6),
      hash: keyHash(key, 0, key.length),
      key,
      ballot: Buffer.from(bytes.subarray(at + BALLOT_AT, at + KEY_AT)),
      madeMs: Number.NEGATIVE_INFINITY,
    }
    at = end
  }
}

function diskFull(cause: unknown): CassioError {
  return new CassioError('CASSIO_DISK_FULL', 'the disk has no space for a promise', {}, { cause })
}

function newBatch(): Batch {
  let settle!: Pick<Batch, 'resolve' | 'reject'>
  const kept = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject }
  })
  return { promises: [], kept, ...settle }
}
