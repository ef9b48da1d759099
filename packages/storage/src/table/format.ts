import { crc32, STAMP_BYTES } from '@cassiopeia/protocol'
import { LOCATOR_PROBES } from './filters/filter-pieces'
import type { TableInfo, TableKind } from './table-info'

/**
 * The bytes of a table: a header, frames, and a footer. In format 1 the frames are the data blocks,
 * the filter or locator, and the index. In format 2 the blocks are grouped into *sections*, each
 * with its own pieces of index and filter, and a *top index* lists the sections. A *locator* is a
 * hash table that replaces the filter and names each key's block. Pure.
 * @see docs/internals/formats/table.md
 *
 * Header (24 bytes, big-endian):
 *   0  4 B  magic 'CTBL'
 *   4  u16  format version
 *   6  u8   kind of table
 *   7  u8   zero
 *   8  u48  number of the table, as in the file's name
 *  14  u48  time of creation, milliseconds since the Unix epoch
 *  20  u32  CRC-32 of bytes 0 to 19: the table's seed
 *
 * Frame of a block (16 bytes, then the stored payload):
 *   0  u32  CRC-32 of the rest of the frame, seeded with the table's seed
 *   4  u32  offset of this frame in the file
 *   8  u32  bytes of payload before compression
 *  12  u8   codec: 0 uncompressed, 1 raw DEFLATE
 *  13  u8   kind of block: 1 data, 2 filter, 3 index, 4 locator, 5 outline, 6 top index
 *  14  u16  number of cells in a data block, else 0
 *
 * Footer (96 bytes): see `encodeFooter`.
 */
export const HEADER_BYTES = 24
export const FRAME_HEADER_BYTES = 16
export const FOOTER_BYTES = 96
/** The largest size of a table, because offsets in the file are u32. */
export const TABLE_BYTES_MAX = 0xffff_ffff

export const BlockKind = Object.freeze({
  data: 1,
  filter: 2,
  index: 3,
  locator: 4,
  outline: 5,
  topIndex: 6,
})
export type BlockKind = (typeof BlockKind)[keyof typeof BlockKind]
export const Codec = Object.freeze({ none: 0, deflate: 1 })
export type Codec = (typeof Codec)[keyof typeof Codec]

export type TableVersion = 1 | 2

const HEADER_MAGIC = 0x4354424c
const FOOTER_MAGIC = 0x43544246
const HEADER_CRC_AT = 20
const FOOTER_CRC_AT = 92

export interface TableHeader {
  readonly kind: TableKind
  readonly number: number
  readonly createdMs: number
}

export function encodeHeader(header: TableHeader, version: TableVersion): Buffer {
  const bytes = Buffer.alloc(HEADER_BYTES)
  bytes.writeUInt32BE(HEADER_MAGIC, 0)
  bytes.writeUInt16BE(version, 4)
  bytes[6] = header.kind
  bytes.writeUIntBE(header.number, 8, 6)
  bytes.writeUIntBE(header.createdMs, 14, 6)
  bytes.writeUInt32BE(headerSeed(bytes), HEADER_CRC_AT)
  return bytes
}

/** The CRC of a table's header. It seeds the CRCs of all blocks of the table. */
export function headerSeed(header: Buffer): number {
  return crc32(header.subarray(0, HEADER_CRC_AT))
}

/** What is wrong with the header of a table with this seed; undefined when nothing is. */
export function headerFault(header: Buffer, seed: number): string | undefined {
  const isValid = headerSeed(header) === seed && header.readUInt32BE(HEADER_CRC_AT) === seed
  return isValid ? undefined : 'the header fails its checksum'
}

export interface FrameFields {
  readonly offset: number
  readonly payloadBytes: number
  readonly codec: Codec
  readonly kind: BlockKind
  readonly cells: number
}

/**
 * Writes the frame's header. The stored payload must already follow it, up to the end of `frame`.
 */
