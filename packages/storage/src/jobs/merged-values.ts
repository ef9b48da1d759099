import type { Disk } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellSize,
  cellWithoutValue,
  expiredTombstone,
  isSerial,
  KEY_BYTES_MAX,
} from '@cassiopeia/protocol'
import {
  clearReferenceFlag,
  isReference,
  isSeparable,
  locationOf,
  REFERENCE_BYTES,
  writeReference,
} from '../values/reference'
import type { ValueFileId } from '../values/value-file-id'
import { ValueSource } from '../values/value-source'
import type { ValueWriter } from '../values/value-writer'
import type { MovedValues } from './job'
import type { JobOutput } from './job-output'

const NOTHING_MOVED: MovedValues = Object.freeze({
  directories: { log: '', tables: '' },
  bytesMin: 0,
  fileBytes: 0,
  from: [],
})

/**
 * Decides where the large values of a merge go. Most stay where they are. Two kinds are moved to a
 * value file, in key order: values from value files that are being emptied, and large values that
 * lie in tables. A value of the first kind goes into the output table instead if it is smaller than
 * `bytesMin`, or if value files are switched off.
 */
export class MergedValues {
  private writer: ValueWriter | undefined
  private readonly job: MovedValues
  private readonly from: ReadonlySet<ValueFileId>
  private readonly source: ValueSource
  private readonly reference = Buffer.alloc(CELL_HEADER_BYTES + KEY_BYTES_MAX + REFERENCE_BYTES)

  constructor(
    disk: Disk,
    job: MovedValues | undefined,
    private readonly output: JobOutput,
  ) {
    this.job = job ?? NOTHING_MOVED
    this.from = new Set(this.job.from)
    this.source = new ValueSource(disk, this.job.directories)
  }

  /** Whether `rewrite` must be called for the cell. */
  concerns(cell: Buffer, at: number): boolean {
    if (isReference(cell, at)) return this.from.size > 0 && this.from.has(locationOf(cell, at).file)
    return isSeparable(cell, at, this.job.bytesMin)
  }

  /** Wait for this before each `rewrite`. */
  async prepare(): Promise<void> {
    if (this.job.bytesMin === 0) return
    if (this.writer === undefined || this.writer.isFull) {
      this.writer = await this.output.beginValues(this.job.fileBytes)
    }
    if (this.writer.wantsDrain) await this.writer.drain()
  }

  /** Returns what the table stores: a reference or the whole cell. Valid until the next call. */
  rewrite(cell: Buffer, at: number): Buffer {
    if (!isReference(cell, at)) return this.refer(cell, at, cell, at)
    const location = locationOf(cell, at)
    const whole = this.source.read(location)
    // A damaged value stays where it is, so that reads report it.
    if (typeof whole === 'string') return cell.subarray(at, at + cellSize(cell, at))
    if (!isSeparable(whole, 0, this.job.bytesMin)) return whole
    return this.refer(cell, at, whole, 0, location.crc)
  }

  /** Like `expiredTombstone`, also for a reference, whose SERIAL record is in the value file. */
  tombstoneOf(cell: Buffer, at: number): Buffer {
    if (!isReference(cell, at)) return expiredTombstone(cell, at)
    const whole = isSerial(cell, at) && this.source.read(locationOf(cell, at))
    if (Buffer.isBuffer(whole)) return expiredTombstone(whole, 0)
    const bare = cellWithoutValue(cell, at)
    clearReferenceFlag(bare, 0)
    return expiredTombstone(bare, 0)
  }

  close(): Promise<void> {
    return this.source.close()
  }

  private refer(cell: Buffer, at: number, whole: Buffer, wholeAt: number, crc?: number): Buffer {
    const location = this.writer!.add(whole, wholeAt, cellSize(whole, wholeAt), crc)
    return this.reference.subarray(0, writeReference(this.reference, cell, at, location))
  }
}
