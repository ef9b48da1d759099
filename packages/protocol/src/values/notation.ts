import { isUtf8 } from 'node:buffer'
import { ValueKind } from '../cells/cell'
import { decodeValue, type EncodedValue, encodeValue } from './value'

/**
 * Converts values to JSON without losing anything, for exports and HTTP. The JSON form of a value
 * is called its notation. A value that JSON has no type for becomes an object with one field whose
 * name begins with $, as in `cassio --json`. Pure.
 * @see docs/internals/formats/export.md
 */

/** The $ names that have a meaning. An object with any other, such as `$ref`, is plain JSON. */
const NAMES: ReadonlySet<string | undefined> = new Set([
  ...['$bytes', '$untyped', '$bigint', '$number', '$date', '$map', '$set'],
  ...['$typed', '$undefined', '$object', '$raw'],
])

/** The constructors of typed arrays, ArrayBuffer and DataView, by name. */
const BINARY_TYPES = Object.freeze({
  ArrayBuffer,
  DataView,
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
})
type MemoryName = keyof typeof BINARY_TYPES

/**
 * @returns a value for `JSON.stringify`, from which `readValueNotation` restores the same bytes.
 */
export function valueNotation(kind: ValueKind, bytes: Buffer): unknown {
  if (kind === ValueKind.bytes) return { $bytes: base64(bytes) }
  if (kind === ValueKind.messagePack) return packedNotation(bytes)
  if (kind === ValueKind.dataType) return raw(kind, bytes)
  if (isUtf8(bytes)) {
    const text = bytes.toString('utf8')
    return kind === ValueKind.text ? text : { $untyped: text }
  }
  return kind === ValueKind.text ? raw(kind, bytes) : { $untyped: { $bytes: base64(bytes) } }
}

/**
 * @returns the value to store.
 * @throws RangeError when `notation` is invalid; TypeError when the value cannot be stored.
 */
export function readValueNotation(notation: unknown): EncodedValue {
  if (typeof notation === 'string') return encodeValue(wellFormed(notation))
  const [name, content] = soleField(notation)
  if (name === '$untyped') return parseUntyped(content)
  if (name === '$raw') return parseRaw(content)
  return encodeValue(parseValue(notation))
}

/**
 * Returns the readable notation if it restores exactly the same bytes, and otherwise `$raw`. Other
 * programs may pack values differently.
 */
function packedNotation(bytes: Buffer): unknown {
  try {
    const notation = plainNotation(decodeValue(ValueKind.messagePack, bytes))
    const again = readValueNotation(notation)
    if (again.kind === ValueKind.messagePack && again.bytes.equals(bytes)) return notation
  } catch {
    // The value is damaged or of an unknown type. Its bytes are exported unchanged.
  }
  return raw(ValueKind.messagePack, bytes)
}

function raw(kind: ValueKind, bytes: Buffer): unknown {
  const name = Object.keys(ValueKind).find((each) => ValueKind[each as KindName] === kind)
  return { $raw: [name, base64(bytes)] }
}

type KindName = keyof typeof ValueKind

/**
 * The notation of a JavaScript value, as it appears inside a stored value.
 * @param wrapped A user's object with a single $ field could be taken for notation, so it is
 * wrapped in `$object`. 'known' wraps it only if the field's name has a meaning. 'all' always wraps
 * it, for exports, because release 0.1 refuses unknown names that begin with $.
 * @throws RangeError for a value without a notation.
 */
export function plainNotation(value: unknown, wrapped: 'known' | 'all' = 'all'): unknown {
  if (typeof value === 'string' || typeof value === 'boolean' || value === null) return value
  if (typeof value === 'number') {
    if (Object.is(value, -0)) return { $number: '-0' }
    return Number.isFinite(value) ? value : { $number: String(value) }
  }
  if (typeof value === 'bigint') return { $bigint: String(value) }
  if (value === undefined) return { $undefined: true }
  if (typeof value !== 'object') throw new RangeError(`no notation for ${typeof value}`)
  if (Buffer.isBuffer(value)) return { $bytes: base64(value) }
  const inner = (part: unknown) => plainNotation(part, wrapped)
  if (Array.isArray(value)) return value.map(inner)
  // biome-ignore lint/style/noRestrictedGlobals: a value of a user
  if (value instanceof Date) return { $date: value.toISOString() }
  if (value instanceof Map) return { $map: [...value].map((pair) => pair.map(inner)) }
  if (value instanceof Set) return { $set: [...value].map(inner) }
  const memory = binaryTypeName(value)
  if (memory !== undefined) return { $typed: [memory, base64(bufferOf(value as ArrayBuffer))] }
  const fields = Object.entries(value).map(([name, each]) => [name, inner(each)] as const)
  const object = Object.fromEntries(fields)
  const [name] = soleField(object)
  const isPlain = name === undefined || (wrapped === 'known' && !NAMES.has(name))
  return isPlain ? object : { $object: object }
}

function parseValue(notation: unknown): unknown {
  if (typeof notation === 'string') return wellFormed(notation)
  if (typeof notation !== 'object' || notation === null) return notation
  if (Array.isArray(notation)) return notation.map(parseValue)
  const [name, content] = soleField(notation)
  return NAMES.has(name) ? parseSpecial(name!, content) : parseFields(notation)
}

