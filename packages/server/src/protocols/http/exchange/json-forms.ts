import {
  decodeValue,
  type EncodedValue,
  encodeValue,
  omittedIn,
  plainForm,
  plainNotation,
  readValueNotation,
  unpackForJson,
  ValueKind,
  valueNotation,
  writeJson,
} from '@cassiopeia/protocol'
import type { Parameter } from './parameters'

/** How values are represented as JSON, in answers and in bodies. Pure. */
export interface JsonForm {
  readonly isDefault: boolean
  /**
   * Converts a value that is the whole body of an answer.
   * @throws RangeError if the value is damaged.
   */
  ofBody(kind: ValueKind, bytes: Buffer): unknown
  /** Converts a value that is listed with others, which may be of different kinds. */
  ofField(kind: ValueKind, bytes: Buffer): unknown
  /** Converts what `decodeValue` or `decodeItems` has returned. */
  ofDecoded(value: unknown): unknown
  write(json: unknown): string
  /**
   * Converts JSON that `readJson` has parsed to the value to store.
   * @throws RangeError, TypeError
   */
  read(json: unknown): EncodedValue
}

export type JsonFormName = 'typed' | 'plain'

export const JSON_FORM = {
  type: 'choice',
  choices: ['typed', 'plain'] as readonly JsonFormName[],
  doc: 'typed (default): types that JSON lacks are written as in exports, such as {"$bigint": "9007199254740993"}. plain: integers have all their digits, bytes are Base64, and names that begin with $ have no special meaning.',
} as const satisfies Parameter

/**
 * The form 'typed', which loses no information.
 * @see docs/internals/formats/export.md
 */
const TYPED: JsonForm = {
  isDefault: true,
  ofBody: (kind, bytes) => {
    if (kind !== ValueKind.messagePack) return plainNotation(decodeValue(kind, bytes), 'known')
    const value = unpackForJson(bytes)
    return value === undefined ? valueNotation(kind, bytes) : plainNotation(value, 'known')
  },
  ofField: (kind, bytes) => {
    if (kind !== ValueKind.messagePack) return valueNotation(kind, bytes)
    try {
      return TYPED.ofBody(kind, bytes)
    } catch {
      // The value is damaged. The others in the list are still shown.
      return valueNotation(kind, bytes)
    }
  },
  ofDecoded: (value) => plainNotation(value, 'known'),
  write: (json) => JSON.stringify(json),
  read: readValueNotation,
}

const PLAIN: JsonForm = {
  isDefault: false,
  ofBody: (kind, bytes) => plainForm(decodeValue(kind, bytes)),
  ofField: (kind, bytes) => {
    try {
      return PLAIN.ofBody(kind, bytes)
    } catch {
      return valueNotation(kind, bytes)
    }
  },
  ofDecoded: plainForm,
  write: writeJson,
  read: encodeValue,
}

export function jsonForm(name: JsonFormName = 'typed'): JsonForm {
  return name === 'plain' ? PLAIN : TYPED
}

/** The schema of the field `collection`. */
export const COLLECTION = Object.freeze({
  type: 'object',
  description: 'In place of a value that is a collection above 4 MiB. /v1/items has its items.',
  required: ['type', 'count', 'bytes'],
  properties: {
    type: { enum: ['hash', 'list', 'set', 'sortedSet', 'stream'] },
    count: { type: 'integer' },
    bytes: { type: 'integer' },
  },
})

/** Returns `{ value }` for a listed key, or `{ collection }` for a collection too large to send. */
export function valueField(json: JsonForm, kind: ValueKind, bytes: Buffer): object {
  const collection = omittedIn(kind, bytes)
  return collection === undefined ? { value: json.ofField(kind, bytes) } : { collection }
}
