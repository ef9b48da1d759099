import type { LexRange, ScanRequest, ScoreRange } from '@cassiopeia/collections'
import { parseInteger, refusal, smallInteger, syntaxError } from '@cassiopeia/protocol'
import { Glob } from './glob'

/**
 * Parses arguments of the commands on hashes, lists, sets and sorted sets. Pure. All functions
 * throw ReplyError with Redis' messages.
 */

const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i
/** Matches a digit other than 0 before the exponent. */
const NOT_ZERO = /^[^e]*[1-9]/i
const INFINITE = /^([+-]?)inf(inity)?$/i

/** Indexes and counts are clamped to this value. Larger ones would have the same effect. */
const INDEX_MAX = 2 ** 32
const CURSOR_MAX = 2n ** 64n - 1n

export function parseIndex(text: Buffer, errorMessage?: string): number {
  const index = smallInteger(text) ?? Number(parseInteger(text, errorMessage))
  return Math.max(-INDEX_MAX, Math.min(INDEX_MAX, index))
}

/**
 * Parses an optional count, and refuses negative ones.
 * @returns undefined if there is no count.
 */
export function parseCountFrom(text: Buffer | undefined): number | undefined {
  if (text === undefined) return undefined
  const message = 'value is out of range, must be positive'
  const count = parseInteger(text, message)
  if (count < 0n) throw refusal(message)
  return parseIndex(text)
}

/** Parses a score. Refuses numbers that would overflow or become 0 as a double. */
export function parseScore(text: Buffer, errorMessage = 'value is not a valid float'): number {
  const small = smallInteger(text)
  if (small !== undefined) return small
  const score = parseNumber(text, errorMessage)
  const digits = text.toString('latin1')
  const isLost =
    score === 0 ? NOT_ZERO.test(digits) : !Number.isFinite(score) && !INFINITE.test(digits)
  if (isLost) throw refusal(errorMessage)
  return score
}

function parseNumber(text: Buffer, errorMessage: string): number {
  const digits = text.toString('latin1')
  const [match, sign] = INFINITE.exec(digits) ?? []
  if (match !== undefined) return sign === '-' ? -Infinity : Infinity
  if (!NUMBER.test(digits)) throw refusal(errorMessage)
  return Number(digits)
}

/** A bound that begins with `(` is not part of the range. */
export function parseScoreRange(min: Buffer, max: Buffer): ScoreRange {
  const read = (text: Buffer) => {
    const isExclusive = text[0] === OPEN_PARENTHESIS
    const score = parseNumber(isExclusive ? text.subarray(1) : text, 'min or max is not a float')
    return { score, isExclusive }
  }
  const [from, to] = [read(min), read(max)]
  return {
    min: from.score,
    max: to.score,
    minExclusive: from.isExclusive,
    maxExclusive: to.isExclusive,
  }
}

export function parseLexRange(min: Buffer, max: Buffer): LexRange {
  const [from, to] = [parseLexBound(min), parseLexBound(max)]
  return {
    min: from.bound,
    max: to.bound,
    minExclusive: from.isExclusive,
    maxExclusive: to.isExclusive,
  }
}

/** Parses the cursor and the options MATCH and COUNT. */
export function parseScan([cursor, ...options]: readonly Buffer[]): ScanRequest {
  const request: { -readonly [Name in keyof ScanRequest]: ScanRequest[Name] } = {
    cursor: parseCursor(cursor!),
  }
  for (let i = 0; i < options.length; i += 2) {
    const value = options[i + 1]
    const option = options[i]!.toString('latin1').toUpperCase()
    if (value === undefined) throw syntaxError()
    if (option === 'COUNT') {
      request.count = parseIndex(value)
      if (request.count < 1) throw syntaxError()
    } else if (option === 'MATCH') {
      const glob = new Glob(value)
      request.matches = (member) => glob.matches(member)
    } else throw syntaxError()
  }
  return request
}

const OPEN_PARENTHESIS = 0x28
const OPEN_SQUARE = 0x5b

function parseLexBound(text: Buffer): { bound: Buffer | '-' | '+'; isExclusive: boolean } {
  const word = text.toString('latin1', 0, 2)
  if (word === '-' || word === '+') return { bound: word, isExclusive: false }
  if (text[0] !== OPEN_PARENTHESIS && text[0] !== OPEN_SQUARE) {
    throw refusal('min or max not valid string range item')
  }
  return { bound: text.subarray(1), isExclusive: text[0] === OPEN_PARENTHESIS }
}

export function parseCursor(text: Buffer): number {
  const digits = text.toString('latin1')
  const cursor = /^\d{1,20}$/.test(digits) ? BigInt(digits) : CURSOR_MAX + 1n
  if (cursor > CURSOR_MAX) throw refusal('invalid cursor')
  return Number(cursor)
}
