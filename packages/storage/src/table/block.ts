import { CELL_HEADER_BYTES, cellKeyLength, readUint32 } from '@cassiopeia/protocol'
import { sameBytes, sharedBytes } from '../memtable/key-bytes'

/**
 * Reads the payload of a data block, which lies at `bytes[base..base + length)`. Pure. The payload:
 *
 *   the cells, one after the other
 *   for each partition that begins in the block: u32 partition, u16 index of its first cell
 *   for each cell: u16 tag, 16 bits made from the hash of its key
 *   for each cell: u16 offset in the payload
 *   u16 number of cells, u16 number of partitions
 *
 * A cell that is larger than a block gets a block of its own, so every offset fits into a u16.
 * @see docs/internals/formats/table.md
 */
const COUNTS_BYTES = 4
/** The size of the entry that lists a *section*: the cells of one partition in a block. */
const SECTION_BYTES = 6

/** Makes 16 bits from a key's hash, independent of the bits that the table's filter uses. */
export function blockTag(hash: number): number {
  const mixed = Math.imul(hash ^ Math.imul(hash / 0x1_0000_0000, 0x85ebca77), 0x9e3779b1)
  return mixed >>> 16
}

/** What is wrong with a payload that should have `cells` cells; undefined when nothing is. */
export function blockFault(
  bytes: Buffer,
  base: number,
  length: number,
  cells: number,
): string | undefined {
  const end = base + length
  if (length < COUNTS_BYTES + 4 + SECTION_BYTES || bytes.readUInt16BE(end - 4) !== cells) {
    return 'the block has the wrong number of cells'
  }
  const sections = bytes.readUInt16BE(end - 2)
  const fits = COUNTS_BYTES + cells * 4 + sections * SECTION_BYTES < length
  return fits && cells > 0 && sections > 0 && sections <= cells
    ? undefined
    : 'the block is malformed'
}

/**
 * Searches a block for the key `key[from..to)`. Compares the tags one by one, and the key only
 * where the tag matches. The order of the cells does not matter, because keys are unique.
 *
 * @param tag `blockTag` of the key's hash.
 * @returns the offset of the cell in `bytes`, or -1.
 */
export function findInBlock(
  bytes: Buffer,
  base: number,
  length: number,
  tag: number,
  key: Buffer,
  from: number,
  to: number,
): number {
  const counts = base + length - COUNTS_BYTES
  const cells = u16(bytes, counts)
  const offsets = counts - cells * 2
  const high = tag >>> 8
  const low = tag & 0xff
  const keyLength = to - from
  for (let at = offsets - cells * 2; at < offsets; at += 2) {
    if (bytes[at] !== high || bytes[at + 1] !== low) continue
    const cellAt = base + u16(bytes, at + cells * 2)
    if (cellKeyLength(bytes, cellAt) !== keyLength) continue
    if (sameBytes(bytes, cellAt + CELL_HEADER_BYTES, key, from, keyLength)) return cellAt
  }
  return -1
}

/**
 * @returns the offset in `bytes` of cell number `cell` when its key is `key[from..to)`, else -1.
 */
export function findCell(
  bytes: Buffer,
  base: number,
  length: number,
  cell: number,
  key: Buffer,
  from: number,
  to: number,
): number {
  const counts = base + length - COUNTS_BYTES
  const cellAt = base + u16(bytes, counts - (u16(bytes, counts) - cell) * 2)
  const keyLength = to - from
  if (cellKeyLength(bytes, cellAt) !== keyLength) return -1
  return sameBytes(bytes, cellAt + CELL_HEADER_BYTES, key, from, keyLength) ? cellAt : -1
}

/** Walks over the cells of a block in order. The same object is reused for each block. */
export class BlockReader {
  bytes: Buffer = Buffer.alloc(0)
  /** Bytes of the payload. */
  length = 0
  cells = 0
  /** Number of the current cell, and its offset in `bytes`. */
  cell = 0
  at = 0
  partition = 0
  private base = 0
  private offsets = 0
  private sectionsAt = 0
  private sections = 0
  private section = 0
  /** The first cell of the next partition. */
  private nextSectionCell = 0

