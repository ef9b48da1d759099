import {
  cellFault,
  cellSize,
  copyBytes,
  KEY_BYTES_MAX,
  readUint32,
  writeUint32,
} from '@cassiopeia/protocol'
import type { Slice, SliceAnswer, SlicePage, SliceRange } from './slice'

/**
 * The encoding of a slice (a read of keys and ranges in one partition), and of its answer. The
 * answer has one *page* of cells for each range. All numbers are u32, big-endian. Pure.
 *
 * A slice has the partition, the number of keys, and the number of ranges. Then come the keys, each
 * as its length and its bytes. Then each range has: its `RangeFlag`s, its limit of cells, its
 * lower key, and its upper key. A *sized* slice ends with the most bytes of its answer.
 *
 * A range's filter follows its upper key, in the form of a key.
 *
 * An answer has the number of keys, and the number of pages. Then comes the cell of each key, or 0.
 * Then each page has: 1 if it is complete, the size of its cells in bytes, and these cells.
 *
 * Replicas with the same cells give the same bytes, so answers can be compared by their hashes.
 * @see docs/internals/formats/wire.md
 */

/** The most bytes of a slice and of an answer, unless a single cell is larger. */
export const SLICE_BYTES_MAX: number = 1024 * 1024
/** The most keys and ranges in one message. Reading them takes some milliseconds. */
export const SLICE_KEYS_MAX = 1024
export const SLICE_RANGES_MAX = 256
/** The limits of a sized slice. Its answer fits into a frame, as the largest value does. */
export const SIZED_BYTES_MAX: number = 16 * 1024 * 1024
const SIZED_RANGES_MAX = 8_192

const RangeFlag = Object.freeze({ reverse: 1, filter: 2 })
const WORD = 4
const ANSWER_HEADER_BYTES = 2 * WORD
const PAGE_HEADER_BYTES = 2 * WORD
/** An answer's initial buffer size. Most answers are small, and Node pools buffers this small. */
const ANSWER_BYTES_MIN = 256

/** Returns the first keys and ranges of a slice, as many as one message may have. */
export function firstPartOf(slice: Slice): Slice {
  if (slice.keys.length + slice.ranges.length === 1 && sliceBytes(slice) <= SLICE_BYTES_MAX) {
    return slice
  }
  let bytes = 0
  const keys = leading(slice.keys, SLICE_KEYS_MAX, (key) => {
    bytes += key.length
    return bytes <= SLICE_BYTES_MAX
  })
  if (keys !== slice.keys) return { ...slice, keys, ranges: [] }
  const rangesMax = slice.bytesMax === undefined ? SLICE_RANGES_MAX : SIZED_RANGES_MAX
  const ranges = leading(slice.ranges, rangesMax, ({ lower, upper, rankBelow = '' }) => {
    bytes += lower.length + upper.length + rankBelow.length
    return bytes <= Math.max(SLICE_BYTES_MAX, (slice.bytesMax ?? 0) / 2)
  })
  return ranges === slice.ranges ? slice : { ...slice, ranges }
}

function leading<T>(all: readonly T[], countMax: number, fits: (each: T) => boolean): readonly T[] {
  let count = 0
  while (count < all.length && count < countMax && fits(all[count]!)) count += 1
  return count === all.length ? all : all.slice(0, count)
}

export function sliceBytes({ keys, ranges, bytesMax }: Slice): number {
  let bytes = (bytesMax === undefined ? 3 : 4) * WORD
  for (const key of keys) bytes += WORD + key.length
  for (const { lower, upper, rankBelow } of ranges) {
    bytes += 4 * WORD + lower.length + upper.length
    if (rankBelow !== undefined) bytes += WORD + rankBelow.length
  }
  return bytes
}

/** Writes `sliceBytes(slice)` bytes to `target[from]`. */
export function writeSlice(target: Buffer, from: number, slice: Slice): void {
  const { partition, keys, ranges, bytesMax } = slice
  writeUint32(target, from, partition)
  writeUint32(target, from + WORD, keys.length)
  writeUint32(target, from + 2 * WORD, ranges.length)
  let at = from + 3 * WORD
  for (const key of keys) at = writeKey(target, at, key)
  for (const { isReverse, cellsMax, lower, upper, rankBelow } of ranges) {
    const filterFlag = rankBelow === undefined ? 0 : RangeFlag.filter
    writeUint32(target, at, (isReverse ? RangeFlag.reverse : 0) | filterFlag)
    writeUint32(target, at + WORD, Math.min(cellsMax, 0xffff_ffff))
    at = writeKey(target, writeKey(target, at + 2 * WORD, lower), upper)
    if (rankBelow !== undefined) at = writeKey(target, at, Buffer.from(rankBelow, 'latin1'))
  }
  if (bytesMax !== undefined) writeUint32(target, at, bytesMax)
}

function writeKey(target: Buffer, at: number, key: Buffer): number {
  writeUint32(target, at, key.length)
  target.set(key, at + WORD)
  return at + WORD + key.length
}