export function sealFrame(frame: Buffer, seed: number, fields: FrameFields): void {
  frame.writeUInt32BE(fields.offset, 4)
  frame.writeUInt32BE(fields.payloadBytes, 8)
  frame[12] = fields.codec
  frame[13] = fields.kind
  frame.writeUInt16BE(fields.cells, 14)
  frame.writeUInt32BE(crc32(frame.subarray(4), seed), 0)
}

/** What is wrong with the frame that should lie at `offset`; undefined when nothing is. */
export function frameFault(
  frame: Buffer,
  seed: number,
  offset: number,
  kind: BlockKind,
): string | undefined {
  if (frame.readUInt32BE(0) !== crc32(frame.subarray(4), seed)) {
    return `the ${nameOfBlock(kind)} fails its checksum`
  }
  const written = frame.readUInt32BE(4)
  if (written !== offset || frameKind(frame, 0) !== kind) {
    return `the ${nameOfBlock(kind)} was written for another place, byte ${written}`
  }
  const stored = frame.length - FRAME_HEADER_BYTES
  const codec = frameCodec(frame, 0)
  if (codec > Codec.deflate || (codec === Codec.none && framePayloadBytes(frame, 0) !== stored)) {
    return `the ${nameOfBlock(kind)} has an unknown codec or a wrong size`
  }
  return undefined
}

export function framePayloadBytes(frame: Buffer, at: number): number {
  return frame.readUInt32BE(at + 8)
}

export function frameCodec(frame: Buffer, at: number): number {
  return frame[at + 12]!
}

export function frameKind(frame: Buffer, at: number): number {
  return frame[at + 13]!
}

export function frameCells(frame: Buffer, at: number): number {
  return frame.readUInt16BE(at + 14)
}

/** Whether a piece is a filter or a locator, given its number of hash probes per key. */
export function pieceKind(probes: number): BlockKind {
  return probes === LOCATOR_PROBES ? BlockKind.locator : BlockKind.filter
}

function nameOfBlock(kind: BlockKind): string {
  if (kind === BlockKind.outline) return 'outline'
  if (kind === BlockKind.topIndex) return 'top index'
  if (kind === BlockKind.filter) return 'filter'
  if (kind === BlockKind.locator) return 'locator'
  return kind === BlockKind.index ? 'index' : 'block'
}

/** Offsets and sizes of a table's parts. The footer contains these and the `FooterInfo`. */
export interface TableLayout {
  readonly version: TableVersion
  /** The CRC of the header, which seeds every block's CRC. Kept here to save reading the header. */
  readonly seed: number
  /** Offset of the filter or locator. In format 2 it equals `indexAt`. */
  readonly filterAt: number
  /** Size of the filter's or locator's frame; 0 when the table has neither, and in format 2. */
  readonly filterBytes: number
  /** The index; in format 2 the top index. */
  readonly indexAt: number
  readonly indexBytes: number
}

/** The part of a `TableInfo` that the footer contains. */
export type FooterInfo = Omit<TableInfo, 'first' | 'last' | 'footerCrc' | 'values' | 'format'>

/**
 * The footer:
 *   0  4 B  magic 'CTBF'             40  u32  cells
 *   4  u16  format version           44  u48  bytes of cells as encoded
 *   6  u8   kind of table            50  16 B smallest stamp
 *   7  u8   zero                     66  16 B largest stamp
 *   8  u48  number of the table      82  u48  when half of the cells have expired (Unix ms); or 0
 *  14  u16  zero                     88  u32  bytes of the whole file
 *  16  u32  the table's seed         92  u32  CRC-32 of bytes 0 to 91
 *  20  u32  offset of the filter or locator
 *  24  u32  bytes of its frame
 *  28  u32  offset of the index
 *  32  u32  bytes of its frame
 *  36  u32  blocks
 */
