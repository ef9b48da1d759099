/// <reference path="./msgpackr-in-script.d.ts" />

// This build of msgpackr loads no native addon, evaluates no code, and does not share its
// extensions with other users of the package.
import { Packr } from 'msgpackr/index-no-eval'
import { Extension } from './packed-types'

/** How many elements a message may have: values, keys and entries together. */
export const ELEMENTS_MAX = 1_000_000
/** How deeply arrays and maps may nest. */
export const DEPTH_MAX = 64

/** `pack` returns a view of a shared buffer. Any view may pin a buffer of up to this size. */
const SHARED_BYTES_MAX = 64 * 1024
/** A view may also pin a larger buffer, of up to this many times the view's own size. */
const SHARED_TIMES_MAX = 16
/** The size of the packer's buffer before it has grown. */
const FIRST_BUFFER_BYTES = 8 * 1024

/** The decoder reads texts of up to this size without a TextDecoder. */
const SHORT_TEXT_BYTES = 64
/** MessagePack's types str 8 and str 32: texts whose length takes one byte, or four. */
const TEXT_8 = 0xd9
const TEXT_32 = 0xdb
/** The byte order mark, U+FEFF, in UTF-8. */
const MARK = [0xef, 0xbb, 0xbf] as const

/**
 * The packer for control messages and users' values. `moreTypes` preserves Set, Date, bigint and
 * typed arrays. Records are off, so each message can be read without any other.
 */
const packr = new Packr({
  useRecords: false,
  // Objects with more than 65,535 properties need this.
  variableMapSize: true,
  moreTypes: true,
  mapsAsObjects: true,
  copyBuffers: true,
})

/**
 * Encodes plain data: a message, or what `storableForm` makes of a user's value.
 * @returns bytes that the caller may keep. They pin a buffer of at most 64 KiB, or 16 times their
 * size.
 * @throws RangeError when the value is cyclic.
 */
export function pack(value: unknown): Buffer {
  // The packer returns parts of its buffer, which grows to four times the largest message.
  const packed = packr.pack(value)
  const heldBytesMax = Math.max(SHARED_BYTES_MAX, SHARED_TIMES_MAX * packed.length)
  if (packed.buffer.byteLength <= heldBytesMax) return packed
  // Once grown, the packer allocates only large buffers, so give it a small one again.
  if (packed.byteOffset === 0) packr.useBuffer(Buffer.allocUnsafeSlow(FIRST_BUFFER_BYTES))
  return Buffer.from(packed)
}

/**
 * Decodes untrusted bytes, after `messagePackFault` has checked them.
 * @throws RangeError when they are not a valid message.
 */
export function unpack(
  bytes: Buffer,
  limits?: { elementsMax?: number; depthMax?: number },
): unknown {
  const marked: number[] = []
  const fault = messagePackFault(bytes, limits, marked)
  if (fault !== undefined) throw new RangeError(`not a valid MessagePack value: ${fault}`)
  try {
    return packr.unpack(marked.length === 0 ? bytes : withSpareMarks(bytes, marked))
  } catch (error) {
    throw new RangeError('not a valid MessagePack value', { cause: error })
  }
}

/**
 * Checks bytes without decoding them and without recursion. This protects the decoder, which
 * allocates memory for every announced element: 73 KB of nested array headers once grew to 1.4 GB
 * (msgpackr's pull request 200). `elementsMax` limits the whole message, not each array.
 * @param marked Receives the offsets of texts whose leading U+FEFF the decoder would drop.
 * @returns undefined if the bytes are exactly one value within the limits, otherwise what is wrong.
 * @see https://github.com/msgpack/msgpack/blob/master/spec.md
 */
export function messagePackFault(
  bytes: Buffer,
  { elementsMax = ELEMENTS_MAX, depthMax = DEPTH_MAX } = {},
  marked?: number[],
): string | undefined {
  const end = bytes.length
  /** How many values are still to come at each level. A map counts keys and values. */
  const pending: number[] = [1]
  /**
   * The sum of `pending`. Each value takes a byte or more, so this cannot exceed the bytes left.
   */
  let outstanding = 1
  let elements = 0
  let at = 0
  while (pending.length > 0) {
    const level = pending.length - 1
    if (pending[level] === 0) {
      pending.pop()
      continue
    }
    pending[level]! -= 1
    const head = at < end ? readHead(bytes, at, end) : undefined
    if (head === undefined) return 'it ends in the middle or has an unknown type'
    if (head.next - at > SHORT_TEXT_BYTES && losesMark(bytes, at, head.next)) marked?.push(at)
    at = head.next
    elements += 1
    outstanding += head.children - 1
    if (outstanding > end - at) return 'it announces more than it holds'
    if (elements + outstanding > elementsMax) return `it has more than ${elementsMax} elements`
    if (head.children > 0) {
      if (pending.length > depthMax) return `it nests deeper than ${depthMax}`
      pending.push(head.children)
    }
  }
  return at === end ? undefined : 'bytes follow the value'
}

