/**
 * Treats a Redis string, called `text` here, as an array of bits. Bit 0 is the highest bit of the
 * first byte; bits past the end are 0. Offsets are in bits. Functions are named as in Redis.
 */

/** Both ends of the range are included. Negative positions count from the end. */
export interface BitRange {
  readonly first: number
  /** Undefined means the end of the text. */
  readonly last: number | undefined
  readonly unit: 'byte' | 'bit'
}

/** A range of bits: `from` is included, `to` is not. */
interface BitSpan {
  readonly from: number
  readonly to: number
}

export type BitOperation = 'and' | 'or' | 'xor' | 'not'

const ONES_IN_BYTE = Uint8Array.from({ length: 256 }, (_, byte) => {
  let count = 0
  for (let left = byte; left > 0; left &= left - 1) count += 1
  return count
})

export function getbit(text: Buffer, offset: number): number {
  return ((text[Math.floor(offset / 8)] ?? 0) >> (7 - (offset % 8))) & 1
}

/** Changes a bit in place. `text` must already be long enough to contain the bit. */
export function setbit(text: Buffer, offset: number, bit: number): void {
  const mask = 1 << (7 - (offset % 8))
  const at = Math.floor(offset / 8)
  text[at] = bit === 1 ? text[at]! | mask : text[at]! & ~mask
}

/** @returns the number of bits that are 1. */
export function bitcount(text: Buffer, range?: BitRange): number {
  const { from, to } = spanOf(text, range)
  if (from >= to) return 0
  const [first, last] = [from >> 3, (to - 1) >> 3]
  let count = 0
  for (let at = first; at <= last; at += 1) count += ONES_IN_BYTE[text[at]!]!
  // Subtract the bits of the first and the last byte that lie outside the range.
  const before = text[first]! & ~(0xff >> (from & 7))
  const after = text[last]! & (0xff >> (((to - 1) & 7) + 1))
  return count - ONES_IN_BYTE[before & 0xff]! - ONES_IN_BYTE[after]!
}

/**
 * @returns the position of the first bit with the value `bit`, from the beginning of the text; -1
 *   if there is none.
 */
export function bitpos(text: Buffer, bit: number, range?: BitRange): number {
  const { from, to } = spanOf(text, range)
  if (from >= to) return -1
  const skippedByte = bit === 1 ? 0 : 0xff
  for (let at = from; at < to; ) {
    if (at % 8 === 0 && text[at >> 3] === skippedByte) at += 8
    else if (getbit(text, at) === bit) return at
    else at += 1
  }
  // As in Redis, the text counts as padded with zeros, unless the range has an explicit end.
  return bit === 0 && range?.last === undefined ? to : -1
}

/** @returns a text as long as the longest operand. */
export function bitop(operation: BitOperation, texts: readonly Buffer[]): Buffer {
  const length = Math.max(...texts.map((text) => text.length))
  const result = Buffer.alloc(length)
  texts[0]!.copy(result)
  if (operation === 'not') {
    for (let i = 0; i < length; i += 1) result[i] = ~result[i]!
    return result
  }
  for (const text of texts.slice(1)) {
    if (operation === 'and') {
      for (let i = 0; i < text.length; i += 1) result[i]! &= text[i]!
      result.fill(0, text.length)
    } else if (operation === 'or') {
      for (let i = 0; i < text.length; i += 1) result[i]! |= text[i]!
    } else for (let i = 0; i < text.length; i += 1) result[i]! ^= text[i]!
  }
  return result
}

/** As in Redis, a range that ends before the text begins still covers the first byte or bit. */
function spanOf(text: Buffer, range: BitRange | undefined): BitSpan {
  if (range === undefined) return { from: 0, to: text.length * 8 }
  const size = range.unit === 'bit' ? 1 : 8
  const length = (text.length * 8) / size
  const fromStart = (at: number) => Math.max(0, at < 0 ? at + length : at)
  const to = Math.min(fromStart(range.last ?? -1), length - 1) + 1
  return { from: fromStart(range.first) * size, to: to * size }
}
