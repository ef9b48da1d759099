import { readUint32 } from '@cassiopeia/protocol'
import { NumberList } from '../number-list'
import { type CellTimes, TimesSeen } from './cell-times'
import type { BlockIndex } from './table-index'

/**
 * A piece of the index of table format 2. It has one entry for each block of a *section*, a group
 * of consecutive blocks. A block's *separator* is a position (partition, key) above all cells of
 * the previous block and not above the block's own first cell. The prefix that the separators' keys
 * share is stored once, and each key stores only its *suffix*. Pure. The payload:
 *
 *   0  u16  blocks
 *   2  u16  bytes of the prefix that all non-empty separator keys share
 *   4  u8   1 if the piece stores expiries, else 0
 *   5  u32  for each block: its offset in the file; then the end of the last block
 *      u32  for each block: the partition of its separator
 *      u32  for each block: the end of its separator's suffix, counted from the first suffix
 *      u48  for each block: the milliseconds of its highest stamp
 *      u48, u48  for each block, if the piece stores expiries: its earliest and latest expiry
 *      the prefix
 *      the suffix of each key, which is empty only if the whole key is empty
 *
 * @see docs/internals/formats/table.md
 */
const HEADER_BYTES = 5
const WORD_BYTES = 4
const TIME_BYTES = 6
const ENTRY_BYTES = 3 * WORD_BYTES + TIME_BYTES
const EXPIRIES_BYTES = 2 * TIME_BYTES
const NO_BYTES: Buffer = Buffer.alloc(0)

/** Whether a payload has exactly the size that its counts give. */
export function isIndexPiece(bytes: Buffer, base: number, length: number): boolean {
  if (length < HEADER_BYTES) return false
  const blocks = bytes.readUInt16BE(base)
  const keysAt = fixedBytes(blocks, bytes[base + 4] !== 0) + bytes.readUInt16BE(base + 2)
  if (blocks === 0 || keysAt > length) return false
  return keysAt + readUint32(bytes, base + HEADER_BYTES + 3 * WORD_BYTES * blocks) === length
}

function fixedBytes(blocks: number, hasExpiries: boolean): number {
  return HEADER_BYTES + WORD_BYTES + blocks * (ENTRY_BYTES + (hasExpiries ? EXPIRIES_BYTES : 0))
}

/** Reads a piece where it lies, without a copy. The same object is reused for many pieces. */
export class IndexPiece implements BlockIndex {
  firstBlock = 0
  private blocks = 0
  private bytes = NO_BYTES
  private base = 0

  get endBlock(): number {
    return this.firstBlock + this.blocks
  }

  /** Opens a valid payload. @param firstBlock The number of the section's first block. */
  open(bytes: Buffer, base: number, firstBlock: number): this {
    this.bytes = bytes
    this.base = base
    this.firstBlock = firstBlock
    this.blocks = (bytes[base]! << 8) | bytes[base + 1]!
    return this
  }

  offset(block: number): number {
    return this.word(block - this.firstBlock)
  }

  frameBytes(block: number): number {
    return this.offset(block + 1) - this.offset(block)
  }

  partitionOf(block: number): number {
    return this.word(this.blocks + 1 + block - this.firstBlock)
  }

  timesOf(block: number): CellTimes {
    const { bytes, base, blocks } = this
    const entry = block - this.firstBlock
    const expiriesAt = base + fixedBytes(blocks, false)
    const expiry = (at: number) => (bytes[base + 4] === 0 ? 0 : bytes.readUIntBE(at, TIME_BYTES))
    return {
      newestMs: bytes.readUIntBE(expiriesAt - (blocks - entry) * TIME_BYTES, TIME_BYTES),
      earliestExpiryMs: expiry(expiriesAt + entry * EXPIRIES_BYTES),
      latestExpiryMs: expiry(expiriesAt + entry * EXPIRIES_BYTES + TIME_BYTES),
    }
  }

  /** The last block whose separator is not above the position, or else `firstBlock`. */
  find(partition: number, key: Buffer, from: number, to: number): number {
    const { bytes, base, blocks } = this
    const shared = (bytes[base + 2]! << 8) | bytes[base + 3]!
    const prefixAt = base + fixedBytes(blocks, bytes[base + 4] !== 0)
    const suffixesAt = prefixAt + shared
    let prefixOrder: number | undefined
    // The starts of two lists of u32, with one entry for each block.
    const partitionsAt = base + HEADER_BYTES + (blocks + 1) * WORD_BYTES
    const endsAt = partitionsAt + blocks * WORD_BYTES
    let low = 0
    let high = blocks
    while (high - low > 1) {
      const middle = (low + high) >> 1
      let order = int32(bytes, partitionsAt + middle * WORD_BYTES) - partition
      if (order === 0) {
        const at = suffixesAt + int32(bytes, endsAt + (middle - 1) * WORD_BYTES)
        const end = suffixesAt + int32(bytes, endsAt + middle * WORD_BYTES)
        if (at < end) {
          prefixOrder ??= compareRange(bytes, prefixAt, suffixesAt, key, from, to)
          order = prefixOrder || compareRange(bytes, at, end, key, from + shared, to)
        }
      }
      if (order > 0) high = middle
      else low = middle
    }
    return this.firstBlock + low
  }

  private word(number: number): number {
    return readUint32(this.bytes, this.base + HEADER_BYTES + number * WORD_BYTES)
  }
}

