/**
 * Splits a line of the shell into words. Pure.
 *
 * - Spaces and tabs separate words.
 * - 'Single quotes' keep everything literally.
 * - "Double quotes" decode the escapes of JSON, and also \xNN for a byte and \0 for a zero byte.
 * - A word is a string, or a Buffer if its bytes are not valid UTF-8. b"…" is always a Buffer.
 * - Outside quotes a backslash has no special meaning.
 * - A line that begins with # is a comment.
 *
 * Text directly after a closing quote is an error, as in redis-cli. Otherwise {"name":"Ada"} would
 * silently become {name:Ada}. As an exception, a double quote may follow a closing single quote and
 * vice versa, since programs that quote for a Unix shell write 'it'"'"'s'.
 */

/** A user's input: text, or bytes that are not valid UTF-8. */
export type TextOrBytes = string | Buffer

export interface Word {
  readonly value: TextOrBytes
  /** Whether the word begins with a quote. Such a word is data, never an option. */
  readonly quoted: boolean
  /** The word's range in the line: [start, end). */
  readonly start: number
  readonly end: number
}

/** The line cannot be split into words; `at` is the offset of the error. */
export class ShellSyntaxError extends Error {
  override readonly name = 'ShellSyntaxError'

  constructor(
    message: string,
    readonly at: number,
    /** What the user should do. Absent if the message already says it. */
    readonly advice?: string,
    /** The quote character that was left open. A following line may close it. */
    readonly openQuote?: string,
  ) {
    super(message)
  }
}

const QUOTING_ADVICE =
  'Put quotes around the whole word. Single quotes keep it literally: \'{"name":"Ada"}\' or "it\'s".'

/** @throws ShellSyntaxError for an open quote or an unknown escape. */
export function splitWords(line: string): Word[] {
  const words: Word[] = []
  let at = skipBlanks(line, 0)
  if (line[at] === '#') return words
  while (at < line.length) {
    const word = readWord(line, at)
    words.push(word)
    at = skipBlanks(line, word.end)
  }
  return words
}

/** Returns the quote character that `line` leaves open, if the line has no other error. */
export function openQuote(line: string): string | undefined {
  try {
    splitWords(line)
  } catch (error) {
    if (error instanceof ShellSyntaxError) return error.openQuote
  }
  return undefined
}

/**
 * Decodes escapes in `text`, as in double quotes.
 *
 * @throws ShellSyntaxError for an unknown escape.
 */
export function decodeEscapes(text: string): TextOrBytes {
  const bytes = new WordBytes(0)
  for (let at = 0; at < text.length; ) {
    if (text[at] === '\\') {
      at = readEscape(text, at, bytes)
    } else {
      const run = runOf(UNESCAPED, text, at)
      bytes.addText(run)
      at += run.length
    }
  }
  return bytes.finish(false)
}

function readWord(line: string, start: number): Word {
  const bytes = new WordBytes(start)
  const isBytes = line.startsWith('b"', start)
  const quoted = isBytes || line[start] === '"' || line[start] === "'"
  let at = isBytes ? start + 1 : start
  while (at < line.length && !isBlank(line[at]!)) {
    const character = line[at]!
    if (character === "'" || character === '"') {
      at = character === "'" ? readSingleQuotes(line, at, bytes) : readDoubleQuotes(line, at, bytes)
      checkAfterQuotes(line, at, character)
    } else {
      const run = runOf(BARE, line, at)
      checkBare(run, at, at === start)
      bytes.addText(run)
      at += run.length
    }
  }
  return { value: bytes.finish(isBytes), quoted, start, end: at }
}

/**
 * Refuses non-breaking spaces and curly quotes, which web pages and word processors insert. They
 * look like spaces and quotes, but would become part of a key.
 */
function checkBare(run: string, at: number, isWordStart: boolean): void {
  const blankAt = run.indexOf('\u00a0')
  if (blankAt !== -1) {
    const advice = 'Type an ordinary space. If you mean this one, put quotes around the word.'
    throw new ShellSyntaxError('this is a non-breaking space', at + blankAt, advice)
  }
  if (!isWordStart || !/^[\u2018-\u201f]/.test(run)) return
  const advice = `Type straight quotes, ' or ", around it.`
  throw new ShellSyntaxError(`a word begins with the quote ${run[0]}`, at, advice)
}

/** Checks what follows a closing `quote`. @param at The offset after that quote. */
function checkAfterQuotes(line: string, at: number, quote: string): void {
  const next = line[at]
  if (next === undefined || isBlank(next)) return
  if (next !== quote && (next === "'" || next === '"')) return
  const message = `a quote ends in the middle of a word, before ${JSON.stringify(next)}`
  throw new ShellSyntaxError(message, at - 1, QUOTING_ADVICE)
}

