import { isAscii, isUtf8 } from 'node:buffer'
import {
  CassioError,
  decodeValue,
  type EncodedValue,
  encodeValue,
  messagePackFault,
  pack,
  readJson,
  ValueKind,
} from '@cassiopeia/protocol'
import type { ValueForm } from './conditions'
import { bodyText } from './json-body'
import type { JsonForm } from './json-forms'
import { HttpProblem } from './problem'

/** Converts between stored values and HTTP bodies with their media types. Pure. */

const BYTES = 'application/octet-stream'
const TEXT = 'text/plain; charset=utf-8'
const JSON_TYPE = 'application/json'
const PACKED = 'application/vnd.msgpack'
/** The media types of HTML forms, and of clients that do not set one. */
const UNTYPED_MEDIA: readonly string[] = ['', 'application/x-www-form-urlencoded']
/** Charsets that extend ASCII. Many Java clients name ISO-8859-1 by default. */
const ASCII_SUPERSETS = /^(ascii|iso-8859-\d+|latin-?\d|windows-125\d)$/

export const VALUE_CONTENT = Object.freeze({
  [BYTES]: { type: 'string', format: 'binary' },
  'text/plain': { type: 'string' },
  [JSON_TYPE]: {},
  [PACKED]: { type: 'string', format: 'binary' },
})

export interface Body {
  readonly type: string
  readonly bytes: Buffer
  readonly form: ValueForm
}

/**
 * Converts a stored value to the body of an answer. Texts and bytes stay as they are, anything else
 * becomes JSON.
 *
 * @param accept The client's Accept header. MessagePack is sent only if the header names it. If the
 * header allows only JSON, or only MessagePack, texts and bytes are converted to that format too.
 */
export function bodyOf(kind: ValueKind, bytes: Buffer, accept: string, json: JsonForm): Body {
  const takesPacked = accept.includes('msgpack')
  const isPacked = kind === ValueKind.messagePack
  const isStructured = isPacked || kind === ValueKind.dataType
  const takesAny = !/json|msgpack/i.test(accept) || /\/\*|text\/|octet/i.test(accept)
  if (!isStructured && takesAny) {
    const isText = kind === ValueKind.text || (kind === ValueKind.untyped && isUtf8(bytes))
    return { type: isText ? TEXT : BYTES, bytes, form: 'own' }
  }
  if (isPacked && takesPacked) return { type: PACKED, bytes, form: 'packed' }
  if (!isStructured && !/json/i.test(accept)) {
    return { type: PACKED, bytes: pack(decoded(kind, bytes)), form: 'packed' }
  }
  const text = json.write(orInvalid(() => json.ofBody(kind, bytes)))
  const form = isStructured && json.isDefault ? 'own' : 'json'
  return { type: JSON_TYPE, bytes: Buffer.from(`${text}\n`), form }
}

/**
 * Converts the body of a request to the value to store.
 * @param type The media type; undefined: untyped.
 * @throws HttpProblem 400, 415; CassioError.
 */
export function valueIn(type: string | undefined, bytes: Buffer, json: JsonForm): EncodedValue {
  const [name = '', ...rest] = (type ?? '').toLowerCase().split(';')
  const media = name.trim()
  if (UNTYPED_MEDIA.includes(media)) return { kind: ValueKind.untyped, bytes }
  if (media === JSON_TYPE || media.endsWith('+json')) return parseBody(bytes, json)
  if (media === PACKED || media === 'application/msgpack' || media === 'application/x-msgpack') {
    return parsePacked(bytes)
  }
  if (!media.startsWith('text/')) return { kind: ValueKind.bytes, bytes }
  const charset = /charset="?([\w-]+)/.exec(rest.join(';'))?.[1] ?? 'utf-8'
  const isSameInUtf8 = ASCII_SUPERSETS.test(charset) && isAscii(bytes)
  if (charset !== 'utf-8' && charset !== 'utf8' && charset !== 'us-ascii' && !isSameInUtf8) {
    throw new HttpProblem(415, `text must be in UTF-8, not in ${charset}`)
  }
  if (isUtf8(bytes)) return { kind: ValueKind.text, bytes }
  throw new CassioError(
    'CASSIO_INVALID',
    'the body is not UTF-8 text, although its media type says so',
  )
}

function parseBody(bytes: Buffer, json: JsonForm): EncodedValue {
  const text = bodyText(bytes)
  try {
    return json.read(readJson(text))
  } catch (error) {
    const message = `the JSON cannot be read: ${(error as Error).message}`
    const advice = { advice: 'With ?json=plain, names that begin with $ have no meaning.' }
    throw new CassioError('CASSIO_INVALID', message, isNotation(text, error) ? advice : {})
  }
}

/** Whether the error may come from a name such as `$bigint`, which is special in typed JSON. */
function isNotation(text: string, error: unknown): boolean {
  return error instanceof RangeError && /"\$[a-z]+"\s*:/.test(text)
}

/**
 * Converts a MessagePack body to the value to store. The body is stored unchanged, because other
 * languages have types of numbers and keys that JavaScript would change. But a body that is just a
 * text or bytes is unpacked, so that all other clients see it correctly.
 */
function parsePacked(bytes: Buffer): EncodedValue {
  const value = unpacked(bytes)
  if (typeof value === 'string' || value === undefined || Buffer.isBuffer(value)) {
    return orInvalid(() => encodeValue(value))
  }
  return { kind: ValueKind.messagePack, bytes }
}

/** Decodes MessagePack. Refuses values that would break scans and other clients' reads. */
function unpacked(bytes: Buffer): unknown {
  const fault = messagePackFault(bytes)
  if (fault !== undefined) {
    throw new CassioError('CASSIO_INVALID', `the MessagePack cannot be read: ${fault}`)
  }
  try {
    return decodeValue(ValueKind.messagePack, bytes)
  } catch {
    const message = 'the keys of a map in MessagePack must be texts or numbers'
    throw new CassioError('CASSIO_INVALID', message)
  }
}

function decoded(kind: ValueKind, bytes: Buffer): unknown {
  return orInvalid(() => decodeValue(kind, bytes))
}

/** Turns errors of `read` into a CassioError CASSIO_INVALID. */
function orInvalid<Result>(read: () => Result): Result {
  try {
    return read()
  } catch (error) {
    throw new CassioError('CASSIO_INVALID', `the value cannot be read: ${(error as Error).message}`)
  }
}
