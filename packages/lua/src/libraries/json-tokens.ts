import type { ByteOutput } from '../interpreter/byte-output'
import type { LuaHeap } from '../interpreter/lua-heap'

/** The number syntax of C's `strtod`, which accepts more than JSON does. */
const NUMBER =
  /[+-]?(?:0x(?:[0-9a-f]+\.?[0-9a-f]*|\.[0-9a-f]+)(?:p[+-]?\d+)?|(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?|inf(?:inity)?|nan(?:\(\w*\))?)/iy
/** Numbers that JSON forbids: with a plus sign or a leading zero, hexadecimal, or not finite. */
const INVALID_NUMBER = /\+|-?(?:0[0-9x]|inf|nan)/iy
/** Integers with up to this many digits are exact. */
const EXACT_DIGITS = 15

const QUOTE = 34
const BACKSLASH = 92
const MINUS = 45
const ZERO = 48

const ESCAPED: ReadonlyMap<number, number> = new Map(
  ['""', '\\\\', '//', 'b\b', 't\t', 'n\n', 'f\f', 'r\r'].map((pair) => [
    pair.charCodeAt(0),
    pair.charCodeAt(1),
  ]),
)
const PUNCTUATION: ReadonlyMap<number, JsonToken> = new Map(
  (
    [
      ['{', 'T_OBJ_BEGIN'],
      ['}', 'T_OBJ_END'],
      ['[', 'T_ARR_BEGIN'],
      [']', 'T_ARR_END'],
      [':', 'T_COLON'],
      [',', 'T_COMMA'],
    ] as const
  ).map(([sign, token]) => [sign.charCodeAt(0), token]),
)

/** The token names are the same as in `cjson`'s error messages. */
export type JsonToken =
  | 'T_OBJ_BEGIN'
  | 'T_OBJ_END'
  | 'T_ARR_BEGIN'
  | 'T_ARR_END'
  | 'T_COLON'
  | 'T_COMMA'
  | 'T_STRING'
  | 'T_NUMBER'
  | 'T_BOOLEAN'
  | 'T_NULL'
  | 'T_END'
  | 'T_ERROR'

/**
 * Splits JSON in Lua's memory into tokens, as `cjson` does: a zero byte ends the text, and bytes
 * above 127 are not changed.
 */
export class JsonTokens {
  /** The address of the token that `next` returned last, or of the error in that token. */
  index: number
  /** The value of the last number token. A boolean token sets it to 1 or 0. */
  number = 0
  /**
   * The address of the content of the last string token. If the string has escape sequences, this
   * is 0, and the content is in `output`.
   */
  from = 0
  length = 0
  problem = ''

  /** @param at The address of the text, which must end with a zero byte. */
  constructor(
    private readonly heap: LuaHeap,
    readonly output: ByteOutput,
    private readonly hasInvalidNumbers: boolean,
    private at: number,
  ) {
    this.index = at
  }

  /** The address at which the next token is read. */
  get position(): number {
    return this.at
  }

  next(): JsonToken {
    const { bytes } = this.heap
    let { at } = this
    let code = bytes[at]!
    while (code === 32 || (code >= 9 && code <= 13 && code !== 11 && code !== 12)) {
      at += 1
      code = bytes[at]!
    }
    this.at = at
    this.index = at
    if (code === QUOTE) return this.string(bytes)
    if (code === MINUS || (code >= ZERO && code <= ZERO + 9)) return this.numeral(bytes, true)
    const sign = PUNCTUATION.get(code)
    if (sign !== undefined) {
      this.at += 1
      return sign
    }
    if (code === 0) return 'T_END'
    if (this.word(bytes, 'true')) return this.condition(1)
    if (this.word(bytes, 'false')) return this.condition(0)
    if (this.word(bytes, 'null')) return 'T_NULL'
    if (/[-+in]/i.test(String.fromCharCode(code))) return this.numeral(bytes, false)
    return this.wrong('invalid token')
  }

  private condition(value: number): JsonToken {
    this.number = value
    return 'T_BOOLEAN'
  }

  private wrong(problem: string): JsonToken {
    this.problem = problem
    this.index = this.at
    return 'T_ERROR'
  }

  private word(bytes: Buffer, word: string): boolean {
    for (let i = 0; i < word.length; i += 1) {
      if (bytes[this.at + i] !== word.charCodeAt(i)) return false
    }
    this.at += word.length
    return true
  }

  /** @param startsLikeJson Whether the first character can begin a JSON number. */
  private numeral(bytes: Buffer, startsLikeJson: boolean): JsonToken {
    if (startsLikeJson && this.shortNumber(bytes)) return 'T_NUMBER'
    let end = this.at
    while (isNumberPart(bytes[end]!)) end += 1
    const text = bytes.toString('latin1', this.at, end)
    INVALID_NUMBER.lastIndex = 0
    const isInvalid = INVALID_NUMBER.test(text)
    if (startsLikeJson && isInvalid && !this.hasInvalidNumbers) return this.wrong('invalid number')
    if (!startsLikeJson && !(isInvalid && this.hasInvalidNumbers))
      return this.wrong('invalid token')
    NUMBER.lastIndex = 0
    const found = NUMBER.exec(text)?.[0]
    if (found === undefined) return this.wrong('invalid number')
    this.at += found.length
    this.number = numberOf(found)
    return 'T_NUMBER'
  }

  /** The fast path for short integers, the most common numbers. Returns false for any other. */
  private shortNumber(bytes: Buffer): boolean {
    const start = bytes[this.at] === MINUS ? this.at + 1 : this.at
    let value = 0
    let at = start
    for (; bytes[at]! >= ZERO && bytes[at]! <= ZERO + 9; at += 1)
      value = value * 10 + bytes[at]! - ZERO
    const digits = at - start
    const hasLeadingZero = bytes[start] === ZERO && digits > 1
    if (digits === 0 || digits > EXACT_DIGITS || hasLeadingZero || isNumberPart(bytes[at]!))
      return false
    this.number = start === this.at ? value : -value
    this.at = at
    return true
  }

  private string(bytes: Buffer): JsonToken {
    const from = this.at + 1
    let at = from
    while (bytes[at] !== QUOTE && bytes[at] !== BACKSLASH && bytes[at] !== 0) at += 1
    if (bytes[at] === BACKSLASH) return this.escapedString(bytes, from, at)
    this.at = at
    if (bytes[at] === 0) return this.wrong('unexpected end of string')
    this.from = from
    this.length = at - from
    this.at += 1
    return 'T_STRING'
  }

  private escapedString(bytes: Buffer, from: number, first: number): JsonToken {
    const output = this.output.begin()
    let copied = from
    this.at = first
    for (;;) {
      const code = bytes[this.at]!
      if (code !== QUOTE && code !== BACKSLASH && code !== 0) {
        this.at += 1
        continue
      }
      output.copy(bytes, copied, this.at)
      if (code === 0) return this.wrong('unexpected end of string')
      if (code === QUOTE) break
      const escaped = bytes[this.at + 1]!
      if (escaped === 117) {
        if (!this.unicode(bytes)) return this.wrong('invalid unicode escape code')
      } else {
        const meant = ESCAPED.get(escaped)
        if (meant === undefined) return this.wrong('invalid escape code')
        output.byte(meant)
        this.at += 2
      }
      copied = this.at
    }
    this.at += 1
    this.from = 0
    return 'T_STRING'
  }

  /**
   * Decodes `\uXXXX`, or two of them that form a surrogate pair.
   * @returns whether the sequence is valid.
   */
  private unicode(bytes: Buffer): boolean {
    const text = bytes.toString('latin1', this.at, this.at + 12)
    const [, high, low] = /^\\u([0-9a-f]{4})(?:\\u([0-9a-f]{4}))?/i.exec(text) ?? []
    if (high === undefined) return false
    const first = Number.parseInt(high, 16)
    if (first < 0xd800 || first > 0xdfff) {
      this.at += 6
      this.output.text(Buffer.from(String.fromCharCode(first)).toString('latin1'))
      return true
    }
    const second = Number.parseInt(low ?? '0', 16)
    if (first > 0xdbff || second < 0xdc00 || second > 0xdfff) return false
    this.at += 12
    this.output.text(Buffer.from(String.fromCharCode(first, second)).toString('latin1'))
    return true
  }
}

/** Whether a byte may be part of a number that `strtod` accepts. */
function isNumberPart(code: number): boolean {
  const letter = code | 32
  return (
    (code >= ZERO && code <= ZERO + 9) ||
    (letter >= 97 && letter <= 122) ||
    code === 46 ||
    code === 43 ||
    code === MINUS ||
    code === 40 ||
    code === 41 ||
    code === 95
  )
}

function numberOf(text: string): number {
  const sign = text.startsWith('-') ? -1 : 1
  const size = text.replace(/^[+-]/, '').toLowerCase()
  if (size.startsWith('inf')) return sign * Number.POSITIVE_INFINITY
  if (size.startsWith('nan')) return Number.NaN
  if (!size.startsWith('0x')) return sign * Number(size)
  const [digits, power = '0'] = size.slice(2).split('p')
  const [whole, part = ''] = digits!.split('.')
  const value = Number(BigInt(`0x0${whole}${part}`))
  return sign * value * 2 ** (Number(power) - 4 * part.length)
}