  /** Opens a valid payload, at its first cell. */
  open(bytes: Buffer, base: number, length: number): void {
    const counts = base + length - COUNTS_BYTES
    this.bytes = bytes
    this.base = base
    this.length = length
    this.cells = u16(bytes, counts)
    this.sections = u16(bytes, counts + 2)
    this.offsets = counts - this.cells * 2
    this.sectionsAt = this.offsets - this.cells * 2 - this.sections * SECTION_BYTES
    this.cell = 0
    this.at = this.cellAt(0)
    this.enterSection(0)
  }

  /** Copies the payload to the beginning of `memory`, and continues there at the same cell. */
  moveTo(memory: Buffer): void {
    const { bytes, base, length } = this
    bytes.copy(memory, 0, base, base + length)
    this.bytes = memory
    this.base = 0
    this.at -= base
    this.offsets -= base
    this.sectionsAt -= base
  }

  /** Moves to the next cell. @returns false, and does not move, when there is none. */
  next(): boolean {
    const cell = this.cell + 1
    if (cell >= this.cells) return false
    this.cell = cell
    this.at = this.cellAt(cell)
    if (cell === this.nextSectionCell) this.enterSection(this.section + 1)
    return true
  }

  /** Moves to the previous cell. @returns false, and does not move, when there is none. */
  previous(): boolean {
    if (this.cell === 0) return false
    if (this.cell === this.sectionCell(this.section)) this.enterSection(this.section - 1)
    this.cell -= 1
    this.at = this.cellAt(this.cell)
    return true
  }

  /** Moves to the last cell below (partition, key). @returns false when the block has none. */
  seekBelow(partition: number, key: Buffer): boolean {
    if (this.seekFrom(partition, key)) return this.previous()
    this.cell = this.cells - 1
    this.at = this.cellAt(this.cell)
    this.enterSection(this.sections - 1)
    return true
  }

  /** Moves to the first cell above (partition, key). @returns false when the block has none. */
  seekAbove(partition: number, key: Buffer): boolean {
    return this.seek(partition, key, 1)
  }

  /**
   * Moves to the first cell at or above (partition, key).
   * @returns false when the block has none.
   */
  seekFrom(partition: number, key: Buffer): boolean {
    return this.seek(partition, key, 0)
  }

  /** @param orderMin 0 finds a cell at or above the key, 1 only a cell above it. */
  private seek(partition: number, key: Buffer, orderMin: number): boolean {
    let section = 0
    while (section < this.sections && this.sectionPartition(section) < partition) section += 1
    let cell = this.sectionCell(section)
    if (section < this.sections && this.sectionPartition(section) === partition) {
      const end = this.sectionCell(section + 1)
      cell = this.search(cell, end, key, orderMin)
      if (cell === end) section += 1
    }
    if (cell >= this.cells) return false
    this.cell = cell
    this.at = this.cellAt(cell)
    this.enterSection(section)
    return true
  }

  private cellAt(cell: number): number {
    return this.base + u16(this.bytes, this.offsets + cell * 2)
  }

  /**
   * Binary search in the cells `[low..high)` for `seek`; returns `high` if no cell qualifies. If
   * the key shares a prefix with the cells at both bounds, all cells between them have that prefix
   * too, so comparisons skip it.
   */
  private search(low: number, high: number, key: Buffer, orderMin: number): number {
    const { bytes } = this
    let lowShared = 0
    let highShared = 0
    while (low < high) {
      const middle = (low + high) >>> 1
      const from = this.cellAt(middle) + CELL_HEADER_BYTES
      const length = cellKeyLength(bytes, from - CELL_HEADER_BYTES)
      const common = Math.min(length, key.length)
      const shared = sharedBytes(bytes, from, key, 0, Math.min(lowShared, highShared), common)
      const order = shared < common ? bytes[from + shared]! - key[shared]! : length - key.length
      if (order >= orderMin) {
        high = middle
        highShared = shared
      } else {
        low = middle + 1
        lowShared = shared
      }
    }
    return low
  }

  private enterSection(section: number): void {
    this.section = section
    this.partition = this.sectionPartition(section)
    this.nextSectionCell = this.sectionCell(section + 1)
  }

  private sectionPartition(section: number): number {
    return readUint32(this.bytes, this.sectionsAt + section * SECTION_BYTES)
  }

  private sectionCell(section: number): number {
    return section < this.sections
      ? u16(this.bytes, this.sectionsAt + section * SECTION_BYTES + 4)
      : this.cells
  }
}

function u16(bytes: Buffer, at: number): number {
  return (bytes[at]! << 8) | bytes[at + 1]!
}
