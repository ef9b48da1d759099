import { parse, stringify } from 'lossless-json'

/** Matches JSON whose numbers may lose digits in `JSON.parse`. Such JSON needs a slower parser. */
const MAY_LOSE = /\d{16}|\de\+?\d/i
/** Matches `__proto__`, or an escape that may stand for one of its characters. */
const MAY_NAME_PROTO = /__proto__|\\u00[5-7]/
/** A JSON string, and the colon after it if the string is a field name. */
const STRING = /"[^"\\]*(?:\\.[^"\\]*)*"(\s*:)?/g
/** The maximum that `toPrecision` accepts. */
const PRECISION_MAX = 100

/** A number that would lose digits if it were stored. */
export class InexactNumberError extends RangeError {
  static readonly advice = 'Put it in quotes, as text.'
}

/**
 * Parses JSON without changing its numbers: see `exactNumber`. Pure.
 * @throws SyntaxError, InexactNumberError.
 */
export function readJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  if (!MAY_LOSE.test(text)) return value
  if (!MAY_NAME_PROTO.test(text)) return parseExactly(text)
  // `parseExactly` would lose a field `__proto__`. So all names get a temporary dot as prefix.
  const marked = text.replace(STRING, (all, colon) => (colon ? `".${all.slice(1)}` : all))
  return unmarked(parseExactly(marked))
}

function parseExactly(text: string): unknown {
  return parse(text, undefined, {
    parseNumber: exactNumber,
    onDuplicateKey: ({ newValue }) => newValue,
  })
}

function unmarked(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(unmarked)
  if (typeof value !== 'object' || value === null) return value
  const fields = Object.entries(value)
  return Object.fromEntries(fields.map(([name, each]) => [name.slice(1), unmarked(each)]))
}

/** Like `JSON.stringify`, but writes a `bigint` with all its digits, for `readJson`. Pure. */
export function writeJson(value: unknown): string {
  return stringify(value) ?? 'null'
}

/**
 * Parses a JSON number. Whole numbers from 2^53 on, which a `number` cannot hold exactly, become a
 * `bigint`. Fractions below 2^53 are rounded as usual. Pure.
 * @throws InexactNumberError for any other number from 2^53 on, if it would lose digits.
 */
export function exactNumber(text: string): number | bigint {
  const number = Number(text)
  if (Math.abs(number) <= Number.MAX_SAFE_INTEGER) return number
  if (!Number.isFinite(number)) throw new InexactNumberError(`the number ${text} is too large`)
  // Some programs write whole numbers with a decimal point.
  const whole = text.replace(/\.0+$/, '')
  if (/^-?\d+$/.test(whole)) return BigInt(whole)
  const digits = digitsOf(text)
  const precision = Math.min(digits.length, PRECISION_MAX)
  if (digitsOf(number.toPrecision(precision)) === digits) return number
  throw new InexactNumberError(`the number ${text} would lose digits`)
}

/** The significant digits, without the exponent. */
function digitsOf(text: string): string {
  return /^-?([\d.]*)/.exec(text)![1]!.replaceAll(/^[0.]+|\./g, '')
}