function parseSpecial(name: string, content: unknown): unknown {
  switch (name) {
    case '$bytes':
      return readBase64(content)
    case '$number':
      if (!['NaN', 'Infinity', '-Infinity', '-0'].includes(String(content))) break
      return Number(content)
    case '$bigint':
      if (!/^-?\d+$/.test(textOf(content))) break
      return BigInt(textOf(content))
    case '$undefined':
      return undefined
    case '$date': {
      // biome-ignore lint/style/noRestrictedGlobals: a value of a user
      const date = new Date(textOf(content))
      if (Number.isNaN(date.getTime())) break
      return date
    }
    case '$map':
      return new Map(listOf(content).map((pair) => parsePair(pair)))
    case '$set':
      return new Set(listOf(content).map(parseValue))
    case '$typed':
      return parseBinary(listOf(content))
    case '$object':
      return parseFields(content as object)
  }
  throw new RangeError(`${abbreviate({ [name]: content })} is not a valid notation for a value`)
}

function parseFields(object: object): unknown {
  return Object.fromEntries(Object.entries(object).map(([name, each]) => [name, parseValue(each)]))
}

function parsePair(pair: unknown): [unknown, unknown] {
  const [key, value, ...more] = listOf(pair)
  if (more.length > 0) throw new RangeError('a map must consist of pairs of key and value')
  return [parseValue(key), parseValue(value)]
}

function parseUntyped(content: unknown): EncodedValue {
  const isBytes = soleField(content)[0] === '$bytes'
  const value = isBytes ? parseValue(content) : wellFormed(textOf(content))
  return { kind: ValueKind.untyped, bytes: Buffer.from(value as string) }
}

function parseRaw(content: unknown): EncodedValue {
  const [kind, bytes] = listOf(content)
  if (Object.hasOwn(ValueKind, String(kind))) {
    return { kind: ValueKind[kind as KindName], bytes: readBase64(bytes) }
  }
  throw new RangeError(`kind must be one of ${Object.keys(ValueKind).join(', ')}`)
}

function parseBinary([name, content]: readonly unknown[]): unknown {
  if (!Object.hasOwn(BINARY_TYPES, String(name)))
    throw new RangeError(`${abbreviate(name)} is not a type of array`)
  const bytes = readBase64(content)
  const memory = bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.length)
  return name === 'ArrayBuffer'
    ? memory
    : new BINARY_TYPES[name as 'Uint8Array'](memory as ArrayBuffer)
}

function binaryTypeName(value: object): MemoryName | undefined {
  const isMemory = value instanceof ArrayBuffer || ArrayBuffer.isView(value)
  return isMemory ? (value.constructor.name as MemoryName) : undefined
}

function bufferOf(memory: ArrayBuffer | ArrayBufferView): Buffer {
  if (!ArrayBuffer.isView(memory)) return Buffer.from(memory)
  return Buffer.from(memory.buffer, memory.byteOffset, memory.byteLength)
}

/** The name and content of an object's only field, if its name begins with $. */
function soleField(value: unknown): [name: string | undefined, content: unknown] {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return NO_FIELD
  const names = Object.keys(value)
  if (names.length !== 1 || !names[0]!.startsWith('$')) return NO_FIELD
  return [names[0], (value as Readonly<Record<string, unknown>>)[names[0]!]]
}

const NO_FIELD: [undefined, undefined] = [undefined, undefined]

export function base64(bytes: Buffer): string {
  return bytes.toString('base64')
}

/** @throws RangeError when the text is not Base64. Node.js itself would skip invalid characters. */
export function readBase64(content: unknown): Buffer {
  const text = textOf(content)
  const bytes = Buffer.from(text, 'base64')
  if (bytes.toString('base64') === text) return bytes
  throw new RangeError(`${abbreviate(text)} is not base64`)
}

function textOf(content: unknown): string {
  if (typeof content === 'string') return content
  throw new RangeError(`expected text, not ${abbreviate(content)}`)
}

function listOf(content: unknown): readonly unknown[] {
  if (Array.isArray(content)) return content
  throw new RangeError(`expected a list, not ${abbreviate(content)}`)
}

function wellFormed(text: string): string {
  if (text.isWellFormed()) return text
  throw new RangeError('a text has a lone surrogate, which UTF-8 cannot carry')
}

/** The value as text for an error message, cut off at 60 characters. */
export function abbreviate(value: unknown): string {
  const text = JSON.stringify(value) ?? String(value)
  return text.length > 60 ? `${text.slice(0, 57)}...` : text
}

export function keyNotation(key: Buffer): unknown {
  return isUtf8(key) ? key.toString('utf8') : { $bytes: base64(key) }
}

/** @throws RangeError when `notation` is not a key. */
export function readKeyNotation(notation: unknown): string | Buffer {
  if (typeof notation === 'string') return notation
  const { $bytes } = (notation ?? {}) as { $bytes?: unknown }
  if ($bytes === undefined) throw new RangeError(`${abbreviate(notation)} is not a key`)
  return readBase64($bytes)
}