/**
 * Whether a value is a text whose first character, U+FEFF, the decoder would drop. The decoder
 * reads long texts with a TextDecoder, which mistakes this character for a byte order mark.
 */
function losesMark(bytes: Buffer, at: number, next: number): boolean {
  const type = bytes[at]!
  if (type < TEXT_8 || type > TEXT_32) return false
  const body = at + 1 + 2 ** (type - TEXT_8)
  const isMark =
    bytes[body] === MARK[0] && bytes[body + 1] === MARK[1] && bytes[body + 2] === MARK[2]
  return isMark && next - body > SHORT_TEXT_BYTES
}

/** Puts a second byte order mark before each text at these offsets, for the decoder to drop. */
function withSpareMarks(bytes: Buffer, offsets: readonly number[]): Buffer {
  const parts: Buffer[] = []
  let from = 0
  for (const at of offsets) {
    const lengthBytes = 2 ** (bytes[at]! - TEXT_8)
    const head = Buffer.from([TEXT_32, 0, 0, 0, 0, ...MARK])
    head.writeUInt32BE(bytes.readUIntBE(at + 1, lengthBytes) + MARK.length, 1)
    parts.push(bytes.subarray(from, at), head)
    from = at + 1 + lengthBytes
  }
  return Buffer.concat([...parts, bytes.subarray(from)])
}

export interface Head {
  /** The offset of the next value: after a string or number, or at the first child. */
  next: number
  children: number
}

/** @returns undefined if the bytes end too soon or have an unknown type. */
export function readHead(bytes: Buffer, at: number, end: number): Head | undefined {
  const type = bytes[at]!
  if (type < 0x80 || type >= 0xe0) return { next: at + 1, children: 0 }
  if (type < 0x90) return { next: at + 1, children: (type & 0x0f) * 2 }
  if (type < 0xa0) return { next: at + 1, children: type & 0x0f }
  if (type < 0xc0) return { next: at + 1 + (type & 0x1f), children: 0 }
  if ((type >= 0xc7 && type <= 0xc9) || (type >= 0xd4 && type <= 0xd8)) {
    return readExtensionHead(bytes, at, end)
  }
  const shape = SHAPES[type - 0xc0]!
  const body = at + 1 + shape.lengthBytes
  if (shape.lengthBytes < 0 || body > end) return undefined
  const length = shape.lengthBytes === 0 ? 0 : bytes.readUIntBE(at + 1, shape.lengthBytes)
  if (shape.childrenPerLength > 0) return { next: body, children: length * shape.childrenPerLength }
  return { next: body + shape.fixedBytes + length, children: 0 }
}

/**
 * Accepts only the extensions that `pack` writes. The decoder knows more, and some are dangerous:
 * they change the meaning of later bytes, or make it read at offsets that the sender chooses.
 */
function readExtensionHead(bytes: Buffer, at: number, end: number): Head | undefined {
  const type = bytes[at]!
  const isFixed = type >= 0xd4
  const lengthBytes = isFixed ? 0 : 2 ** (type - 0xc7)
  const payload = at + 2 + lengthBytes
  if (payload > end) return undefined
  const length = isFixed ? 2 ** (type - 0xd4) : bytes.readUIntBE(at + 1, lengthBytes)
  const next = payload + length
  switch (bytes[payload - 1]) {
    case Extension.bigint:
    case Extension.binary:
    case Extension.date:
      return length > 0 ? { next, children: 0 } : undefined
    case Extension.undefined:
      return type === 0xd4 ? { next, children: 0 } : undefined
    case Extension.map:
    case Extension.set:
      return type === 0xd4 ? { next, children: 1 } : undefined
    default:
      return undefined
  }
}

interface Shape {
  readonly lengthBytes: number
  readonly fixedBytes: number
  readonly childrenPerLength: number
}

const shape = (lengthBytes: number, fixedBytes: number, childrenPerLength = 0): Shape => ({
  lengthBytes,
  fixedBytes,
  childrenPerLength,
})

/** The types 0xc0 to 0xdf, in order. */
const SHAPES: readonly Shape[] = [
  shape(0, 0), // nil
  shape(-1, 0), // never used
  shape(0, 0), // false
  shape(0, 0), // true
  ...[1, 2, 4].map((n) => shape(n, 0)), // bin
  ...[1, 2, 4].map((n) => shape(n, 1)), // ext: see readExtensionHead
  ...[4, 8].map((n) => shape(0, n)), // float
  ...[1, 2, 4, 8].map((n) => shape(0, n)), // uint
  ...[1, 2, 4, 8].map((n) => shape(0, n)), // int
  ...[1, 2, 4, 8, 16].map((n) => shape(0, n + 1)), // fixext: likewise
  ...[1, 2, 4].map((n) => shape(n, 0)), // str
  ...[2, 4].map((n) => shape(n, 0, 1)), // array
  ...[2, 4].map((n) => shape(n, 0, 2)), // map
]