/** Reads a u32 that is below 2^31 as a signed integer, which keeps the search in integer math. */
function int32(bytes: Buffer, at: number): number {
  return (bytes[at]! << 24) | (bytes[at + 1]! << 16) | (bytes[at + 2]! << 8) | bytes[at + 3]!
}

/** Compares `bytes[at..end)` with a key: 0 if they are its prefix, positive if they are above. */
function compareRange(
  bytes: Buffer,
  at: number,
  end: number,
  key: Buffer,
  from: number,
  to: number,
): number {
  for (let i = 0; at + i < end; i += 1) {
    if (from + i >= to) return 1
    const difference = bytes[at + i]! - key[from + i]!
    if (difference !== 0) return difference
  }
  return 0
}

export class IndexPieceBuilder {
  /** The times of all blocks of the piece. */
  readonly times: TimesSeen = new TimesSeen()
  private readonly offsets = new NumberList()
  private readonly partitions = new NumberList()
  private readonly keyEnds = new NumberList()
  /** Three numbers for each block: the fields of its `CellTimes`. */
  private readonly blockTimes = new NumberList()
  /**
   * The keys of all separators. `filled` counts the keys that are not empty, and `shared` is the
   * length of their common prefix.
   */
  private keys = Buffer.allocUnsafeSlow(1024)
  private keyBytes = 0
  private filled = 0
  private shared = 0

  get blocks(): number {
    return this.offsets.length
  }

  /** The size of the payload with one more block, whose separator has the key `key[from..to)`. */
  bytesWith(key: Buffer, from: number, to: number): number {
    const filled = this.filled + (to > from ? 1 : 0)
    const saved = (filled - 1) * this.sharedWith(key, from, to)
    const fixed = fixedBytes(this.blocks + 1, this.times.latestExpiryMs > 0)
    return fixed + this.keyBytes + to - from - saved
  }

  /** Adds the next block. Copies the key of its separator, `key[from..to)`. */
  add(offset: number, partition: number, key: Buffer, from: number, to: number): void {
    this.shared = this.sharedWith(key, from, to)
    if (to > from) this.filled += 1
    while (this.keyBytes + to - from > this.keys.length) {
      this.keys = Buffer.concat([this.keys], this.keys.length * 2)
    }
    this.keyBytes += copyBytes(key, from, to, this.keys, this.keyBytes)
    this.offsets.push(offset)
    this.partitions.push(partition)
    this.keyEnds.push(this.keyBytes)
  }

  /** Completes the entry of the last block. */
  endBlock({ newestMs, earliestExpiryMs, latestExpiryMs }: CellTimes): void {
    this.blockTimes.push(newestMs)
    this.blockTimes.push(earliestExpiryMs)
    this.blockTimes.push(latestExpiryMs)
    this.times.add(newestMs, earliestExpiryMs, latestExpiryMs)
  }

  /** @param end The end of the last block. @returns the payload. */
  encode(end: number): Buffer {
    const { blocks, shared, keys } = this
    const hasExpiries = this.times.latestExpiryMs > 0
    const prefixAt = fixedBytes(blocks, hasExpiries)
    const bytes = Buffer.allocUnsafe(prefixAt + this.keyBytes - (this.filled - 1) * shared)
    let at = bytes.writeUInt16BE(shared, bytes.writeUInt16BE(blocks, 0))
    at = bytes.writeUInt8(Number(hasExpiries), at)
    for (const offset of this.offsets.view()) at = bytes.writeUInt32BE(offset, at)
    at = bytes.writeUInt32BE(end, at)
    for (const partition of this.partitions.view()) at = bytes.writeUInt32BE(partition, at)
    const suffixesAt = prefixAt + copyBytes(keys, 0, shared, bytes, prefixAt)
    let keyAt = 0
    let suffixBytes = 0
    for (const keyEnd of this.keyEnds.view()) {
      if (keyEnd > keyAt) {
        suffixBytes += copyBytes(keys, keyAt + shared, keyEnd, bytes, suffixesAt + suffixBytes)
      }
      at = bytes.writeUInt32BE(suffixBytes, at)
      keyAt = keyEnd
    }
    const times = this.blockTimes.view()
    for (let i = 0; i < times.length; i += 3) at = bytes.writeUIntBE(times[i]!, at, TIME_BYTES)
    for (let i = 0; hasExpiries && i < times.length; i += 3) {
      at = bytes.writeUIntBE(times[i + 1]!, at, TIME_BYTES)
      at = bytes.writeUIntBE(times[i + 2]!, at, TIME_BYTES)
    }
    return bytes
  }

  clear(): void {
    for (const list of [this.offsets, this.partitions, this.keyEnds, this.blockTimes]) list.clear()
    this.times.clear()
    this.keyBytes = 0
    this.filled = 0
    this.shared = 0
  }

  /** The value of `shared` once this key is added. Each key keeps a suffix of at least one byte. */
  private sharedWith(key: Buffer, from: number, to: number): number {
    if (to === from) return this.shared
    if (this.filled === 0) return to - from - 1
    const length = Math.min(this.shared, to - from - 1)
    let shared = 0
    while (shared < length && this.keys[shared] === key[from + shared]) shared += 1
    return shared
  }
}

/** Quicker than `Buffer.copy` for the few bytes of a separator. Returns the number of bytes. */
function copyBytes(source: Buffer, from: number, to: number, target: Buffer, at: number): number {
  for (let i = 0; from + i < to; i += 1) target[at + i] = source[from + i]!
  return to - from
}
