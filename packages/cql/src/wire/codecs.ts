/**
 * The block formats of LZ4 and Snappy. Each library is loaded by the first connection that uses it.
 *
 * The libraries trust their input: a false length could keep them busy for ever. So the caller
 * checks a block's stated size, and this file all lengths and offsets, before anything is allocated.
 */
import { protocolError } from './frame'

export interface Codec {
  compress(bytes: Buffer): Buffer
  /** Returns the size that a compressed body states. @throws CqlError `protocol`. */
  sizeOf(body: Buffer): number
  /** @throws CqlError `protocol` if the body is malformed. */
  expand(body: Buffer): Buffer
}

/** Asked before this many bytes are compressed. If it returns false, they are sent as they are. */
export type MayCompress = (bytes: number) => boolean

/** Smaller messages fit one packet anyway, so compressing them would only cost time. */
export const COMPRESSED_BYTES_MIN = 1024
/** The compressor's scratch memory, which is cleared before each use. */
const LZ4_TABLE = /* @__PURE__ */ new Uint32Array(65_536)
const LZ4_MATCH_MIN = 4
/** The format forbids a match to begin within this many bytes of the end. */
const LZ4_TAIL_BYTES = 12
const LZ4_SIZE_BYTES = 4
/** From this length on, further bytes add to a length in an LZ4 token. */
const LZ4_LONG_LENGTH = 15
const SNAPPY_SIZE_BYTES_MAX = 5
/** From this length on, the tag of a Snappy literal says how many bytes its length has. */
const SNAPPY_LONG_LITERAL = 60

interface Lz4Library {
  compressBound(size: number): number
  /** @returns the block's size, or 0 if nothing repeats. */
  compressBlock(bytes: Buffer, block: Buffer, at: number, size: number, table: Uint32Array): number
  decompressBlock(block: Buffer, bytes: Buffer, at: number, size: number, bytesAt: number): number
}

interface SnappyLibrary {
  compress(bytes: Buffer): Buffer
  uncompress(block: Buffer): Buffer
}

const lz4 = () => require('lz4js') as Lz4Library
const snappy = () => require('snappyjs') as SnappyLibrary

function malformed(format: string): Error {
  return protocolError(`The compressed bytes are no valid ${format} block of their stated size`)
}

/**
 * The library lets matches begin too near the end, which strict decoders refuse. So it does not get
 * the tail, which is added to its last literals.
 */
export function compressLz4(bytes: Buffer): Buffer {
  const size = Math.max(0, bytes.length - LZ4_TAIL_BYTES)
  const block = Buffer.allocUnsafe(lz4().compressBound(size))
  const end = lz4().compressBlock(bytes, block, 0, size, LZ4_TABLE.fill(0))
  const { at = 0, filled = 0 } = lastLz4Sequence(block.subarray(0, end), size) ?? {}
  const literals = bytes.subarray(filled)
  return Buffer.concat([block.subarray(0, at), lz4LiteralPrefix(literals.length), literals])
}

/**
 * Returns where a block's last sequence begins, in the block and in the expanded bytes.
 * @returns undefined unless all lengths and offsets are valid, and yield `size` bytes.
 */
function lastLz4Sequence(block: Buffer, size: number): { at: number; filled: number } | undefined {
  let at = 0
  const lengthFrom = (first: number): number => {
    if (first < LZ4_LONG_LENGTH) return first
    const from = at
    while (block[at] === 0xff) at++
    return first + 0xff * (at - from) + (block[at++] ?? 0)
  }
  for (let filled = 0; at < block.length && filled <= size; ) {
    const tokenAt = at++
    const literals = lengthFrom(block[tokenAt]! >> 4)
    at += literals
    if (at === block.length && filled + literals === size) return { at: tokenAt, filled }
    if (at + 2 > block.length) break
    const offset = block[at++]! | (block[at++]! << 8)
    if (offset === 0 || offset > filled + literals) break
    filled += literals + LZ4_MATCH_MIN + lengthFrom(block[tokenAt]! & 0xf)
  }
  return undefined
}

/** Returns the bytes that make an LZ4 block of the `size` uncompressed bytes behind them. */
export function lz4LiteralPrefix(size: number): Buffer {
  const rest = size - LZ4_LONG_LENGTH
  if (rest < 0) return Buffer.allocUnsafe(1).fill(size << 4)
  const prefix = Buffer.allocUnsafe(2 + Math.floor(rest / 0xff)).fill(0xff)
  prefix[0] = LZ4_LONG_LENGTH << 4
  prefix[prefix.length - 1] = rest % 0xff
  return prefix
}

/** @throws CqlError `protocol` unless the block yields `size` bytes. */
export function expandLz4(block: Buffer, size: number): Buffer {
  if (lastLz4Sequence(block, size) === undefined) throw malformed('LZ4')
  const bytes = Buffer.allocUnsafe(size)
  lz4().decompressBlock(block, bytes, 0, block.length, 0)
  return bytes
}

const LZ4: Codec = {
  compress(bytes) {
    const size = Buffer.allocUnsafe(LZ4_SIZE_BYTES)
    size.writeUInt32BE(bytes.length)
    return Buffer.concat([size, compressLz4(bytes)])
  },
  sizeOf(body) {
    if (body.length < LZ4_SIZE_BYTES) throw malformed('LZ4')
    return body.readUInt32BE(0)
  },
  expand: (body) => expandLz4(body.subarray(LZ4_SIZE_BYTES), LZ4.sizeOf(body)),
}

const SNAPPY: Codec = {
  compress: (bytes) => snappy().compress(bytes),
  sizeOf(body) {
    let size = 0
    for (let at = 0; at < Math.min(body.length, SNAPPY_SIZE_BYTES_MAX); at++) {
      size += (body[at]! & 0x7f) * 2 ** (7 * at)
      if (body[at]! < 0x80) return size
    }
    throw malformed('Snappy')
  },
  expand(body) {
    const { uncompress } = snappy()
    try {
      if (isSnappyBlock(body, SNAPPY.sizeOf(body))) return uncompress(body)
    } catch {
      // The block ends within a length or an offset.
    }
    throw malformed('Snappy')
  },
}

/** Whether all lengths and offsets are valid, and yield `size` bytes. */
function isSnappyBlock(block: Buffer, size: number): boolean {
  let at = block.findIndex((byte) => byte < 0x80) + 1
  let filled = 0
  while (at < block.length && filled < size) {
    const tag = block[at++]!
    const kind = tag & 3
    const upper = tag >> 2
    if (kind === 0) {
      const width = Math.max(0, upper - SNAPPY_LONG_LITERAL + 1)
      const length = 1 + (width === 0 ? upper : block.readUIntLE(at, width))
      at += width + length
      filled += length
    } else {
      const width = 1 << (kind - 1)
      const offset = block.readUIntLE(at, width) + (kind === 1 ? (tag >> 5) << 8 : 0)
      if (offset === 0 || offset > filled) return false
      at += width
      filled += kind === 1 ? 4 + (upper & 7) : 1 + upper
    }
  }
  return at === block.length && filled === size
}

/** By their names in STARTUP. Version 5 has only LZ4. */
export const CODECS: ReadonlyMap<string, Codec> = new Map(
  Object.entries({ snappy: SNAPPY, lz4: LZ4 }),
)
