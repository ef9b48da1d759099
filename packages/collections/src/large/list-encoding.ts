import { copyOf, writeUint32 } from '@cassiopeia/protocol'
import { inconsistent } from './collection'
import { ElementKind } from './element-names'

/**
 * A part of a large list's B-tree. A part of height 0 is a *run*: elements in consecutive cells. A
 * higher part is a *node*: a cell that lists the parts one level below.
 * @see docs/internals/formats/collections.md
 */
export interface Part {
  readonly height: number
  /**
   * The position of the part's first element. Each pushed element gets a position, a number that
   * grows from left to right. An element inserted in the middle shares the position of the pushed
   * element to its right.
   */
  readonly start: number
  readonly count: number
  readonly bytes: number
  /** The id that names the cell of a node or of an inserted element. 0 for pushed elements. */
  readonly id: number
}

/** The summary: the list-specific fields of the collection's header. */
export interface ListSummary {
  /** The elements, from left to right. The first and the last part are runs. */
  parts: Part[]
  /** Elements that are no longer in the list, but whose cells are not deleted yet. */
  removed: Part[]
  /** The positions of all `removed` elements lie in [lower, upper). */
  lower: number
  upper: number
  lastId: number
}

/**
 * The position of a new list's first element. Ids count from 1 and never get this high, so they
 * cannot collide with positions. It is also low enough for zigzag encoding: twice the distance
 * between any two positions is a safe integer.
 */
export const ORIGIN: number = 2 ** 51
const NUMBERS_PER_PART = 5
/** The longest varint. It is enough for 53 bits. */
const VARINT_BYTES_MAX = 8
/** Varints are first encoded into this buffer, which saves a pass to find their total length. */
const SCRATCH = Buffer.alloc(4 * 1024)

/** Returns the name of the cell that holds the element at `index` in a run. */
export function elementName(run: Part, index: number): Buffer {
  return nameOf(ElementKind.position, (run.id || run.start) + index)
}

export function nodeName(id: number): Buffer {
  return nameOf(ElementKind.count, id)
}

function nameOf(kind: number, number: number): Buffer {
  const name = Buffer.allocUnsafe(9)
  name[0] = kind
  writeUint32(name, 1, Math.floor(number / 2 ** 32))
  writeUint32(name, 5, number >>> 0)
  return name
}

/** Caches decoded summaries, which the next command of a pipeline or script needs again. */
const decoded = new WeakMap<Buffer, ListSummary>()

function copyOfSummary({ parts, removed, lower, upper, lastId }: ListSummary): ListSummary {
  // Like `encodeSummary`, keep `lower` and `upper` only while `removed` is not empty.
  return removed.length > 0
    ? { parts: parts.slice(), removed: removed.slice(), lower, upper, lastId }
    : { parts: parts.slice(), removed: [], lower: ORIGIN, upper: ORIGIN, lastId }
}

/** An empty buffer is the summary of a new list. */
export function decodeSummary(bytes: Buffer): ListSummary {
  const known = decoded.get(bytes)
  if (known !== undefined) return copyOfSummary(known)
  const numbers = numbersIn(bytes)
  const [lastId = 0, partCount = 0] = numbers
  const boundsAt = 2 + partCount * NUMBERS_PER_PART
  return {
    parts: partsIn(numbers, 2, boundsAt),
    removed: partsIn(numbers, boundsAt + 2, numbers.length),
    lower: numbers[boundsAt] ?? ORIGIN,
    upper: numbers[boundsAt + 1] ?? ORIGIN,
    lastId,
  }
}

/** @returns bytes that must not be changed. */
export function encodeSummary(summary: ListSummary): Buffer {
  const { parts, removed, lower, upper, lastId } = summary
  const numbers = [lastId, parts.length]
  addParts(numbers, parts)
  if (removed.length > 0) {
    numbers.push(lower, upper)
    addParts(numbers, removed)
  }
  const bytes = varintsOf(numbers)
  decoded.set(bytes, copyOfSummary(summary))
  return bytes
}

/**
 * Returns the parts that a node's cell lists.
 * @throws CassioError CASSIO_CORRUPT if their heights or counts do not match `node`.
 */
export function decodeNode(node: Part, cell: Buffer | undefined): Part[] {
  if (cell === undefined) throw inconsistent()
  const numbers = numbersIn(cell)
  const parts = partsIn(numbers, 0, numbers.length)
  const isSound = parts.every(({ height, count }) => height === node.height - 1 && count > 0)
  if (!isSound || countOf(parts) !== node.count) throw inconsistent()
  return parts
}

export function encodeNode(parts: readonly Part[]): Buffer {
  const numbers: number[] = []
  addParts(numbers, parts)
  return varintsOf(numbers)
}

export function countOf(parts: readonly Part[]): number {
  let sum = 0
  for (const { count } of parts) sum += count
  return sum
}

export function bytesOf(parts: readonly Part[]): number {
  let sum = 0
  for (const { bytes } of parts) sum += bytes
  return sum
}

/** Each `start` is stored as a zigzag-encoded delta from the previous part's `start`. */
function addParts(numbers: number[], parts: readonly Part[]): void {
  let previous = ORIGIN
  for (const { height, start, count, bytes, id } of parts) {
    const distance = start < previous ? 2 * (previous - start) - 1 : 2 * (start - previous)
    numbers.push(height, distance, count, bytes, id)
    previous = start
  }
}

function partsIn(numbers: readonly number[], from: number, to: number): Part[] {
  const parts: Part[] = []
  let start = ORIGIN
  for (
    let at = from;
    at + NUMBERS_PER_PART <= Math.min(to, numbers.length);
    at += NUMBERS_PER_PART
  ) {
    const distance = numbers[at + 1]!
    start += distance % 2 === 0 ? distance / 2 : -(distance + 1) / 2
    const [count, bytes, id] = [numbers[at + 2]!, numbers[at + 3]!, numbers[at + 4]!]
    parts.push({ height: numbers[at]!, start, count, bytes, id })
  }
  return parts
}

/** Encodes varints, low bits first. Large numbers are divided, as `>>` works on only 32 bits. */
function varintsOf(numbers: readonly number[]): Buffer {
  const bytesMax = numbers.length * VARINT_BYTES_MAX
  const bytes = bytesMax <= SCRATCH.length ? SCRATCH : Buffer.allocUnsafe(bytesMax)
  let at = 0
  for (let i = 0; i < numbers.length; i += 1) {
    let large = numbers[i]!
    for (; large >= 2 ** 30; large = Math.floor(large / 128)) bytes[at++] = large | 128
    let rest = large | 0
    for (; rest >= 128; rest >>= 7) bytes[at++] = rest | 128
    bytes[at++] = rest
  }
  return copyOf(bytes, 0, at)
}

function numbersIn(bytes: Buffer): number[] {
  const numbers: number[] = []
  for (let at = 0, number = 0, weight = 1; at < bytes.length; at += 1) {
    const byte = bytes[at]!
    number += (byte & 127) * weight
    weight *= 128
    if (byte >= 128) continue
    numbers.push(number)
    number = 0
    weight = 1
  }
  return numbers
}
