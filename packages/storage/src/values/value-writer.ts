import type { Disk, DiskFile } from '@cassiopeia/env'
import { crc32 } from '@cassiopeia/protocol'
import { valueFileName } from '../file-names'
import { syncFile } from '../file-operations'
import { OutputBuffer, OutputChunks } from '../table/writer/output-buffer'
import type { CellLocation } from './reference'
import { type ValueFileId, writtenFile } from './value-file-id'

/**
 * Writes a value file in a merge: the header below, then whole cells one after the other. A table
 * refers to such a cell by its location and checksum.
 * @see docs/internals/formats/values.md
 *
 *   0  4 B  magic 'CVAL'
 *   4  u16  format version
 *   6  u48  number of the file, as in its name
 *  12  u32  CRC-32 of bytes 0 to 11
 */
const VALUE_HEADER_BYTES = 16
const MAGIC = 0x4356414c
const VERSION = 1
/** When this much is buffered, the caller should call `drain`. */
const DRAIN_BYTES = 1024 * 1024
/** A file must stay below 4 GiB, because offsets in it are u32. */
const FILE_BYTES_MAX = 2 ** 32 - 2 ** 26

export class ValueWriter {
  readonly file: ValueFileId
  bytes = VALUE_HEADER_BYTES
  private readonly output = new OutputBuffer(new OutputChunks())

  private constructor(
    readonly number: number,
    private readonly target: DiskFile,
    /** The file counts as full once it has this size. */
    private readonly bytesMax: number,
  ) {
    this.file = writtenFile(number)
    const header = Buffer.alloc(VALUE_HEADER_BYTES)
    header.writeUInt32BE(MAGIC, 0)
    header.writeUInt16BE(VERSION, 4)
    header.writeUIntBE(number, 6, 6)
    header.writeUInt32BE(crc32(header.subarray(0, 12)), 12)
    this.output.push(header)
  }

  /** Creates the file, which must not exist. */
  static async create(
    disk: Disk,
    directory: string,
    number: number,
    bytesMax: number,
  ): Promise<ValueWriter> {
    const target = await disk.open(`${directory}/${valueFileName(number)}`, 'create')
    return new ValueWriter(number, target, Math.min(bytesMax, FILE_BYTES_MAX))
  }

  get isEmpty(): boolean {
    return this.bytes === VALUE_HEADER_BYTES
  }

  get isFull(): boolean {
    return this.bytes >= this.bytesMax
  }

  get wantsDrain(): boolean {
    return this.output.finishedBytes >= DRAIN_BYTES
  }

  /** Adds a copy of a whole cell. @param crc Its CRC-32, if known. */
  add(cell: Buffer, at: number, size: number, crc?: number): CellLocation {
    const bytes = cell.subarray(at, at + size)
    const location = { file: this.file, at: this.bytes, bytes: size, crc: crc ?? crc32(bytes) }
    this.output.push(bytes)
    this.bytes += size
    return location
  }

  /** Writes buffered cells. Wait for the promise before the next call. */
  drain(): Promise<void> {
    return this.output.drainTo(this.target)
  }

  /** Makes all added cells durable. More cells may be added afterwards. */
  async sync(): Promise<void> {
    await this.output.flushTo(this.target)
    await syncFile(this.target)
  }

  close(): Promise<void> {
    return this.target.close()
  }
}
