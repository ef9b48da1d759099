import { crc32, crc32Combined } from '@cassiopeia/protocol'
import type { BatchFraming } from '../batch-reader'

/**
 * The bytes of a commit log segment: one segment header, then batches, each with a batch header and
 * its cells. Zeros may follow. Pure.
 * @see docs/internals/formats/commit-log.md
 *
 * Segment header (32 bytes, big-endian):
 *   0  4 B  magic 'CLSG'
 *   4  u16  format version
 *   6  u48  segment number, as in the file's name
 *  12  u48  number of the oldest segment that is still needed once this one exists
 *  18  u48  time of creation, milliseconds since the Unix epoch
 *  24  u32  valid bytes of the previous segment; 0 when there is none
 *  28  u32  CRC-32 of bytes 0 to 27
 *
 * Batch header (24 bytes, big-endian):
 *   0  4 B  magic 'CLBT'
 *   4  u32  CRC-32 of the rest of the batch, seeded with the segment header's CRC
 *   8  u32  offset of this batch in the segment
 *  12  u32  bytes of the segment that were known to be synced when the batch was written
 *  16  u32  bytes of cells that follow
 *  20  u32  number of cells
 */
export const SEGMENT_HEADER_BYTES = 32
export const BATCH_HEADER_BYTES = 24
const LOG_FORMAT_VERSION = 1
/** At most this many zeros follow the last batch. They are preallocated for the next batches. */
export const PREALLOCATED_BYTES_MAX = 1024 * 1024

const SEGMENT_MAGIC = 0x434c5347
const BATCH_MAGIC = 0x434c4254

const SEGMENT_CRC_AT = 28
const BATCH_CRC_AT = 4
const BATCH_FIELDS_AT = 8
const CELL_BYTES_AT = 16

export interface SegmentHeader {
  readonly number: number
  /** The oldest segment still needed. Older segments may be missing; all others must exist. */
  readonly first: number
  readonly createdMs: number
  /**
   * Valid bytes of segment `number - 1`: those known to be durable when this segment was created,
   * or 0 if there was no such segment. After them, that segment may have an empty batch (the mark
   * of a clean close), whole or torn.
   */
  readonly previousBytes: number
}

export interface BatchHeader {
  readonly crc: number
  readonly offset: number
  readonly durableBytes: number
  readonly cellBytes: number
  readonly cells: number
}

/** The CRC-32 of each buffer of a batch, computed from seed 0; undefined where it is not known. */
export type Checksums = readonly (number | undefined)[]

/** A decoded segment header, or why it is invalid. `seed` is the seed for the batches' CRCs. */
export type SegmentHeaderReading =
  | { readonly header: SegmentHeader; readonly seed: number; readonly fault?: undefined }
  /** `whole` is true if the checksum is right, so that a torn write cannot explain the fault. */
  | { readonly fault: string; readonly whole: boolean }

/** @param version For tests of files written by later versions. */
export function encodeSegmentHeader(header: SegmentHeader, version = LOG_FORMAT_VERSION): Buffer {
  const bytes = Buffer.alloc(SEGMENT_HEADER_BYTES)
  bytes.writeUInt32BE(SEGMENT_MAGIC, 0)
  bytes.writeUInt16BE(version, 4)
  bytes.writeUIntBE(header.number, 6, 6)
  bytes.writeUIntBE(header.first, 12, 6)
  bytes.writeUIntBE(header.createdMs, 18, 6)
  bytes.writeUInt32BE(header.previousBytes, 24)
  bytes.writeUInt32BE(segmentSeed(bytes), SEGMENT_CRC_AT)
  return bytes
}

/** The CRC of a segment header. It seeds the CRCs of all batches in the segment. */
export function segmentSeed(header: Buffer): number {
  return crc32(header.subarray(0, SEGMENT_CRC_AT))
}

