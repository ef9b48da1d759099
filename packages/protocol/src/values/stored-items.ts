import { readUint16, readUint32 } from '../common/bytes'
import { compareRanges } from '../common/compare-ranges'

export const DataType = Object.freeze({ hash: 1, list: 2, set: 3, sortedSet: 4, stream: 5 })
export type DataType = (typeof DataType)[keyof typeof DataType]

/**
 * The version of the stored form of hashes, lists, sets, sorted sets and streams. That form has a
 * sequence of items and a table of their end offsets. So any item is found directly, and a change
 * to one item copies the other items as they are.
 * @see docs/internals/formats/data-types.md
 */
export const ITEMS_VERSION = 1
/** The format version for streams that have consumer groups. */
export const GROUPS_VERSION = 2
export const ITEMS_HEADER_BYTES = 8
export const ITEMS_TYPE_AT = 1
export const ITEMS_WIDTH_AT = 2
export const ITEMS_COUNT_AT = 4

/** Up to this many bytes, comparing in a loop is faster than calling native code. */
const LOOP_BYTES_MAX = 48
const NOTHING = Buffer.alloc(0)

/** The size of a table entry: 2 bytes if they can hold the largest offset, else 4. */
export function itemsWidthFor(dataBytes: number): number {
  return dataBytes < 2 ** 16 ? 2 : 4
}

/**
 * Reads the items of one value; a missing value has none. Each entry of the table is checked when
 * it is used. So damage may go unnoticed, but never leads outside the value.
 */
export class StoredItems {
  readonly version: number = ITEMS_VERSION
  readonly count: number = 0
  readonly width: number = 2
  /** The offset of the first item. */
  readonly dataAt: number = 0
  readonly bytes: Buffer
  readonly type: DataType

  /**
   * @param type The type to assume if the key has no value, so that `present` is undefined.
   * @throws RangeError when `present` is not in the stored form.
   */
  constructor(type: DataType, present: Buffer | undefined) {
    this.type = type
    this.bytes = present ?? NOTHING
    if (present === undefined) return
    if (present.length < ITEMS_HEADER_BYTES) throw itemsFault('shorter than its header')
    this.version = present[0]!
    const found = present[ITEMS_TYPE_AT]!
    const isKnown =
      this.version === ITEMS_VERSION ||
      (this.version === GROUPS_VERSION && found === DataType.stream)
    if (!isKnown) throw itemsFault(`unknown version ${this.version}`)
    if (found < DataType.hash || found > DataType.stream) throw itemsFault(`unknown type ${found}`)
    this.type = found as DataType
    this.count = readUint32(present, ITEMS_COUNT_AT)
    this.width = present[ITEMS_WIDTH_AT]!
    this.dataAt = ITEMS_HEADER_BYTES + this.count * this.width
    const dataBytes = present.length - this.dataAt
    if (this.count === 0) throw itemsFault('no items')
    if (dataBytes < 0) throw itemsFault('table is longer than the value')
    if (this.width !== itemsWidthFor(dataBytes)) throw itemsFault('wrong width of the table')
    if (present[3] !== 0) throw itemsFault('reserved byte is not zero')
    if (this.endOf(this.count - 1) !== dataBytes) throw itemsFault('items do not fill the value')
  }

  /** The end of an item relative to `dataAt`, as the table says; not checked. */
  endOf(index: number): number {
    const at = ITEMS_HEADER_BYTES + index * this.width
    return this.width === 2 ? readUint16(this.bytes, at) : readUint32(this.bytes, at)
  }

  /** The offset of an item in `bytes`. The index `count` gives the end of the last item. */
  startOf(index: number): number {
    const start = index === 0 ? this.dataAt : this.dataAt + this.endOf(index - 1)
    if (start > this.bytes.length) throw itemsFault('item ends behind the value')
    return start
  }

  /** The size of the items from `from` up to, but not including, `to`. */
  sizeOf(from: number, to: number): number {
    const size = this.startOf(to) - this.startOf(from)
    if (size < 0) throw itemsFault('item ends before it begins')
    return size
  }

  /** A view of an item without its first `skipped` bytes. It is valid as long as `bytes` is. */
  at(index: number, skipped = 0): Buffer {
    const start = this.startOf(index) + skipped
    const end = this.startOf(index + 1)
    if (start > end) throw itemsFault('item ends before it begins')
    return this.bytes.subarray(start, end)
  }

  /** Views of the items from `from` up to, but not including, `to`. */
  slice(from = 0, to = this.count, step = 1): Buffer[] {
    const found: Buffer[] = []
    for (let i = from; i < to; i += step) found.push(this.at(i))
    return found
  }

  /** @param skipped How many bytes at the item's beginning to ignore. */
  equals(index: number, wanted: Buffer, skipped = 0): boolean {
    const start = this.startOf(index) + skipped
    const end = this.startOf(index + 1)
    const { length } = wanted
    if (end - start !== length) return false
    const { bytes } = this
    if (length > LOOP_BYTES_MAX) return compareRanges(bytes, start, end, wanted, 0, length) === 0
    // Compare from the end, because names mostly differ in their last bytes.
    for (let i = length - 1; i >= 0; i -= 1) if (bytes[start + i] !== wanted[i]) return false
    return true
  }

  /** @returns below 0, 0 or above 0, if the item is below, equal to or above `wanted`. */
  compare(index: number, wanted: Buffer, skipped = 0): number {
    const start = this.startOf(index) + skipped
    const end = this.startOf(index + 1)
    if (start > end) throw itemsFault('item ends before it begins')
    const { bytes } = this
    const common = Math.min(end - start, wanted.length)
    if (common > LOOP_BYTES_MAX) return compareRanges(bytes, start, end, wanted, 0, wanted.length)
    for (let i = 0; i < common; i += 1) {
      const difference = bytes[start + i]! - wanted[i]!
      if (difference !== 0) return difference
    }
    return end - start - wanted.length
  }

  /**
   * Finds an item among those at 0, `step`, 2 · `step`, …, which are sorted.
   * @returns its index, or the complement (`~`) of the index at which it belongs.
   */
  find(wanted: Buffer, step = 1): number {
    let low = 0
    let high = this.count / step
    while (low < high) {
      const middle = (low + high) >>> 1
      const order = this.compare(middle * step, wanted)
      if (order === 0) return middle * step
      if (order < 0) low = middle + 1
      else high = middle
    }
    return ~(low * step)
  }
}

/** A stream's first item is its head. This is the offset of the group count in the head. */
export const STREAM_GROUPS_AT = 40

/** How many of a stream's items are consumer groups. They are the last ones, after the entries. */
export function groupsIn(stream: StoredItems): number {
  if (stream.version !== GROUPS_VERSION) return 0
  const head = stream.at(0)
  if (head.length < STREAM_GROUPS_AT + 4) throw itemsFault('first item of a stream is cut off')
  const groups = head.readUInt32BE(STREAM_GROUPS_AT)
  if (groups >= stream.count) throw itemsFault('more groups than items')
  return groups
}

export function itemsFault(what: string): RangeError {
  return new RangeError(`stored data type: ${what}`)
}
