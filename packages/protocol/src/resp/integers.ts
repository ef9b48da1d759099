import { refusal } from './refusals'

/** Redis integers have 64 bits. */
const MAX = 2n ** 63n - 1n
const MIN = -(2n ** 63n)

/** A JavaScript number holds any integer of this many digits exactly. */
const SMALL_DIGITS_MAX = 15
const ZERO = 0x30
const MINUS = 0x2d

/**
 * Parses an integer of up to 15 digits that is written as Redis writes it.
 * @returns undefined for any other text.
 */
export function smallInteger(text: Buffer): number | undefined {
  return smallIntegerIn(text, 0, text.length)
}

/** Like `smallInteger`, for `source[from..to)`. */
export function smallIntegerIn(source: Buffer, from: number, to: number): number | undefined {
  const first = source[from] === MINUS ? from + 1 : from
  if (first >= to || to - first > SMALL_DIGITS_MAX) return undefined
  if (source[first] === ZERO) return to - from === 1 ? 0 : undefined
  let value = 0
  for (let at = first; at < to; at += 1) {
    const digit = source[at]! - ZERO
    if (digit < 0 || digit > 9) return undefined
    value = value * 10 + digit
  }
  return first === from ? value : -value
}

/**
 * @throws ReplyError unless the text is an integer as Redis writes it: no plus sign, no leading
 *   zeros.
 */
export function parseInteger(
  text: Buffer,
  errorMessage = 'value is not an integer or out of range',
): bigint {
  const small = smallInteger(text)
  if (small !== undefined) return BigInt(small)
  const digits = text.length > 20 ? '' : text.toString('latin1')
  const value = /^(0|-?[1-9]\d*)$/.test(digits) ? BigInt(digits) : undefined
  if (value === undefined || value > MAX || value < MIN) throw refusal(errorMessage)
  return value
}
