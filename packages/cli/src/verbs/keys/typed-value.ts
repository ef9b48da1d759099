import { decodeText, InexactNumberError, invalid, readJson } from '@cassiopeia/protocol'
import type { TextOrBytes } from '../../shell/parse'

export const VALUE_TYPES = Object.freeze(['text', 'json', 'bytes', 'base64'] as const)
export type ValueType = (typeof VALUE_TYPES)[number]

const VALUE = { what: 'the value', otherwise: 'use --as bytes', mayHaveZeros: true }

/**
 * Converts input to a value. Pure.
 *
 * @param type If undefined, text stays text and bytes stay bytes.
 * @throws CassioError CASSIO_INVALID when the data does not have that type.
 */
export function parseTypedValue(data: TextOrBytes, type: ValueType | undefined): unknown {
  if (type === undefined) return data
  if (type === 'bytes') return Buffer.from(data)
  const text = typeof data === 'string' ? data : decodeText(data, VALUE)
  if (type === 'text') return text
  return type === 'json' ? fromJson(text) : parseBase64(text)
}

function fromJson(text: string): unknown {
  try {
    return readJson(text)
  } catch (error) {
    if (error instanceof InexactNumberError) throw invalid(error.message, InexactNumberError.advice)
    // If there are no quotes at all, the user's Unix shell has probably removed them.
    const hasLostQuotes = /^\s*[[{]/.test(text) && !text.includes('"')
    const advice = `Put single quotes around the whole value, such as '{"a":1}'.`
    throw invalid(
      `the value is not JSON: ${(error as Error).message}`,
      hasLostQuotes ? advice : undefined,
    )
  }
}

/** Parses a word after --json. A word that does not look like JSON stays text. Pure. */
export function parseJsonWord(data: TextOrBytes): unknown {
  if (typeof data !== 'string') return data
  if (/^\s*[[{"]/.test(data)) return fromJson(data)
  try {
    return readJson(data)
  } catch (error) {
    if (error instanceof InexactNumberError) throw invalid(error.message, InexactNumberError.advice)
    return data
  }
}

function parseBase64(text: string): Buffer {
  // Ignore whitespace, because tools that write base64 break it into lines.
  const digits = text.replaceAll(/\s+/g, '')
  // A pattern that repeats a group would overflow the stack on a value of a few megabytes.
  if (digits.length % 4 === 0 && !/[^A-Za-z0-9+/]/.test(digits.replace(/==?$/, ''))) {
    return Buffer.from(digits, 'base64')
  }
  throw invalid(
    'the value is not base64: it needs groups of four characters A-Z a-z 0-9 + /, padded with =',
  )
}
