import { isUtf8 } from 'node:buffer'
import { CassioError } from '../common/errors'
import type { TextEncoding } from './to-utf8'

/** The source of a piece of text, for error messages. */
export interface TextLocation {
  /** Such as `line 3` or `the value`. */
  readonly what: string
  readonly encoding: TextEncoding
  /** Advice for the error: what the user can do instead of saving the text again as UTF-8. */
  readonly otherwise?: string | undefined
  /** Whether zero bytes are allowed, as in a value. If not, text with a zero byte is refused. */
  readonly mayHaveZeros: boolean
}

/**
 * Decodes `bytes` as text. Pure.
 *
 * @throws CassioError CASSIO_INVALID when they are in an unexpected encoding or not text at all, as
 *   decoding would then change them.
 */
export function checkedText(bytes: Buffer, location: TextLocation): string {
  const text = bytes.toString('utf8')
  const zeroAt = text.indexOf('\0')
  const hasForbiddenZero = zeroAt !== -1 && (!location.mayHaveZeros || looksLikeUtf16(bytes))
  if (isUtf8(bytes)) {
    if (hasForbiddenZero) throw hasZero(zeroAt, location)
    return text
  }
  // Report a zero byte first: the text is probably UTF-16, and `notUtf8` would wrongly suggest
  // Windows-1252.
  throw hasForbiddenZero && location.encoding === 'UTF-8'
    ? hasZero(zeroAt, location)
    : notUtf8(bytes, text, location)
}

/** Whether every second byte is zero, as it is for most European letters in UTF-16. */
function looksLikeUtf16(bytes: Buffer): boolean {
  const hasZeros = (from: number) => bytes.every((byte, i) => i % 2 !== from || byte === 0)
  return bytes.length >= 4 && bytes.length % 2 === 0 && (hasZeros(0) || hasZeros(1))
}

function notUtf8(bytes: Buffer, text: string, location: TextLocation): CassioError {
  const { at, character } = firstDamage(bytes, text)
  const where = `${location.what} is not ${location.encoding}: at character ${character + 1}`
  if (location.encoding === 'UTF-16') {
    return refuse(`${where} it is damaged`, 'Save the text again, as UTF-8', location)
  }
  const byte = bytes[at]!
  const meant = new TextDecoder('windows-1252').decode(Buffer.from([byte]))
  const guess = byte < 0xa0 ? '' : `, which is "${meant}" in Windows-1252`
  return refuse(
    `${where} there is the byte ${byte.toString(16)}${guess}`,
    'Save the text as UTF-8, or convert it with iconv -f WINDOWS-1252 -t UTF-8',
    location,
  )
}

function hasZero(at: number, location: TextLocation): CassioError {
  return refuse(
    `${location.what} has a zero byte at character ${at + 1}: it is not text, or it is UTF-16 without a ` +
      'byte-order mark',
    'Save the text as UTF-8',
    location,
  )
}

function refuse(message: string, todo: string, { otherwise }: TextLocation): CassioError {
  const advice = `${todo}${otherwise === undefined ? '' : `; ${otherwise}`}.`
  return new CassioError('CASSIO_INVALID', message, { advice })
}

/** Finds the first byte that is not valid UTF-8, and the number of characters before it. */
function firstDamage(bytes: Buffer, text: string): { at: number; character: number } {
  let at = 0
  let from = 0
  for (;;) {
    const mark = text.indexOf('\ufffd', from)
    at += Buffer.byteLength(text.slice(from, mark))
    // The text itself may contain the replacement character.
    if (!bytes.subarray(at, at + REPLACEMENT.length).equals(REPLACEMENT)) {
      return { at, character: mark }
    }
    at += REPLACEMENT.length
    from = mark + 1
  }
}

const REPLACEMENT = Buffer.from('\ufffd')
