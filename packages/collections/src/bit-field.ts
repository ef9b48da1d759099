/** BITFIELD: integers of 1 to 64 bits, at any bit offset in a Redis string (`text`). */

/**
 * What to do with a number that does not fit: drop its highest bits, use the nearest number that
 * fits, or leave the text unchanged.
 */
export type Overflow = 'wrap' | 'sat' | 'fail'

export interface BitFieldType {
  readonly isSigned: boolean
  /** At most 64 with a sign, and 63 without. */
  readonly bits: number
}

export interface BitFieldStep {
  readonly do: 'get' | 'set' | 'incrby'
  readonly type: BitFieldType
  /** In bits. */
  readonly offset: number
  /** The new number, or the increment. */
  readonly value: bigint
  readonly overflow: Overflow
}

/**
 * Executes one step. If the step writes, the text must already be long enough to hold the field.
 * @returns the number; for 'set' the previous one. Null if the new number does not fit.
 */
export function bitfield(text: Buffer, step: BitFieldStep): bigint | null {
  const { type, offset, value, overflow } = step
  const before = read(text, type, offset)
  if (step.do === 'get') return before
  // Like Redis, this reads the new value as unsigned if the field is unsigned.
  const given = type.isSigned ? value : BigInt.asUintN(64, value)
  const wanted = step.do === 'set' ? given : before + value
  const after = fitted(wanted, type, overflow)
  if (after === undefined) return null
  write(text, type.bits, offset, after)
  return step.do === 'set' ? before : after
}

/** @returns undefined if the number does not fit and `overflow` is 'fail'. */
function fitted(
  number: bigint,
  { isSigned, bits }: BitFieldType,
  overflow: Overflow,
): bigint | undefined {
  const max = (1n << BigInt(isSigned ? bits - 1 : bits)) - 1n
  const min = isSigned ? -max - 1n : 0n
  if (number >= min && number <= max) return number
  if (overflow === 'fail') return undefined
  if (overflow === 'sat') return number > max ? max : min
  return isSigned ? BigInt.asIntN(bits, number) : BigInt.asUintN(bits, number)
}

function read(text: Buffer, { isSigned, bits }: BitFieldType, offset: number): bigint {
  const { first, last, trailingBits } = byteSpan(bits, offset)
  let found = 0n
  for (let at = first; at <= last; at += 1) found = (found << 8n) | BigInt(text[at] ?? 0)
  found >>= trailingBits
  return isSigned ? BigInt.asIntN(bits, found) : BigInt.asUintN(bits, found)
}

function write(text: Buffer, bits: number, offset: number, number: bigint): void {
  const { first, last, trailingBits } = byteSpan(bits, offset)
  const mask = ((1n << BigInt(bits)) - 1n) << trailingBits
  let rest = BigInt.asUintN(bits, number) << trailingBits
  let restMask = mask
  for (let at = last; at >= first; at -= 1) {
    const [byte, changed] = [Number(rest & 0xffn), Number(restMask & 0xffn)]
    text[at] = (text[at]! & ~changed) | byte
    rest >>= 8n
    restMask >>= 8n
  }
}

/** Returns the field's first and last byte, and how many bits of the last byte follow it. */
function byteSpan(
  bits: number,
  offset: number,
): { first: number; last: number; trailingBits: bigint } {
  const end = offset + bits
  const last = Math.floor((end - 1) / 8)
  return { first: Math.floor(offset / 8), last, trailingBits: BigInt((last + 1) * 8 - end) }
}