function readSingleQuotes(line: string, open: number, bytes: WordBytes): number {
  const close = line.indexOf("'", open + 1)
  if (close === -1)
    throw new ShellSyntaxError('a single quote is not closed', open, QUOTING_ADVICE, "'")
  bytes.addText(line.slice(open + 1, close))
  return close + 1
}

function readDoubleQuotes(line: string, open: number, bytes: WordBytes): number {
  let at = open + 1
  while (at < line.length) {
    const character = line[at]!
    if (character === '"') return at + 1
    if (character === '\\') {
      at = readEscape(line, at, bytes)
    } else {
      const run = runOf(PLAIN, line, at)
      bytes.addText(run)
      at += run.length
    }
  }
  throw new ShellSyntaxError('a double quote is not closed', open, QUOTING_ADVICE, '"')
}

const SIMPLE_ESCAPES: Readonly<Record<string, string>> = Object.freeze({
  '\\': '\\',
  '"': '"',
  "'": "'",
  '/': '/',
  0: '\0',
  b: '\b',
  f: '\f',
  n: '\n',
  r: '\r',
  t: '\t',
})

/** @returns the offset after the escape that begins at `at`. */
function readEscape(text: string, at: number, bytes: WordBytes): number {
  const letter = text[at + 1] ?? ''
  const simple = Object.hasOwn(SIMPLE_ESCAPES, letter) ? SIMPLE_ESCAPES[letter] : undefined
  if (simple !== undefined) {
    bytes.addText(simple)
    return at + 2
  }
  if (letter === 'x') {
    bytes.addByte(readHex(text, at, 2))
    return at + 4
  }
  if (letter === 'u') {
    bytes.addText(String.fromCharCode(readHex(text, at, 4)))
    return at + 6
  }
  const what = letter === '' ? 'a backslash ends the line' : `\\${letter} is not an escape`
  throw new ShellSyntaxError(`${what}; the escapes are \\xNN \\uNNNN \\n \\r \\t \\0 \\" \\\\`, at)
}

function readHex(text: string, at: number, digits: number): number {
  const hex = text.slice(at + 2, at + 2 + digits)
  if (hex.length === digits && /^[0-9a-fA-F]+$/.test(hex)) return Number.parseInt(hex, 16)
  throw new ShellSyntaxError(`\\${text[at + 1]} needs ${digits} hexadecimal digits`, at)
}

/** Collects a word from text and single bytes, and decides whether it is text or bytes. */
class WordBytes {
  private readonly chunks: Buffer[] = []
  private text = ''

  /** @param start Offset of the word, for errors. */
  constructor(private readonly start: number) {}

  addText(text: string): void {
    this.text += text
  }

  addByte(byte: number): void {
    if (byte < 0x80) {
      this.text += String.fromCharCode(byte)
      return
    }
    this.flushText()
    this.chunks.push(Buffer.from([byte]))
  }

  finish(asBytes: boolean): TextOrBytes {
    if (this.chunks.length === 0 && !asBytes) {
      checkSurrogates(this.text, this.start)
      return this.text
    }
    this.flushText()
    const bytes = Buffer.concat(this.chunks)
    return asBytes ? bytes : textOrBytes(bytes)
  }

  private flushText(): void {
    if (this.text === '') return
    checkSurrogates(this.text, this.start)
    this.chunks.push(Buffer.from(this.text, 'utf8'))
    this.text = ''
  }
}

/** Decodes `bytes` as UTF-8. Returns the bytes themselves if they are not valid UTF-8. */
export function textOrBytes(bytes: Buffer): TextOrBytes {
  const text = bytes.toString('utf8')
  // Decoding turns invalid bytes into U+FFFD. Valid text may contain it too, so encode to check.
  if (!text.includes('\ufffd') || Buffer.from(text, 'utf8').equals(bytes)) return text
  return bytes
}

function checkSurrogates(text: string, start: number): void {
  const at = text.search(/\p{Surrogate}/u)
  if (at === -1) return
  const half = text.charCodeAt(at).toString(16)
  throw new ShellSyntaxError(`\\u${half} is half of a pair of surrogates`, start)
}

/**
 * These match a stretch of ordinary characters: BARE outside quotes, PLAIN inside double quotes,
 * and UNESCAPED in `decodeEscapes`.
 */
const BARE = /[^ \t\r\n'"]+/y
const PLAIN = /[^"\\]+/y
const UNESCAPED = /[^\\]+/y

/** Returns the match of the sticky `pattern` at `at`. The caller ensures that there is one. */
function runOf(pattern: RegExp, text: string, at: number): string {
  pattern.lastIndex = at
  return pattern.exec(text)![0]
}

function skipBlanks(line: string, from: number): number {
  let at = from
  while (at < line.length && isBlank(line[at]!)) at += 1
  return at
}

function isBlank(character: string): boolean {
  return character === ' ' || character === '\t' || character === '\r' || character === '\n'
}
