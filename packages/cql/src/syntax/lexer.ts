/**
 * Cuts a statement into tokens. As in Cassandra, the longest match wins, and a minus sign belongs
 * to the number that follows it: `a -1` is a name and a number, not a subtraction.
 */
import { mayHaveCqlPassword } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode, invalid } from '../common/errors'
import { STATEMENT_LENGTH_MAX, STATEMENT_TOKENS_MAX } from '../common/limits'
import type { Constant } from './tree'

export interface Token {
  readonly kind: 'word' | 'quoted' | 'symbol' | 'end' | Constant['form']
  /** A word in lower case, or a symbol. Empty for the other kinds, so they match no keyword. */
  readonly key: string
  /** A word in lower case; a quoted name or a string without its quotes; or else as written. */
  readonly text: string
  readonly start: number
  readonly end: number
}

const TAB = 0x09
const LINE_FEED = 0x0a
const RETURN = 0x0d
const SPACE = 0x20
const DOUBLE_QUOTE = 0x22
const DOLLAR = 0x24
const QUOTE = 0x27
const STAR = 0x2a
const MINUS = 0x2d
const DOT = 0x2e
const SLASH = 0x2f
const ZERO = 0x30
const EQUALS = 0x3d
const CAPITAL_P = 0x50
const UNDERSCORE = 0x5f
const MICRO = 0xb5

const UUID = /[\da-f]{8}-[\da-f]{4}-[\da-f]{4}-[\da-f]{4}-[\da-f]{12}/iy
const HEX = /0x[\da-f]*/iy
const EXPONENT = /e[+-]?\d+/iy
/** A valid duration has each of the ten units at most once. The bound keeps the match short. */
const DURATION = /(?:\d+(?:mo|ms|us|µs|ns|[ywdhms])){1,20}/iy
const ISO_DURATION_FORMS = [
  /P\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d/y,
  /P\d+W/y,
  /P(?=T?\d+[YMDHS])(?:\d+Y)?(?:\d+M)?(?:\d+D)?(?:T(?:\d+H)?(?:\d+M)?(?:\d+S)?)?/y,
]
const NEGATIVE_WORD = /-(?:nan|infinity)/iy

/** Counts the tokens of several statements that share the limit. */
export interface TokenTally {
  tokens: number
}

/** Returns the tokens of `text`. The last token has the kind 'end'. */
export function tokenize(text: string, tally: TokenTally = { tokens: 0 }): Token[] {
  if (text.length > STATEMENT_LENGTH_MAX) {
    throw invalid(
      `The statement has ${text.length} characters, and the limit is ${STATEMENT_LENGTH_MAX}.`,
    )
  }
  const tokens: Token[] = []
  for (let at = skipBlanks(text, 0); at < text.length; ) {
    if (++tally.tokens > STATEMENT_TOKENS_MAX) {
      throw invalid(
        `The statement or batch has more than ${STATEMENT_TOKENS_MAX} words, constants and ` +
          'symbols. Split it, or bind large collections as values.',
      )
    }
    const token = readToken(text, at, tokens)
    tokens.push(token)
    at = skipBlanks(text, token.end)
  }
  tokens.push(tokenOf('end', '', text.length, text.length))
  return tokens
}

/** An error that begins as Cassandra's do: lines count from 1, and columns from 0. */
export function syntaxError(text: string, at: number, message: string): CqlError {
  let line = 1
  let lineStart = 0
  for (let i = 0; i < at; i++) {
    if (text.charCodeAt(i) !== LINE_FEED) continue
    line++
    lineStart = i + 1
  }
  return new CqlError(CqlErrorCode.syntax, `line ${line}:${at - lineStart} ${message}`)
}

/**
 * Whether an error must not quote the text that ends at `end`. After a misplaced quote, any kind of
 * token can be a part of a password.
 */
export function mayBePassword(text: string, end: number, tokens: readonly Token[]): boolean {
  const before = text.slice(0, end)
  // Comments may separate the keywords in the text, but not in this copy.
  const read = tokens.filter(({ start }) => start < end)
  const keys = read.map(({ key }) => key || "'")
  // A misplaced quote may have put the keyword inside a string.
  const isQuoted = read.some((token) => /[\s/]password\b/i.test(token.text))
  return isQuoted || mayHaveCqlPassword(before) || mayHaveCqlPassword(keys.join(' '))
}

