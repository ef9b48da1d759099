import { type Disk, type DiskFile, isDiskFull, messageOf } from '@cassiopeia/env'
import { segmentName } from '../file-names'
import { syncDirectory, syncFailed, syncFile } from '../file-operations'
import {
  BATCH_HEADER_BYTES,
  type Checksums,
  encodeBatchHeader,
  encodeSegmentHeader,
  SEGMENT_HEADER_BYTES,
  type SegmentHeader,
  segmentSeed,
} from './format'

/** Preallocating fewer bytes than this is not worth a write. */
const PREALLOCATED_BYTES_MIN = 4 * 1024

/** The segment of the commit log to which batches are appended. */
export class Segment {
  /** Bytes of header and batches. */
  bytes = SEGMENT_HEADER_BYTES
  /** Zeros are preallocated up to this offset. */
  private preallocatedBytes = 0
  /** Set once the disk had no space for zeros: this segment preallocates no more. */
  private isPreallocationOff = false
  /** Bytes known to have reached the disk. */
  durableBytes = SEGMENT_HEADER_BYTES
  private readonly batchHeader = Buffer.alloc(BATCH_HEADER_BYTES)
  private lastSync: Promise<void> = Promise.resolve()
  /** The syncs that have been asked for and have not succeeded. */
  private openSyncs = 0

  private constructor(
    readonly number: number,
    private readonly file: DiskFile,
    private readonly seed: number,
  ) {}

  /**
   * Creates the file. When this resolves, the file and its header survive a power cut. So any bytes
   * that recovery finds after a segment header were written after that header was durable. If this
   * rejects, the file may exist; call `removeIfThere` before you create it again.
   */
  static async create(disk: Disk, directory: string, header: SegmentHeader): Promise<Segment> {
    const file = await disk.open(`${directory}/${segmentName(header.number)}`, 'create')
    try {
      const bytes = encodeSegmentHeader(header)
      await file.append([bytes])
      await syncFile(file)
      await syncDirectory(disk, directory)
      return new Segment(header.number, file, segmentSeed(bytes))
    } catch (error) {
      await file.close()
      throw error
    }
  }

  /** Appends one batch. Wait for the promise before the next call. */
  async append(cellCount: number, cells: readonly Buffer[], checksums?: Checksums): Promise<void> {
    const batch = this.encode(cellCount, cells, checksums)
    await this.file.append(batch)
    this.count(batch)
  }

  /** Like `append`, but blocks the event loop. */
  appendSync(cellCount: number, cells: readonly Buffer[], checksums?: Checksums): void {
    const batch = this.encode(cellCount, cells, checksums)
    this.file.appendSync(batch)
    this.count(batch)
  }

  /** Whether the file grows with each append, which makes each sync slower. */
  get isGrowing(): boolean {
    return !this.isPreallocationOff && this.bytes > this.preallocatedBytes
  }

  /**
   * Preallocates zeros for the next batches. It doubles the file, but adds at most `bytesMax` and
   * stops at `segmentBytes`. As long as the file's size does not change, a sync writes only the
   * data and need not wait for the file system's journal.
   */
  async preallocate(bytesMax: number, segmentBytes: number): Promise<void> {
    const ahead = Math.min(Math.max(this.bytes, PREALLOCATED_BYTES_MIN), bytesMax)
    const length = Math.min(this.bytes + ahead, segmentBytes)
    if (length - this.bytes < PREALLOCATED_BYTES_MIN) return
    try {
      await this.file.preallocate(length)
      this.preallocatedBytes = length
    } catch (error) {
      if (!isDiskFull(error)) throw error
      // Leave the remaining space to flushes.
      this.isPreallocationOff = true
      await this.rewind()
    }
  }

  /** The size of the file, preallocated zeros included. */
  get fileBytes(): number {
    return Math.max(this.bytes, this.preallocatedBytes)
  }

  /**
   * Cuts off the bytes of an `append` that was rejected because the disk is full, so that the next
   * batch takes their place. Before the cut they do no harm: a partial batch fails its checksum.
   */
  async rewind(): Promise<void> {
    try {
      await this.file.truncate(this.bytes)
      this.preallocatedBytes = 0
    } catch (cause) {
      // This error must not look like a full disk. The caller would then use the log again, and
      // write the next batch after the bytes that were not cut off.
      throw new Error(`the log cannot be truncated: ${messageOf(cause)}`, { cause })
    }
  }

  private count(batch: readonly Buffer[]): void {
    for (const range of batch) this.bytes += range.length
  }

  private encode(cellCount: number, cells: readonly Buffer[], checksums?: Checksums): Buffer[] {
    const { batchHeader, seed, bytes, durableBytes } = this
    encodeBatchHeader(batchHeader, seed, bytes, durableBytes, cellCount, cells, checksums)
    return [batchHeader, ...cells]
  }

  /**
   * Makes all finished appends durable. Syncs run one after the other, and each begins only when
   * the one before has succeeded. So no sync follows a failed one: after a failure, the operating
   * system may report success for pages that it has dropped.
   */
  sync(): Promise<void> {
    this.openSyncs += 1
    this.lastSync = this.lastSync.then(async () => {
      const bytes = this.bytes
      await syncFile(this.file)
      this.durableBytes = bytes
      this.openSyncs -= 1
    })
    return this.lastSync
  }

  /**
   * Whether `syncNow` may follow a batch of `bytes`: no sync is open, and the file will not grow.
   */
  maySyncNow(bytes: number): boolean {
    const fits = this.bytes + BATCH_HEADER_BYTES + bytes <= this.preallocatedBytes
    return fits && this.openSyncs === 0 && this.file.maySyncNow === true
  }

  /** Like `sync`, but blocks the event loop. */
  syncNow(): void {
    try {
      this.file.syncNow!()
    } catch (cause) {
      const error = syncFailed(cause)
      this.openSyncs += 1
      this.lastSync = Promise.reject(error)
      this.lastSync.catch(() => {})
      throw error
    }
    this.durableBytes = this.bytes
  }

  async close(): Promise<void> {
    // A failed sync was already reported to the caller of `sync`.
    await this.lastSync.catch(() => {})
    await this.file.close()
  }
}