/** @returns a slice with views of `source`; undefined if the bytes are malformed. */
export function decodeSlice(source: Buffer, from: number, to: number): Slice | undefined {
  const reader = new WordReader(source, from, to)
  const partition = reader.word()
  const keyCount = reader.word()
  const rangeCount = reader.word()
  if (keyCount > SLICE_KEYS_MAX || rangeCount > SIZED_RANGES_MAX) return undefined
  const keys: Buffer[] = []
  while (keys.length < keyCount) {
    const key = reader.key()
    if (key.length === 0 || key.length > KEY_BYTES_MAX) return undefined
    keys.push(key)
  }
  const ranges: SliceRange[] = new Array(rangeCount)
  for (let i = 0; i < rangeCount; i += 1) {
    const flags = reader.word()
    const isReverse = (flags & RangeFlag.reverse) !== 0
    const cellsMax = reader.word()
    if (cellsMax === 0) return undefined
    const range = { lower: reader.key(), upper: reader.key(), isReverse, cellsMax }
    const isFiltered = (flags & RangeFlag.filter) !== 0
    ranges[i] = isFiltered ? { ...range, rankBelow: reader.key().toString('latin1') } : range
  }
  if (reader.at === to)
    return rangeCount <= SLICE_RANGES_MAX ? { partition, keys, ranges } : undefined
  const bytesMax = reader.word()
  const isValid = reader.at === to && bytesMax > 0 && bytesMax <= SIZED_BYTES_MAX
  return isValid ? { partition, keys, ranges, bytesMax } : undefined
}

/** Reads the parts of a slice. Beyond `to`, words are 0, and `at` shows the overrun. */
class WordReader {
  constructor(
    private readonly source: Buffer,
    public at: number,
    private readonly to: number,
  ) {}

  word(): number {
    this.at += WORD
    return this.at <= this.to ? readUint32(this.source, this.at - WORD) : 0
  }

  key(): Buffer {
    const length = this.word()
    this.at += length
    return this.source.subarray(this.at - length, this.at)
  }
}

/** Builds an answer: first the cells of keys, then pages. */
export class AnswerWriter {
  keys = 0
  pages = 0
  bytes: number = ANSWER_HEADER_BYTES
  private buffer = Buffer.allocUnsafe(ANSWER_BYTES_MIN)
  private pageAt = 0

  /** Adds the cell of the next key, which lies at `cell[at]`. */
  addCell(cell: Buffer | undefined, at: number): void {
    const size = cell === undefined ? WORD : cellSize(cell, at)
    const to = this.reserve(size)
    if (cell === undefined) writeUint32(this.buffer, to, 0)
    else copyBytes(cell, at, at + size, this.buffer, to)
    this.keys += 1
  }

  /** Adds the page of the next range, whose cells are `cells[0..bytes)`. */
  addPage(cells: Buffer, bytes: number, isComplete: boolean): void {
    this.pageAt = this.reserve(PAGE_HEADER_BYTES)
    this.pages += 1
    this.extendPage(cells, bytes, isComplete)
  }

  /** Adds further cells to the last page. */
  extendPage(cells: Buffer, bytes: number, isComplete: boolean): void {
    const { pageAt } = this
    const to = this.reserve(bytes)
    writeUint32(this.buffer, pageAt, Number(isComplete))
    writeUint32(this.buffer, pageAt + WORD, this.bytes - pageAt - PAGE_HEADER_BYTES)
    copyBytes(cells, 0, bytes, this.buffer, to)
  }

  finish(): Buffer {
    writeUint32(this.buffer, 0, this.keys)
    writeUint32(this.buffer, WORD, this.pages)
    return this.buffer.subarray(0, this.bytes)
  }

  private reserve(size: number): number {
    const { buffer, bytes } = this
    this.bytes = bytes + size
    if (this.bytes > buffer.length) {
      this.buffer = Buffer.allocUnsafe(Math.max(this.bytes, 2 * buffer.length))
      buffer.copy(this.buffer, 0, 0, bytes)
    }
    return bytes
  }
}

/** @returns an answer with views of `source`; undefined if it is no valid answer to `slice`. */
export function decodeAnswer(source: Buffer, { keys, ranges }: Slice): SliceAnswer | undefined {
  if (source.length < ANSWER_HEADER_BYTES) return undefined
  const keyCount = readUint32(source, 0)
  const pageCount = readUint32(source, WORD)
  const pagesMax = keyCount === keys.length ? ranges.length : 0
  if (keyCount > keys.length || pageCount > pagesMax || keyCount + pageCount === 0) return undefined
  let at = ANSWER_HEADER_BYTES
  const cells: (Buffer | undefined)[] = []
  while (cells.length < keyCount) {
    if (at + WORD > source.length) return undefined
    const isNone = readUint32(source, at) === 0
    const cell = isNone ? undefined : cellAt(source, at, source.length)
    if (!isNone && cell === undefined) return undefined
    cells.push(cell)
    at += cell?.length ?? WORD
  }
  const pages: SlicePage[] = new Array(pageCount)
  for (let i = 0; i < pageCount; i += 1) {
    if (at + PAGE_HEADER_BYTES > source.length) return undefined
    const isComplete = readUint32(source, at) === 1
    const from = at + PAGE_HEADER_BYTES
    at = from + readUint32(source, at + WORD)
    const page = at <= source.length ? decodeCells(source, from, at) : undefined
    if (page === undefined || (page.length === 0 && !isComplete)) return undefined
    pages[i] = { cells: page, isComplete }
  }
  return at === source.length ? { cells, pages } : undefined
}

/** @returns views of the cells that fill `source[from..to)`; undefined if one is malformed. */
export function decodeCells(source: Buffer, from: number, to: number): Buffer[] | undefined {
  const cells: Buffer[] = []
  for (let at = from; at < to; ) {
    const cell = cellAt(source, at, to)
    if (cell === undefined) return undefined
    // Most lists have one cell, and the first `push` would allocate space for 17.
    if (cell.length === to - from) return [cell]
    cells.push(cell)
    at += cell.length
  }
  return cells
}

function cellAt(source: Buffer, at: number, to: number): Buffer | undefined {
  if (at + WORD > to) return undefined
  const end = at + cellSize(source, at)
  return end <= to && cellFault(source, at, end) === undefined
    ? source.subarray(at, end)
    : undefined
}