function tokenOf(kind: Token['kind'], text: string, start: number, end: number): Token {
  return { kind, key: kind === 'word' || kind === 'symbol' ? text : '', text, start, end }
}

function verbatim(kind: Token['kind'], text: string, start: number, end: number): Token {
  return tokenOf(kind, text.slice(start, end), start, end)
}

/** Returns -1 behind the end. NaN would make the engine leave its code for small integers. */
function codeAt(text: string, at: number): number {
  return at < text.length ? text.charCodeAt(at) : -1
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= ZERO + 9
}

function isLetter(code: number): boolean {
  const lower = code | 0x20
  return lower >= 0x61 && lower <= 0x7a
}

/** Returns where a match of the sticky `pattern` at `at` ends, or -1. */
function matchEnd(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at
  return pattern.test(text) ? pattern.lastIndex : -1
}

/** Skips white space and comments. */
function skipBlanks(text: string, from: number): number {
  for (let at = from; ; ) {
    const code = codeAt(text, at)
    if (code === SPACE || code === LINE_FEED || code === TAB || code === RETURN) at++
    else if (code !== MINUS && code !== SLASH) return at
    else if (codeAt(text, at + 1) === code) at = lineEnd(text, at)
    else if (code === SLASH && codeAt(text, at + 1) === STAR) {
      const end = text.indexOf('*/', at + 2)
      if (end < 0) throw syntaxError(text, at, 'this comment has no closing */')
      at = end + 2
    } else return at
  }
}

function lineEnd(text: string, from: number): number {
  for (let at = from; ; at++) {
    const code = codeAt(text, at)
    if (code === LINE_FEED || code === RETURN || code < 0) return at
  }
}

function readToken(text: string, start: number, before: readonly Token[]): Token {
  const code = text.charCodeAt(start)
  if (isLetter(code)) return readUuid(text, start) ?? readWord(text, start)
  if (isDigit(code)) return readUuid(text, start) ?? readNumber(text, start, start)
  if (code === QUOTE) return readQuoted('string', "'", text, start)
  if (code === DOUBLE_QUOTE) return readQuoted('quoted', '"', text, start)
  const next = codeAt(text, start + 1)
  if (code === DOLLAR && next === DOLLAR) {
    const end = text.indexOf('$$', start + 2)
    if (end < 0) throw syntaxError(text, start, 'this string has no closing $$')
    return tokenOf('string', text.slice(start + 2, end), start, end + 2)
  }
  if (code === MINUS) {
    if (isDigit(next)) return readNumber(text, start, start + 1)
    const wordEnd = matchEnd(NEGATIVE_WORD, text, start)
    if (wordEnd >= 0) {
      return tokenOf('float', wordEnd === start + 4 ? '-NaN' : '-Infinity', start, wordEnd)
    }
    const end = isoDurationEnd(text, start + 1)
    if (end >= 0) return verbatim('duration', text, start, end)
  }
  const symbol = text.charAt(start)
  if (next === EQUALS ? '<>!+-'.includes(symbol) : next === DOT && code === DOT) {
    return verbatim('symbol', text, start, start + 2)
  }
  if ('(),=?;.:[]{}<>*+-/%'.includes(symbol)) return tokenOf('symbol', symbol, start, start + 1)
  // The parser has not run yet, so the statement's first words may be mistyped too.
  const isOnRows = /^(select|insert|update|delete|begin)$/.test(before[0]?.key ?? '')
  if (
    (!isOnRows && /(password|role|user)\b/i.test(text.slice(0, start))) ||
    mayBePassword(text, start, before)
  ) {
    throw syntaxError(text, start, 'unexpected character; a string needs straight single quotes')
  }
  throw syntaxError(text, start, strayCharacter(text.codePointAt(start) ?? code))
}

