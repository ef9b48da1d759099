import { HTTP_REQUEST_LINE } from '@cassiopeia/kv'

/**
 * A line that a person typed, split into arguments: argument i is `bytes[ends[i - 1]..ends[i])`.
 */
export interface InlineRequest {
  readonly bytes: Buffer
  readonly ends: readonly number[]
  readonly fault?: string
  readonly isHttp?: boolean
}

const SPACE = 32
const QUOTE = 34
const APOSTROPHE = 39
const BACKSLASH = 92

const ESCAPES: Readonly<Record<string, number>> = Object.freeze({
  n: 10,
  r: 13,
  t: 9,
  b: 8,
  a: 7,
})

const UNBALANCED = 'unbalanced quotes in request'
/** Matches lines of an HTTP request, which a tricked browser may send to this connection. */
const HTTP_PART = /^(POST|Host:)(\s|$)/i

/**
 * Splits a line as Redis does. White space separates words. Between double quotes, \n \r \t \b \a
 * and \xHH are escapes, and any other character after a backslash stands for itself. Between single
 * quotes, only \' is an escape. Pure.
 *
 * @param line Without its line feed.
 */
export function parseInline(line: Buffer): InlineRequest {
  const beginning = line.toString('latin1', 0, 1024)
  if (HTTP_REQUEST_LINE.test(beginning) || HTTP_PART.test(beginning)) {
    return { bytes: line, ends: [], isHttp: true }
  }
  const bytes = Buffer.allocUnsafe(line.length)
  const ends: number[] = []
  let size = 0
  let at = 0
  for (;;) {
    while (at < line.length && isSpace(line[at]!)) at += 1
    if (at >= line.length) return { bytes: bytes.subarray(0, size), ends }
    while (at < line.length && !isSpace(line[at]!)) {
      const byte = line[at]!
      at += 1
      if (byte !== QUOTE && byte !== APOSTROPHE) {
        bytes[size] = byte
        size += 1
        continue
      }
      for (;;) {
        if (at >= line.length) return { bytes, ends: [], fault: UNBALANCED }
        if (line[at] === byte) break
        const next = byte === QUOTE ? readEscape(line, at) : readApostrophe(line, at)
        bytes[size] = next.byte
        size += 1
        at = next.next
      }
      at += 1
      // A closing quote must end the word.
      if (at < line.length && !isSpace(line[at]!)) return { bytes, ends: [], fault: UNBALANCED }
    }
    ends.push(size)
  }
}

function readEscape(line: Buffer, at: number): { byte: number; next: number } {
  if (line[at] !== BACKSLASH || at + 1 >= line.length) return { byte: line[at]!, next: at + 1 }
  const hex = line.toString('latin1', at + 1, at + 4)
  if (/^x[0-9a-fA-F]{2}$/.test(hex))
    return { byte: Number.parseInt(hex.slice(1), 16), next: at + 4 }
  return { byte: ESCAPES[hex[0]!] ?? line[at + 1]!, next: at + 2 }
}

function readApostrophe(line: Buffer, at: number): { byte: number; next: number } {
  const isEscaped = line[at] === BACKSLASH && line[at + 1] === APOSTROPHE
  return isEscaped ? { byte: APOSTROPHE, next: at + 2 } : { byte: line[at]!, next: at + 1 }
}

function isSpace(byte: number): boolean {
  return byte === SPACE || (byte >= 9 && byte <= 13) || byte === 0
}
