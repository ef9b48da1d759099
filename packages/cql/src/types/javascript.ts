/**
 * Converts between values and JavaScript's own, for system tables, clients and tests.
 *
 * | type | in JavaScript |
 * | --- | --- |
 * | tinyint, smallint, int, float, double; timestamp (in ms) | number |
 * | bigint, counter, varint; a timestamp beyond 2^53 | bigint |
 * | boolean | boolean |
 * | blob; the empty value of any type but text and ascii | Buffer |
 * | list, set, tuple, vector | array |
 * | map; user type (by the fields' names) | Map |
 * | all others | string, as in a literal |
 */
import type { Work } from '../common/work'
import { checkValue, collectionValue } from './check'
import { joinParts, splitCollection, splitParts } from './composites'
import { parseCounted } from './json'
import { readFloating, readVarint } from './numbers'
import { typeText } from './resolve'
import { excerpt, nativeText, parseNative } from './text'
import { type CqlType, isStringOrBlob, itemType, type UserType, type Value } from './type'
import { joinVector, splitVector } from './vectors'

/**
 * Also accepts a Buffer that is serialized already, any number or its text for a numeric type, any
 * iterable for an array, an object for a Map, an array for a user type, and a Date for a timestamp
 * or for its day in UTC.
 * @param work Given for a user's value. Its Buffers may then only stand for blobs and texts, or be
 * empty. Its empty text is only a text, since a program that passes a blank field means no value.
 * @throws TypeError or CqlError if the value does not fit the type.
 */
export function serialize(type: CqlType, value: unknown, work?: Work): Value {
  work?.countElements(1)
  if (value === null || value === undefined) return null
  if (Buffer.isBuffer(value)) {
    if (work && value.length > 0 && !isStringOrBlob(type)) throw mismatch(type, 'a Buffer')
    return checkValue(type, value)
  }
  switch (type.kind) {
    case 'list':
    case 'set':
    case 'map': {
      const given = type.kind === 'map' ? entriesOf(type, value).flat() : itemsOf(type, value)
      const items = given.map((item, i) => serialize(itemType(type, i), item, work))
      if (items.includes(null)) throw new TypeError(`A ${type.kind} cannot hold null`)
      return collectionValue(type, items as Buffer[], work)
    }
    case 'tuple':
    case 'user': {
      const hasNames = type.kind === 'user' && !Array.isArray(value)
      const parts = hasNames ? fieldsOf(type, value) : itemsOf(type, value)
      if (parts.length > type.parts.length) throw mismatch(type, `${parts.length} parts`)
      return joinParts(type.parts.map((part, i) => serialize(part, parts[i], work)))
    }
    case 'vector': {
      const elements = itemsOf(type, value).map((each) => serialize(type.element, each, work))
      return joinVector(type, elements)
    }
    default: {
      if (type.kind === 'blob' && hasClass(value, 'Uint8Array'))
        return Buffer.from(value as Uint8Array)
      const text = textOf(type, value)
      if (work && text === '' && !isStringOrBlob(type)) throw mismatch(type, 'an empty text')
      return work === undefined ? parseNative(type, text) : parseCounted(type, text, work)
    }
  }
}

function textOf(type: CqlType, value: unknown): string {
  const { kind } = type
  if (isDate(value) && kind === 'timestamp') return String(value.getTime())
  if (isDate(value) && kind === 'date') return String(value.toJSON()).replace(/T.*/, '')
  if (typeof value === 'object') throw mismatch(type, 'an object')
  const isInteger = kind === 'bigint' || kind === 'counter' || kind === 'varint'
  if (isInteger && typeof value === 'number' && Math.abs(value) > Number.MAX_SAFE_INTEGER) {
    throw mismatch(type, 'a number beyond 2^53, which may have lost digits. Use a BigInt')
  }
  return Object.is(value, -0) ? '-0' : String(value)
}

function itemsOf(type: CqlType, value: NonNullable<unknown>): unknown[] {
  if (typeof value === 'object' && Symbol.iterator in value) return [...(value as unknown[])]
  throw mismatch(type, 'a value that is not an array')
}

function entriesOf(type: CqlType, value: NonNullable<unknown>): [unknown, unknown][] {
  if (typeof value === 'object' && !isDate(value)) {
    const entries = Symbol.iterator in value ? itemsOf(type, value) : Object.entries(value)
    const arePairs = entries.every((entry) => Array.isArray(entry) && entry.length === 2)
    if (arePairs) return entries as [unknown, unknown][]
  }
  throw mismatch(type, 'a value that is neither a Map nor an object')
}

function fieldsOf(type: UserType, value: NonNullable<unknown>): unknown[] {
  const fields = new Map(entriesOf(type, value))
  const parts = type.fieldNames.map((name) => fields.get(name))
  for (const name of type.fieldNames) fields.delete(name)
  if (fields.size === 0) return parts
  throw mismatch(type, `the unknown field ${excerpt(String(fields.keys().next().value))}`)
}

/** Unlike `instanceof`, this also works for the objects of another realm. */
function hasClass(value: unknown, name: string): boolean {
  return typeof value === 'object' && Object.prototype.toString.call(value) === `[object ${name}]`
}

function isDate(value: unknown): value is { getTime(): number; toJSON(): string | null } {
  return hasClass(value, 'Date')
}

function mismatch(type: CqlType, what: string): TypeError {
  return new TypeError(`Unable to make ${typeText(type)} from ${what}`)
}

/** The reverse of `serialize`, except that a Map turns the key -0 into 0. */
export function deserialize(type: CqlType, value: Value): unknown {
  if (value === null || type.kind === 'blob') return value
  if (value.length === 0) return type.kind === 'text' || type.kind === 'ascii' ? '' : value
  switch (type.kind) {
    case 'boolean':
      return value[0] !== 0
    case 'tinyint':
    case 'smallint':
    case 'int':
      return Number(readVarint(value))
    case 'timestamp': {
      const ms = readVarint(value)
      return Number.isSafeInteger(Number(ms)) ? Number(ms) : ms
    }
    case 'bigint':
    case 'counter':
    case 'varint':
      return readVarint(value)
    case 'float':
    case 'double':
      return readFloating(value)
    case 'list':
    case 'set':
    case 'map': {
      const items = splitCollection(type, value).map((item, i) =>
        deserialize(itemType(type, i), item),
      )
      if (type.kind !== 'map') return items
      const map = new Map<unknown, unknown>()
      for (let i = 0; i < items.length; i += 2) map.set(items[i], items[i + 1])
      return map
    }
    case 'tuple':
    case 'user': {
      const given = splitParts(value)
      const parts = type.parts.map((part, i) => deserialize(part, given[i] ?? null))
      if (type.kind === 'tuple') return parts
      return new Map(type.fieldNames.map((name, i) => [name, parts[i]]))
    }
    case 'vector':
      return splitVector(type, value).map((element) => deserialize(type.element, element))
    case 'duration':
      // The text of zero is empty in Cassandra, and `serialize` takes no empty text from a user.
      return nativeText(type, value) || '0s'
    default:
      return nativeText(type, value)
  }
}
