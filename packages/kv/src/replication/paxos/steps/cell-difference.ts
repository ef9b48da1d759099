import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellKind,
  cellRecordBytes,
  cellSize,
  compareRanges,
  crc32,
  ITEMS_COUNT_AT,
  ITEMS_HEADER_BYTES,
  ITEMS_WIDTH_AT,
  invariant,
  ValueKind,
} from '@cassiopeia/protocol'

/**
 * The difference between two versions of a large cell. With it, a push to a long list sends the new
 * element instead of the list.
 *
 * A difference says how much to copy from the old content's beginning and end, and has the new
 * bytes that lie before, between and after these two parts.
 *
 *   0  u32  CRC-32 of the new cell
 *   4  u32  number of new bytes before the first part
 *   8  u32  bytes to copy from the beginning of the old content
 *  12  u32  number of new bytes between the parts
 *  16  u32  bytes to copy from the end of the old content
 *  20       all new bytes
 *
 * Most changes replace one part of the content, and keep what lies before and after it. Others
 * change both ends: XADD changes a stream's head and appends an entry, and a queue gets elements at
 * one end and loses them at the other. The old content's beginning or end is then searched for.
 *
 * Rejected: a search for equal blocks anywhere, as rsync does. It costs more than it saves on the
 * network, and finds more only when items change their places.
 */
const HEADER_BYTES = 20
/** Contents are compared in blocks of this size. */
const BLOCK_BYTES = 4 * 1024
/** The length of the searched part. The items of a queue often begin and end alike. */
const PROBE_BYTES_MAX = 1024

/** Where a new cell has the beginning and the end of the old content. */
export interface SharedParts {
  readonly headAt: number
  readonly headBytes: number
  readonly tailAt: number
  readonly tailBytes: number
}

/** Finds the parts of `before` that a difference can copy. All their bytes are compared. */
export function sharedParts(before: Buffer, after: Buffer): SharedParts {
  const old = contentOf(before)
  const next = contentOf(after)
  const oldBytes = old.to - old.from
  const bytesMax = Math.min(oldBytes, next.to - next.from)
  const head = commonStart(before, old.from, after, next.from, bytesMax)
  const tail = commonEnd(before, old.to, after, next.to, bytesMax - head)
  const aligned = { headAt: next.from, headBytes: head, tailAt: next.to - tail, tailBytes: tail }
  const probe = Math.min(PROBE_BYTES_MAX, bytesMax >>> 2)
  const isEnough = (bytes: number) => bytes * 2 >= bytesMax
  if (probe === 0 || isEnough(head + tail)) return aligned

  const endAt = after.lastIndexOf(before.subarray(old.to - probe, old.to), next.to - probe)
  const end = endAt + probe
  const tailBytes = endAt < 0 ? 0 : commonEnd(before, old.to, after, end, Math.min(oldBytes, end))
  if (isEnough(tailBytes)) return { headAt: 0, headBytes: 0, tailAt: end - tailBytes, tailBytes }

  const headAt = after.indexOf(before.subarray(old.from, old.from + probe), next.from)
  const headMax = Math.min(oldBytes, after.length - headAt)
  const headBytes = headAt < 0 ? 0 : commonStart(before, old.from, after, headAt, headMax)
  return isEnough(headBytes) ? { headAt, headBytes, tailAt: after.length, tailBytes: 0 } : aligned
}

/** The length that `differenceOf` would return. */
export function differenceBytes(after: Buffer, { headBytes, tailBytes }: SharedParts): number {
  return HEADER_BYTES + after.length - headBytes - tailBytes
}

/** @returns a difference. It may be longer than the new cell if little has stayed the same. */
export function differenceOf(
  before: Buffer,
  after: Buffer,
  shared: SharedParts = sharedParts(before, after),
): Buffer {
  const { headAt, headBytes, tailAt, tailBytes } = shared
  invariant(headAt + headBytes <= tailAt, 'the shared parts do not overlap')
  invariant(tailAt + tailBytes <= after.length, 'the shared parts lie within the new cell')
  const middle = after.subarray(headAt + headBytes, tailAt)
  const difference = Buffer.allocUnsafe(differenceBytes(after, shared))
  difference.writeUInt32BE(crc32(after), 0)
  difference.writeUInt32BE(headAt, 4)
  difference.writeUInt32BE(headBytes, 8)
  difference.writeUInt32BE(middle.length, 12)
  difference.writeUInt32BE(tailBytes, 16)
  let at = HEADER_BYTES
  for (const part of [after.subarray(0, headAt), middle, after.subarray(tailAt + tailBytes)]) {
    difference.set(part, at)
    at += part.length
  }
  invariant(at === difference.length, 'every byte of a difference is written')
  return difference
}

/**
 * @param buffer Contains the old cell at offset `at`.
 * @returns the new cell.
 * @throws RangeError if the difference was made from another cell, or is damaged.
 */
export function applyDifference(buffer: Buffer, at: number, difference: Buffer): Buffer {
  if (difference.length < HEADER_BYTES) throw wrong()
  const before = buffer.subarray(at, at + cellSize(buffer, at))
  const old = contentOf(before)
  const start = difference.readUInt32BE(4)
  const head = difference.readUInt32BE(8)
  const middle = difference.readUInt32BE(12)
  const tail = difference.readUInt32BE(16)
  const given = difference.subarray(HEADER_BYTES)
  const isValid = start + middle <= given.length && head + tail <= old.to - old.from
  if (!isValid) throw wrong()
  const after = Buffer.allocUnsafeSlow(given.length + head + tail)
  const parts = [
    given.subarray(0, start),
    before.subarray(old.from, old.from + head),
    given.subarray(start, start + middle),
    before.subarray(old.to - tail, old.to),
    given.subarray(start + middle),
  ]
  let end = 0
  for (const part of parts) {
    after.set(part, end)
    end += part.length
  }
  if (crc32(after) !== difference.readUInt32BE(0)) throw wrong()
  return after
}

/** Returns where a cell's value lies. For a data type, the table of items is left out. */
function contentOf(cell: Buffer): { readonly from: number; readonly to: number } {
  const valueAt = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
  const to = cell.length - cellRecordBytes(cell, 0)
  let from = valueAt
  if (cellKind(cell, 0) === ValueKind.dataType && to - valueAt >= ITEMS_HEADER_BYTES) {
    const items = cell.readUInt32BE(valueAt + ITEMS_COUNT_AT)
    from += ITEMS_HEADER_BYTES + items * cell[valueAt + ITEMS_WIDTH_AT]!
  }
  return { from: Math.min(from, to), to }
}

function commonStart(a: Buffer, aAt: number, b: Buffer, bAt: number, bytesMax: number): number {
  let same = 0
  while (same < bytesMax) {
    const to = Math.min(bytesMax, same + BLOCK_BYTES)
    if (compareRanges(a, aAt + same, aAt + to, b, bAt + same, bAt + to) !== 0) break
    same = to
  }
  while (same < bytesMax && a[aAt + same] === b[bAt + same]) same += 1
  return same
}

function commonEnd(a: Buffer, aEnd: number, b: Buffer, bEnd: number, bytesMax: number): number {
  let same = 0
  while (same < bytesMax) {
    const to = Math.min(bytesMax, same + BLOCK_BYTES)
    if (compareRanges(a, aEnd - to, aEnd - same, b, bEnd - to, bEnd - same) !== 0) break
    same = to
  }
  while (same < bytesMax && a[aEnd - same - 1] === b[bEnd - same - 1]) same += 1
  return same
}

function wrong(): RangeError {
  return new RangeError('the difference was made from another cell, or is damaged')
}
