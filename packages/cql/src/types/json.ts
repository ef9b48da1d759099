/** Converts between values and JSON, for `SELECT JSON`, `INSERT JSON` and their functions. */
import { invalid } from '../common/errors'
import { Work } from '../common/work'
import { quoteName } from '../syntax'
import { collectionValue } from './check'
import { joinParts, splitCollection, splitParts } from './composites'
import { digitsCost, parsingCost, printingCost } from './costs'
import { type Json, parseJson } from './json-parser'
import { readFloating, readVarint } from './numbers'
import { typeText } from './resolve'
import { excerpt, nativeText, parseNative } from './text'
import { timestampText } from './times'
import { type CqlType, isStringOrBlob, itemType, type NativeType, type Value } from './type'
import { joinVector, splitVector } from './vectors'

/** The types whose values are numbers in JSON. */
export const NUMBER_KINDS: ReadonlySet<string> = new Set(
  'tinyint smallint int bigint counter varint float double decimal'.split(' '),
)

/** No result can be larger. Four bytes of a user type can stand for the names of all its fields. */
const JSON_LENGTH_MAX = 64 * 1024 * 1024

/** Quotes a text as Cassandra does, which writes the escapes of control characters in capitals. */
export function jsonString(text: string): string {
  const json = JSON.stringify(text)
  // A search of `json` for escapes would be twenty times slower if it is full of backslashes.
  if (!/[^\b\t\n\f\r -\uffff]/.test(text) && text.isWellFormed()) return json
  return json.replace(/\\(?:u(.{4})|.)/g, (all, hex?: string) =>
    hex === undefined ? all : `\\u${hex.toUpperCase()}`,
  )
}

/** Joins the members of an array or object, and stops as soon as they are too long. */
export function joinJson<Item>(
  items: readonly Item[],
  jsonOf: (item: Item, index: number) => string,
): string {
  let length = 0
  const members = items.map((item, index) => {
    const json = jsonOf(item, index)
    length += json.length
    if (length <= JSON_LENGTH_MAX) return json
    throw invalid(`The JSON would be larger than ${JSON_LENGTH_MAX / 2 ** 20} MiB`)
  })
  return members.join(', ')
}

export function toJson(type: CqlType, value: Value, work?: Work): string {
  if (value === null) return 'null'
  switch (type.kind) {
    case 'list':
    case 'set':
      return arrayOf(type.element, splitCollection(type, value), work)
    case 'map': {
      work?.countCost(1)
      const items = splitCollection(type, value)
      const keys = items.filter((_, i) => i % 2 === 0)
      const memberOf = (key: Buffer, i: number): string => {
        const json = toJson(type.key, key, work)
        const name = json.startsWith('"') ? json : jsonString(json)
        return `${name}: ${toJson(type.value, items[2 * i + 1]!, work)}`
      }
      return `{${joinJson(keys, memberOf)}}`
    }
    case 'tuple':
    case 'user': {
      work?.countCost(type.parts.length)
      const given = splitParts(value)
      const partOf = (i: number): string => toJson(type.parts[i]!, given[i] ?? null, work)
      if (type.kind === 'tuple') return `[${joinJson(type.parts, (_, i) => partOf(i))}]`
      const memberOf = (name: string, i: number) => `${jsonString(jsonName(name))}: ${partOf(i)}`
      return `{${joinJson(type.fieldNames, memberOf)}}`
    }
    case 'vector':
      return arrayOf(type.element, splitVector(type, value), work)
  }
  work?.countCost(printingCost(type, value))
  if (value.length === 0 && !isStringOrBlob(type)) return '""'
  if (type.kind === 'timestamp') return `"${timestampText(readVarint(value), ' ')}"`
  if (type.kind === 'float' || type.kind === 'double') {
    if (!Number.isFinite(readFloating(value))) return 'null'
  }
  const text = nativeText(type, value)
  return type.kind === 'boolean' || NUMBER_KINDS.has(type.kind) ? text : jsonString(text)
}

function arrayOf(type: CqlType, items: readonly Buffer[], work: Work | undefined): string {
  work?.countCost(1)
  return `[${joinJson(items, (item) => toJson(type, item, work))}]`
}

/** A name with capitals has double quotes inside the JSON string. */
function jsonName(name: string): string {
  return name === name.toLowerCase() ? name : `"${name}"`
}

