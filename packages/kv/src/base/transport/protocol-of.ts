import { PREAMBLE } from '@cassiopeia/protocol'

export type Protocol = 'native' | 'redis' | 'http' | 'http2' | 'cql'

/** The first line of an HTTP request without its line feed, as latin1. */
export const HTTP_REQUEST_LINE = /^[a-z]+ [!-\xff]+ HTTP\/\d(\.\d)?\s*$/i
/** Matches any prefix of an HTTP request line. */
const HTTP_BEGINNING = /^[a-z]+( ([!-\xff]+( (H(T(T(P(\/.*)?)?)?)?)?)?)?)?$/is
/** A longer first line is treated as a Redis command, because a Redis key may be long. */
const FIRST_LINE_BYTES_MAX = 16 * 1024
/** The first line of the preface of HTTP/2. */
const HTTP2_LINE = 'PRI * HTTP/2.0\r'
const TAB = 9
const LF = 10
const CR = 13
const SPACE = 32
/** A CQL frame begins with its version. Drivers try the highest that they know, and step down. */
const CQL_VERSION_MAX = 6
/** The versions of DataStax Enterprise, which are the letters A and B. */
const DSE_VERSIONS: readonly number[] = [0x41, 0x42]

/**
 * Detects the protocol of a connection from the bytes that have arrived so far. Returns undefined
 * while the bytes could still be the start of both an HTTP request (`GET /live HTTP/1.1`) and an
 * inline Redis command (`GET /live`). Pure.
 */
export function protocolOf(bytes: Buffer): Protocol | undefined {
  const first = bytes[0]!
  if (first === PREAMBLE[0]) return 'native'
  if (beginsCqlFrame(first, bytes[1])) return 'cql'
  if (!isLetter(first)) return 'redis'
  const lineEnd = bytes.indexOf(LF)
  const line = bytes.toString('latin1', 0, lineEnd < 0 ? bytes.length : lineEnd)
  if (lineEnd >= 0 && line === HTTP2_LINE) return 'http2'
  if (lineEnd >= 0) return HTTP_REQUEST_LINE.test(line) ? 'http' : 'redis'
  return line.length <= FIRST_LINE_BYTES_MAX && HTTP_BEGINNING.test(line) ? undefined : 'redis'
}

/** The second byte of a frame has its flags. No Redis command or HTTP method has such a byte. */
function beginsCqlFrame(first: number, second: number | undefined): boolean {
  if (first >= 1 && first <= CQL_VERSION_MAX) return true
  if (!DSE_VERSIONS.includes(first) || second === undefined) return false
  return second < SPACE && second !== TAB && second !== LF && second !== CR
}

function isLetter(byte: number): boolean {
  const lower = byte | 0x20
  return lower >= 0x61 && lower <= 0x7a
}