export function encodeFooter(info: FooterInfo, layout: TableLayout): Buffer {
  const bytes = Buffer.alloc(FOOTER_BYTES)
  bytes.writeUInt32BE(FOOTER_MAGIC, 0)
  bytes.writeUInt16BE(layout.version, 4)
  bytes[6] = info.kind
  bytes.writeUIntBE(info.number, 8, 6)
  bytes.writeUInt32BE(layout.seed, 16)
  bytes.writeUInt32BE(layout.filterAt, 20)
  bytes.writeUInt32BE(layout.filterBytes, 24)
  bytes.writeUInt32BE(layout.indexAt, 28)
  bytes.writeUInt32BE(layout.indexBytes, 32)
  bytes.writeUInt32BE(info.blocks, 36)
  bytes.writeUInt32BE(info.cells, 40)
  bytes.writeUIntBE(info.cellBytes, 44, 6)
  info.minStamp.copy(bytes, 50, 0, STAMP_BYTES)
  info.maxStamp.copy(bytes, 66, 0, STAMP_BYTES)
  bytes.writeUIntBE(info.halfExpiredMs, 82, 6)
  bytes.writeUInt32BE(info.bytes, 88)
  bytes.writeUInt32BE(footerCrc(bytes), FOOTER_CRC_AT)
  return bytes
}

/** The CRC in a footer, which identifies the table. */
export function footerCrc(footer: Buffer): number {
  return crc32(footer.subarray(0, FOOTER_CRC_AT))
}

/** Reads a footer without the manifest. @returns undefined if it is damaged, or of a later format. */
export function readFooterInfo(
  bytes: Buffer,
): (Omit<TableInfo, 'first' | 'last' | 'values'> & { readonly seed: number }) | undefined {
  if (bytes.length !== FOOTER_BYTES) return undefined
  const info = {
    kind: bytes[6] as TableKind,
    number: bytes.readUIntBE(8, 6),
    blocks: bytes.readUInt32BE(36),
    cells: bytes.readUInt32BE(40),
    cellBytes: bytes.readUIntBE(44, 6),
    minStamp: Buffer.from(bytes.subarray(50, 50 + STAMP_BYTES)),
    maxStamp: Buffer.from(bytes.subarray(66, 66 + STAMP_BYTES)),
    halfExpiredMs: bytes.readUIntBE(82, 6),
    bytes: bytes.readUInt32BE(88),
    footerCrc: footerCrc(bytes),
  }
  const { layout } = decodeFooter(bytes, info)
  return layout && { ...info, ...(layout.version === 2 && { format: 2 }), seed: layout.seed }
}

/** The contents of a footer, or what is wrong with it. */
export type FooterReading =
  | { readonly layout: TableLayout; readonly fault?: undefined }
  | { readonly layout?: undefined; readonly fault: string }

/**
 * Reads the footer of the table that `info` describes. A valid footer of another table is a fault.
 */
export function decodeFooter(
  bytes: Buffer,
  info: Pick<TableInfo, 'number' | 'bytes' | 'footerCrc'>,
): FooterReading {
  if (bytes.readUInt32BE(0) !== FOOTER_MAGIC) return { fault: 'it has no table footer' }
  const crc = footerCrc(bytes)
  if (bytes.readUInt32BE(FOOTER_CRC_AT) !== crc) return { fault: 'the footer fails its checksum' }
  const version = bytes.readUInt16BE(4)
  if (version !== 1 && version !== 2) {
    return { fault: `format version ${version} is unknown, this program reads 1 and 2` }
  }
  const same = bytes.readUIntBE(8, 6) === info.number && bytes.readUInt32BE(88) === info.bytes
  if (crc !== info.footerCrc || !same) return { fault: 'it is a different table' }
  return {
    layout: {
      version,
      seed: bytes.readUInt32BE(16),
      filterAt: bytes.readUInt32BE(20),
      filterBytes: bytes.readUInt32BE(24),
      indexAt: bytes.readUInt32BE(28),
      indexBytes: bytes.readUInt32BE(32),
    },
  }
}