/** Text that was pasted from a document often has characters that look like the right ones. */
function strayCharacter(codePoint: number): string {
  const character = String.fromCodePoint(codePoint)
  const message = `no viable alternative at character '${character}'`
  if (/[!-~]/.test(character)) return message
  const named = `${message} (U+${codePoint.toString(16).toUpperCase().padStart(4, '0')})`
  if (/[\p{Z}\p{C}]/u.test(character)) return `${named}, which is invisible; use a plain space`
  return `${named}; a string needs straight single quotes, and such a name double quotes`
}

function readUuid(text: string, start: number): Token | undefined {
  if (codeAt(text, start + 8) !== MINUS) return undefined
  const end = matchEnd(UUID, text, start)
  return end < 0 ? undefined : verbatim('uuid', text, start, end)
}

function isoDurationEnd(text: string, start: number): number {
  if (codeAt(text, start) !== CAPITAL_P) return -1
  for (const form of ISO_DURATION_FORMS) {
    const end = matchEnd(form, text, start)
    if (end >= 0) return end
  }
  return -1
}

function readWord(text: string, start: number): Token {
  let end = start + 1
  for (let code = codeAt(text, end); isLetter(code) || isDigit(code) || code === UNDERSCORE; ) {
    code = codeAt(text, ++end)
  }
  const durationEnd = isoDurationEnd(text, start)
  if (durationEnd >= end) return verbatim('duration', text, start, durationEnd)
  const word = text.slice(start, end).toLowerCase()
  if (word === 'true' || word === 'false') return tokenOf('boolean', word, start, end)
  if (word === 'nan') return tokenOf('float', 'NaN', start, end)
  if (word === 'infinity') return tokenOf('float', 'Infinity', start, end)
  return tokenOf('word', word, start, end)
}

function digitsEnd(text: string, from: number): number {
  let end = from
  while (isDigit(codeAt(text, end))) end++
  return end
}

/** Reads an integer, a float, a blob or a duration. `digitsStart` lies behind the sign. */
function readNumber(text: string, start: number, digitsStart: number): Token {
  const integerEnd = digitsEnd(text, digitsStart)
  const next = codeAt(text, integerEnd)
  let end = integerEnd
  if (next === DOT) {
    // In the slice `[1..3]`, the dots do not belong to the number. In `[1...3]`, the first does.
    const isRange = codeAt(text, end + 1) === DOT && codeAt(text, end + 2) !== DOT
    if (isRange) return verbatim('integer', text, start, end)
    end = digitsEnd(text, end + 1)
  } else if (!isLetter(next) && next !== MICRO) {
    return verbatim('integer', text, start, end)
  }
  end = Math.max(end, matchEnd(EXPONENT, text, end))
  if (end > integerEnd) return verbatim('float', text, start, end)
  const hexEnd = matchEnd(HEX, text, start)
  if (hexEnd >= 0) return verbatim('hex', text, start, hexEnd)
  const durationEnd = matchEnd(DURATION, text, digitsStart)
  if (durationEnd >= 0) return verbatim('duration', text, start, durationEnd)
  return verbatim('integer', text, start, end)
}

/** Within the quotes, a doubled quote stands for one. */
function readQuoted(kind: 'string' | 'quoted', quote: string, text: string, start: number): Token {
  let end = text.indexOf(quote, start + 1)
  let hasEscapes = false
  while (end >= 0 && text.startsWith(quote, end + 1)) {
    hasEscapes = true
    end = text.indexOf(quote, end + 2)
  }
  if (end < 0) {
    const what = kind === 'string' ? 'string' : 'name'
    throw syntaxError(text, start, `this ${what} has no closing ${quote}`)
  }
  const content = text.slice(start + 1, end)
  return tokenOf(kind, hasEscapes ? unescaped(content, quote) : content, start, end + 1)
}

/** Drops the second quote of each pair. `split` would make a string for each of millions. */
function unescaped(content: string, quote: string): string {
  const quoteCode = quote.charCodeAt(0)
  const units = Buffer.allocUnsafe(2 * content.length)
  let size = 0
  for (let at = 0; at < content.length; at++) {
    const code = content.charCodeAt(at)
    units[size++] = code
    units[size++] = code >> 8
    if (code === quoteCode) at++
  }
  return units.toString('utf16le', 0, size)
}
