/**
 * The Bloom filters, locators (hash tables, `locator.ts`) and outlines (filters of key prefixes,
 * `outline.ts`) of table format 2. Each is divided into pieces of equal size, and a hash chooses
 * one piece. A search reads that piece in place in the cache, so a cached piece needs no object of
 * its own. `bloom-filter.ts` sets and tests the bits of filters and outlines. Pure.
 *
 * A *mixed* hash is a hash scrambled to 32 bits (`mixHash`). Its highest bits choose the piece.
 * @see docs/internals/formats/table.md
 */
import { LOCATOR_BLOCK_CELLS_MAX, mixHash, NO_LOCATION, slotsFor } from './locator'

/**
 * The largest piece of a filter or locator. A cold read needs one piece from every sorted run of
 * tables, and there may be 17 runs or more, so these pieces are much smaller than a block.
 */
export const FILTER_PIECE_BYTES = 512
/** This value of `probes` marks the pieces as a locator instead of a Bloom filter. */
export const LOCATOR_PROBES = 0

/** Multiplying a mixed hash by this odd number gives another, with independent high bits. */
export const GOLDEN = 0x9e3779b1 | 0
const SLOT_BYTES = 4
/** Average keys per 128-slot locator piece. At this load, 1 piece in about 2 million overflows. */
const LOCATOR_PIECE_KEYS = 80

/** The number and size of the pieces, and how they are searched. */
export interface PieceShape {
  /** 0 when there is no filter or outline. */
  readonly pieces: number
  /** Bytes of each payload. */
  readonly pieceBytes: number
  /** The number of bits that a hash sets in a Bloom filter, or `LOCATOR_PROBES`. */
  readonly probes: number
}

export const NO_PIECES: PieceShape = Object.freeze({ pieces: 0, pieceBytes: 0, probes: 0 })

/** The payloads of all pieces, one after the other. */
export interface Pieces extends PieceShape {
  readonly bytes: Buffer
}

/** Scales 32 bits to a number from 0 to below `count`, which is at most 2^15. */
export function scaled(mixed: number, count: number): number {
  return (Math.imul(mixed >>> 16, count) + (Math.imul(mixed & 0xffff, count) >>> 16)) >>> 16
}

/** An empty Bloom filter with at least `bits` bits, in as few pieces as possible. */
export function emptyBloom(bits: number, probes: number, pieceBytesMax: number): Pieces {
  const total = Math.max(8, Math.ceil(bits / 8))
  const pieces = Math.ceil(total / pieceBytesMax)
  const pieceBytes = Math.ceil(total / pieces)
  return { pieces, pieceBytes, probes, bytes: Buffer.alloc(pieces * pieceBytes) }
}

/**
 * Builds a locator in pieces. Its slots have the same layout as those of `KeyLocator`.
 *
 * @param hashes The hashes of all keys in their order, not mixed.
 * @param blockCells The number of keys in each block.
 * @returns undefined when a block has more cells than a slot can name, or a piece would be full.
 */
export function locatorPieces(hashes: Float64Array, blockCells: Float64Array): Pieces | undefined {
  if (blockCells.some((cells) => cells > LOCATOR_BLOCK_CELLS_MAX)) return undefined
  const pieces = Math.ceil(hashes.length / LOCATOR_PIECE_KEYS)
  const slots = pieces === 1 ? slotsFor(hashes.length) : FILTER_PIECE_BYTES / SLOT_BYTES
  const pieceBytes = slots * SLOT_BYTES
  const bytes = Buffer.alloc(pieces * pieceBytes)
  const used = new Uint8Array(pieces)
  let next = 0
  for (let block = 1; block <= blockCells.length; block += 1) {
    for (let cell = 0; cell < blockCells[block - 1]!; cell += 1) {
      const mixed = mixHash(hashes[next]!)
      const piece = scaled(mixed, pieces)
      used[piece]! += 1
      if (used[piece] === slots) return undefined
      const base = piece * pieceBytes
      let at = homeOf(mixed, pieceBytes)
      while (locationAt(bytes, base + at) !== NO_LOCATION) at = (at + SLOT_BYTES) & (pieceBytes - 1)
      bytes[base + at] = mixed
      bytes[base + at + 1] = block >>> 8
      bytes[base + at + 2] = block
      bytes[base + at + 3] = cell
      next += 1
    }
  }
  return { pieces, pieceBytes, probes: LOCATOR_PROBES, bytes }
}

/** Like `KeyLocator.find`, in one piece. Block numbers are relative to the locator's section. */
export function locate(bytes: Buffer, base: number, length: number, mixed: number): number {
  const tag = mixed & 0xff
  let at = homeOf(mixed, length)
  for (let left = length; left > 0; left -= SLOT_BYTES) {
    const location = locationAt(bytes, base + at)
    if (location === NO_LOCATION || bytes[base + at] === tag) return location
    at = (at + SLOT_BYTES) & (length - 1)
  }
  return NO_LOCATION
}

/** The offset in the piece of a hash's home slot, where the search begins. */
function homeOf(mixed: number, pieceBytes: number): number {
  return scaled(Math.imul(mixed, GOLDEN), pieceBytes / SLOT_BYTES) * SLOT_BYTES
}

function locationAt(bytes: Buffer, at: number): number {
  return (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!
}
