import { copyBytes, readUint32 } from '../common/bytes'
import {
  becomeKeyOnly,
  CELL_HEADER_BYTES,
  cellFault,
  cellFlags,
  cellKeyLength,
  cellSize,
  isOrWasSerial,
  setCellFlags,
  WAS_SERIAL_FLAG,
} from './cell'

const BUFFER_BYTES_MIN = 4 * 1024
/** The buffer gets a tenth more space than the average cell size suggests, as sizes vary. */
const SLACK = 1.1

/**
 * Collects cells one after the other in a single buffer. For a page of thousands of cells, this is
 * far cheaper to send and read than a buffer per cell.
 */
export class CellPacker {
  /** The total size of the cells, and their number. */
  bytes = 0
  count = 0
  /** The buffer with the cells, valid until the next `add`, and the offset of the last cell. */
  buffer: Buffer = Buffer.alloc(0)
  lastAt = 0

  /**
   * @param countMax Roughly how many cells will come; 0 if unknown. With this hint the buffer is
   * allocated about twice instead of ten times.
   * @param bytesMax The most that all cells together will take, unless a single cell is larger.
   * @param marksSerial Whether cells that lose their SERIAL record get `WAS_SERIAL_FLAG`.
   */
  constructor(
    private readonly countMax = 0,
    private readonly bytesMax = 0,
    private readonly marksSerial = false,
  ) {}

  /** Adds a copy of the cell at `cell[at]`, without its value if `keyOnly` is set. */
  add(cell: Buffer, at: number, keyOnly: boolean): void {
    const size = packedSize(cell, at, keyOnly)
    const from = this.bytes
    if (from + size > this.buffer.length) this.grow(from + size)
    copyBytes(cell, at, at + size, this.buffer, from)
    if (keyOnly) becomeKeyOnly(this.buffer, from, size)
    if (keyOnly && this.marksSerial && isOrWasSerial(cell, at)) {
      setCellFlags(this.buffer, from, cellFlags(this.buffer, from) | WAS_SERIAL_FLAG)
    }
    this.lastAt = from
    this.bytes = from + size
    this.count += 1
  }

  /** Returns the cells. Do not add any afterwards. */
  finish(): Buffer {
    return this.buffer.subarray(0, this.bytes)
  }

  private grow(bytes: number): void {
    const usual = this.count === 0 ? 0 : (this.bytes / this.count) * this.countMax * SLACK
    const expected = Math.ceil(Math.min(usual, this.bytesMax))
    const capacity = Math.max(BUFFER_BYTES_MIN, bytes, this.buffer.length * 2, expected)
    const larger = Buffer.allocUnsafeSlow(capacity)
    this.buffer.copy(larger, 0, 0, this.bytes)
    this.buffer = larger
  }
}

/** The size that a cell has in a packed page. */
export function packedSize(cell: Buffer, at: number, keyOnly: boolean): number {
  return keyOnly ? CELL_HEADER_BYTES + cellKeyLength(cell, at) : cellSize(cell, at)
}

/**
 * Checks untrusted bytes, which must be valid cells one after the other.
 * @returns undefined if they are, otherwise what is wrong.
 */
export function packedCellsFault(cells: Buffer, extraFlags = 0): string | undefined {
  for (let at = 0; at < cells.length; ) {
    if (at + CELL_HEADER_BYTES > cells.length) return 'a cell is cut off'
    const end = at + readUint32(cells, at)
    if (end > cells.length) return 'a cell is cut off'
    const fault = cellFault(cells, at, end, extraFlags)
    if (fault !== undefined) return fault
    at = end
  }
  return undefined
}

/** A view of each cell. */
export function unpackCells(cells: Buffer): Buffer[] {
  const views: Buffer[] = []
  for (let at = 0; at < cells.length; ) {
    const end = at + cellSize(cells, at)
    views.push(cells.subarray(at, end))
    at = end
  }
  return views
}