/** Returns the column or field that a member of a JSON object names. */
export function nameOfJsonMember(name: string): string {
  const isQuoted = name.length > 1 && name.startsWith('"') && name.endsWith('"')
  return isQuoted ? name.slice(1, -1) : name.toLowerCase()
}

/** Returns the checked value that a JSON text stands for. */
export function fromJson(type: CqlType, text: string, work: Work = new Work()): Value {
  return convert(type, parseJson(text, work), work)
}

/** Like `fromJson`, for JSON that is parsed already. */
export function fromParsedJson(type: CqlType, json: Json, work: Work): Value {
  return convert(type, json, work)
}

/** The members of `INSERT … JSON`. `read` converts a member; `name` is still as in the JSON. */
export function parseJsonRow(
  text: string,
  work: Work = new Work(),
): readonly { readonly name: string; read(type: CqlType): Value }[] {
  const row = parseJson(text, work)
  if (row === null) throw invalid('Got null for INSERT JSON values')
  if (!(row instanceof Map)) throw invalid('Could not decode JSON string as a map')
  return Array.from(row, ([name, json]) => ({ name, read: (type) => convert(type, json, work) }))
}

function mismatch(type: CqlType, expected: string): Error {
  return invalid(`Expected ${expected} in the JSON for a value of type ${typeText(type)}`)
}

function convert(type: CqlType, given: Json, work: Work): Value {
  if (given === null) return null
  // The keys of an object are strings, so any value may be given as a string with its JSON.
  const isComposite = 'isFrozen' in type || type.kind === 'tuple' || type.kind === 'vector'
  const json = isComposite && typeof given === 'string' ? parseJson(given, work) : given
  switch (type.kind) {
    case 'list':
    case 'set':
    case 'map': {
      const isMap = type.kind === 'map'
      const members = isMap ? json instanceof Map && [...json].flat() : json
      if (!Array.isArray(members)) throw mismatch(type, isMap ? 'a map' : 'a list')
      if (members.includes(null)) throw invalid(`Invalid null element in ${type.kind}`)
      const items = members.map((item, i) => convert(itemType(type, i), item, work) as Buffer)
      return collectionValue(type, items, work)
    }
    case 'vector': {
      if (!Array.isArray(json)) throw mismatch(type, 'a list')
      const elements = json.map((element) => convert(type.element, element, work))
      return joinVector(type, elements)
    }
    case 'tuple':
      if (!Array.isArray(json) || json.length !== type.parts.length) {
        throw mismatch(type, `a list of ${type.parts.length} items`)
      }
      return joinParts(type.parts.map((part, i) => convert(part, json[i] ?? null, work)))
    case 'user': {
      if (!(json instanceof Map)) throw mismatch(type, 'a map')
      // The value also gets the fields that the JSON leaves out.
      work.countElements(Math.max(0, type.parts.length - json.size))
      const fields = new Map(Array.from(json, ([name, field]) => [nameOfJsonMember(name), field]))
      const parts = type.fieldNames.map((name, i) => {
        const field = fields.get(name) ?? null
        fields.delete(name)
        return convert(type.parts[i] as CqlType, field, work)
      })
      const [unknown] = fields.keys()
      if (unknown === undefined) return joinParts(parts)
      throw invalid(
        `Unknown field '${excerpt(unknown)}' in value of user defined type ${quoteName(type.name)}`,
      )
    }
  }
  if (json === '' && type.kind === 'boolean') return Buffer.of(0)
  if (typeof json === 'string') return parseCounted(type, json, work)
  if (type.kind === 'boolean') {
    if (typeof json !== 'boolean') throw mismatch(type, 'a boolean')
    return Buffer.of(Number(json))
  }
  if (!NUMBER_KINDS.has(type.kind) && type.kind !== 'timestamp') throw mismatch(type, 'a string')
  if (typeof json !== 'object' || json === null || !('digits' in json)) {
    throw mismatch(type, 'a number')
  }
  return parseCounted(type, json.digits, work)
}

export function parseCounted(type: NativeType, text: string, work: Work): Buffer {
  work.countCost(NUMBER_KINDS.has(type.kind) ? digitsCost(text.length) : parsingCost(type, text))
  return parseNative(type, text)
}
