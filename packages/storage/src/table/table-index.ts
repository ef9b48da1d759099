import { wordsOf } from '../words'
import type { CellTimes } from './cell-times'
import type { Position } from './position'
import { Separators } from './separators'

/** The index entries of consecutive blocks: a whole index (format 1) or a piece (format 2). */
export interface BlockIndex {
  /** The index covers the blocks from `firstBlock` to below `endBlock`. */
  readonly firstBlock: number
  readonly endBlock: number
  /** Offset of the block's frame; for `endBlock`, the end of the last frame. */
  offset(block: number): number
  frameBytes(block: number): number
  /** The partition of the block's first cell. */
  partitionOf(block: number): number
  /**
   * The last block whose separator (a lower bound of its cells) is not above the position. If there
   * is no such block, the result is at most `firstBlock`.
   */
  find(partition: number, key: Buffer, from: number, to: number): number
  /** The time of the block's newest stamp, and its range of expiries. Only in format 2. */
  timesOf?(block: number): CellTimes
}

/**
 * A table's sparse index. It has the offset of each data block, and a separator: the shortest
 * position that is above all cells of the previous block and not above the block's own first cell.
 * Pure. The payload:
 *
 *   0  u32  blocks
 *   4  u32  bytes of separator keys
 *   8  u32  for each block: its offset in the file; then the end of the last block
 *      u32  for each block: the partition of its separator
 *      u32  for each block: the end of its separator's key, among all those keys
 *      the keys of the separators
 *      the first cell's position, then the last one's: u32 partition, u16 key length, key
 *
 * The separator's key is empty for the first block, and for each block that begins a new partition.
 * A loaded payload is used without a copy: its numbers are converted to the host's byte order in
 * place. `Separators` adds what searches need.
 */
const INDEX_HEADER_BYTES = 8
const POSITION_HEADER_BYTES = 6

export class TableIndex implements BlockIndex {
  readonly firstBlock = 0

  private constructor(
    /** The offset of each block, and then the end of the last one. */
    private readonly offsets: Uint32Array,
    /** The partition of each block's first cell. */
    private readonly partitions: Uint32Array,
    private readonly separators: Separators,
    readonly first: Position,
    readonly last: Position,
  ) {}

  /** @param payload Belongs to the index from now on. @returns undefined when it is malformed. */
  static decode(payload: Buffer): TableIndex | undefined {
    if (payload.length < INDEX_HEADER_BYTES) return undefined
    const blocks = payload.readUInt32BE(0)
    const keysAt = INDEX_HEADER_BYTES + 4 * (3 * blocks + 1)
    const firstAt = keysAt + payload.readUInt32BE(4)
    if (blocks === 0 || firstAt + 2 * POSITION_HEADER_BYTES > payload.length) return undefined
    const lastAt = firstAt + positionBytes(payload, firstAt)
    if (lastAt + POSITION_HEADER_BYTES > payload.length) return undefined
    if (lastAt + positionBytes(payload, lastAt) !== payload.length) return undefined
    const words = wordsOf(payload.subarray(INDEX_HEADER_BYTES, keysAt))
    const offsets = words.subarray(0, blocks + 1)
    const partitions = words.subarray(blocks + 1, 2 * blocks + 1)
    const keyEnds = words.subarray(2 * blocks + 1)
    const keys = payload.subarray(keysAt, firstAt)
    const first = decodePosition(payload, firstAt)
    const last = decodePosition(payload, lastAt)
    const separators = new Separators(partitions, keyEnds, keys)
    return new TableIndex(offsets, partitions, separators, first, last)
  }

  get blocks(): number {
    return this.offsets.length - 1
  }

  get endBlock(): number {
    return this.blocks
  }

  /** Memory in bytes, without the payload. */
  get extraBytes(): number {
    return this.separators.bytes
  }

  offset(block: number): number {
    return this.offsets[block]!
  }

  frameBytes(block: number): number {
    return this.offsets[block + 1]! - this.offsets[block]!
  }

  partitionOf(block: number): number {
    return this.partitions[block]!
  }

  separatorOf(block: number): Position {
    return { partition: this.partitions[block]!, key: this.separators.keyOf(block) }
  }

  /** The only block that may hold (partition, key); -1 if the table begins in a later partition. */
  find(partition: number, key: Buffer, from: number, to: number): number {
    return this.separators.find(partition, key, from, to)
  }
}

export class TableIndexBuilder {
  blocks = 0
  private offsets = new Uint32Array(64)
  private partitions = new Uint32Array(64)
  private keyEnds = new Uint32Array(64)
  private keys = Buffer.allocUnsafeSlow(1024)
  private keyBytes = 0

  /** Bytes of the payload so far, without the first and last position. */
  get bytes(): number {
    return INDEX_HEADER_BYTES + 4 * (3 * this.blocks + 1) + this.keyBytes
  }

  /** Adds the next block. Copies the key of its separator, `key[from..to)`. */
  add(offset: number, partition: number, key: Buffer, from: number, to: number): void {
    const { blocks } = this
    if (blocks === this.offsets.length) {
      this.offsets = doubled(this.offsets)
      this.partitions = doubled(this.partitions)
      this.keyEnds = doubled(this.keyEnds)
    }
    while (this.keyBytes + to - from > this.keys.length) {
      this.keys = Buffer.concat([this.keys], this.keys.length * 2)
    }
    this.keyBytes += key.copy(this.keys, this.keyBytes, from, to)
    this.offsets[blocks] = offset
    this.partitions[blocks] = partition
    this.keyEnds[blocks] = this.keyBytes
    this.blocks = blocks + 1
  }

  clear(): void {
    this.blocks = 0
    this.keyBytes = 0
  }

  /** @param end The end of the last block. @returns the payload. */
  encode(end: number, first: Position, last: Position): Buffer {
    const { blocks } = this
    const words = Buffer.alloc(INDEX_HEADER_BYTES + 4 * (3 * blocks + 1))
    let at = words.writeUInt32BE(blocks, 0)
    at = words.writeUInt32BE(this.keyBytes, at)
    for (let i = 0; i < blocks; i += 1) at = words.writeUInt32BE(this.offsets[i]!, at)
    at = words.writeUInt32BE(end, at)
    for (let i = 0; i < blocks; i += 1) at = words.writeUInt32BE(this.partitions[i]!, at)
    for (let i = 0; i < blocks; i += 1) at = words.writeUInt32BE(this.keyEnds[i]!, at)
    const keys = this.keys.subarray(0, this.keyBytes)
    return Buffer.concat([words, keys, encodePosition(first), encodePosition(last)])
  }
}

function doubled(words: Uint32Array): Uint32Array<ArrayBuffer> {
  const larger = new Uint32Array(words.length * 2)
  larger.set(words)
  return larger
}

function encodePosition(position: Position): Buffer {
  const header = Buffer.alloc(POSITION_HEADER_BYTES)
  header.writeUInt32BE(position.partition, 0)
  header.writeUInt16BE(position.key.length, 4)
  return Buffer.concat([header, position.key])
}

function positionBytes(bytes: Buffer, at: number): number {
  return POSITION_HEADER_BYTES + bytes.readUInt16BE(at + 4)
}

/** Copies the key. */
function decodePosition(bytes: Buffer, at: number): Position {
  const key = bytes.subarray(at + POSITION_HEADER_BYTES, at + positionBytes(bytes, at))
  return { partition: bytes.readUInt32BE(at), key: Buffer.from(key) }
}