/** @param bytes At least `SEGMENT_HEADER_BYTES`. */
export function decodeSegmentHeader(bytes: Buffer): SegmentHeaderReading {
  const seed = segmentSeed(bytes)
  if (bytes.readUInt32BE(0) !== SEGMENT_MAGIC)
    return { fault: 'it is not a commit log segment', whole: false }
  if (bytes.readUInt32BE(SEGMENT_CRC_AT) !== seed) {
    return { fault: 'the segment header fails its checksum', whole: false }
  }
  const version = bytes.readUInt16BE(4)
  if (version !== LOG_FORMAT_VERSION) {
    const known = `this program reads ${LOG_FORMAT_VERSION}`
    return { fault: `format version ${version} is unknown, ${known}`, whole: true }
  }
  const number = bytes.readUIntBE(6, 6)
  const first = bytes.readUIntBE(12, 6)
  const createdMs = bytes.readUIntBE(18, 6)
  return { header: { number, first, createdMs, previousBytes: bytes.readUInt32BE(24) }, seed }
}

/**
 * Writes the header of a batch that consists of `cells`, in this order.
 * @param checksums The CRC-32 of each buffer in `cells`, where known, to save computing it again.
 */
export function encodeBatchHeader(
  target: Buffer,
  seed: number,
  offset: number,
  durableBytes: number,
  cellCount: number,
  cells: readonly Buffer[],
  checksums?: Checksums,
): void {
  let cellBytes = 0
  for (const range of cells) cellBytes += range.length
  target.writeUInt32BE(BATCH_MAGIC, 0)
  target.writeUInt32BE(offset, 8)
  target.writeUInt32BE(durableBytes, 12)
  target.writeUInt32BE(cellBytes, CELL_BYTES_AT)
  target.writeUInt32BE(cellCount, 20)
  let crc = crc32(target.subarray(BATCH_FIELDS_AT, BATCH_HEADER_BYTES), seed)
  for (let i = 0; i < cells.length; i += 1) {
    const known = checksums?.[i]
    const range = cells[i]!
    crc = known === undefined ? crc32(range, crc) : crc32Combined(crc, known, range.length)
  }
  target.writeUInt32BE(crc, BATCH_CRC_AT)
}

/**
 * Reads the batch header at `bytes[at]` without verifying it.
 * @returns undefined when no batch can begin here: the magic is wrong, or the header names another
 *   offset.
 */
export function decodeBatchHeader(
  bytes: Buffer,
  at: number,
  offset: number,
): BatchHeader | undefined {
  if (bytes.readUInt32BE(at) !== BATCH_MAGIC || bytes.readUInt32BE(at + 8) !== offset) {
    return undefined
  }
  return {
    crc: bytes.readUInt32BE(at + BATCH_CRC_AT),
    offset,
    durableBytes: bytes.readUInt32BE(at + 12),
    cellBytes: bytes.readUInt32BE(at + CELL_BYTES_AT),
    cells: bytes.readUInt32BE(at + 20),
  }
}

/** The size of the batch at `bytes[at]`, header included, as the header says. Not verified. */
export function batchBytesAt(bytes: Buffer, at: number): number {
  return BATCH_HEADER_BYTES + bytes.readUInt32BE(at + CELL_BYTES_AT)
}

/** Whether the batch at `bytes[at]` matches its checksum. `bytes` must hold all of it. */
export function isBatchIntact(
  bytes: Buffer,
  at: number,
  header: BatchHeader,
  seed: number,
): boolean {
  const end = at + BATCH_HEADER_BYTES + header.cellBytes
  return crc32(bytes.subarray(at + BATCH_FIELDS_AT, end), seed) === header.crc
}

export const LOG_FRAMING: BatchFraming<BatchHeader> = {
  magic: Buffer.from('CLBT', 'latin1'),
  headerBytes: BATCH_HEADER_BYTES,
  shortHeader: 'the file ends within a batch header',
  shortBatch: 'the file ends within a batch',
  decode: (bytes, at, offset) => decodeBatchHeader(bytes, at, offset) ?? 'no batch begins here',
  sizeOf: ({ cellBytes }) => BATCH_HEADER_BYTES + cellBytes,
  verify: (bytes, at, header, seed) =>
    isBatchIntact(bytes, at, header, seed) ? undefined : 'the batch fails its checksum',
}
