import { PREAMBLE } from '@cassiopeia/protocol'

export type Protocol = 'native' | 'redis' | 'http' | 'http2'

/** The first line of an HTTP request without its line feed, as latin1. */
export const HTTP_REQUEST_LINE = /^[a-z]+ [!-\xff]+ HTTP\/\d(\.\d)?\s*$/i
/** Matches any prefix of an HTTP request line. */
const HTTP_BEGINNING = /^[a-z]+( ([!-\xff]+( (H(T(T(P(\/.*)?)?)?)?)?)?)?)?$/is
/** A longer first line is treated as a Redis command, because a Redis key may be long. */
const FIRST_LINE_BYTES_MAX = 16 * 1024
/** The first line of the preface of HTTP/2. */
const HTTP2_LINE = 'PRI * HTTP/2.0\r'
const LF = 10

/**
 * Detects the protocol of a connection from the bytes that have arrived so far. Returns undefined
 * while the bytes could still be the start of both an HTTP request (`GET /live HTTP/1.1`) and an
 * inline Redis command (`GET /live`). Pure.
 */
export function protocolOf(bytes: Buffer): Protocol | undefined {
  const first = bytes[0]!
  if (first === PREAMBLE[0]) return 'native'
  if (!isLetter(first)) return 'redis'
  const lineEnd = bytes.indexOf(LF)
  const line = bytes.toString('latin1', 0, lineEnd < 0 ? bytes.length : lineEnd)
  if (lineEnd >= 0 && line === HTTP2_LINE) return 'http2'
  if (lineEnd >= 0) return HTTP_REQUEST_LINE.test(line) ? 'http' : 'redis'
  return line.length <= FIRST_LINE_BYTES_MAX && HTTP_BEGINNING.test(line) ? undefined : 'redis'
}

function isLetter(byte: number): boolean {
  const lower = byte | 0x20
  return lower >= 0x61 && lower <= 0x7a
}
