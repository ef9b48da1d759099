import { isDeepStrictEqual } from 'node:util'
import { type StoredKind, StoredValue } from '@cassiopeia/client'
import {
  decodeValue,
  type EncodedValue,
  encodeValue,
  readValueNotation,
  ValueKind,
  valueNotation,
} from '@cassiopeia/protocol'

/**
 * Converts between stored values and their *notation*, their JSON form in exports. Pure.
 * @see docs/internals/formats/export.md
 */

/** Returns a JSON value from which `readNotation` restores the same bytes. */
export function toNotation({ kind, bytes }: StoredValue): unknown {
  return valueNotation(ValueKind[kind], bytes)
}

/**
 * Parses a value's notation. @returns a string for text, and a StoredValue for anything else.
 * @throws RangeError if the notation is invalid. The message says why.
 */
export function readNotation(notation: unknown): string | StoredValue {
  const encoded = readValueNotation(notation)
  return typeof notation === 'string' ? notation : storedValue(encoded)
}

/** Like `readNotation`, for JSON from other programs: invalid notation is kept as plain data. */
export function notationOrPlain(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  try {
    return readNotation(value)
  } catch (error) {
    if (error instanceof RangeError) return value
    throw error
  }
}

/** The value as the SDK would store it. @throws TypeError for a value that cannot be stored. */
export function stored(value: unknown): StoredValue {
  return value instanceof StoredValue ? value : storedValue(encodeValue(value))
}

export function isSameStored(a: StoredValue, b: StoredValue): boolean {
  return a.kind === b.kind && a.bytes.equals(b.bytes)
}

/** Whether both values mean the same. The order of an object's fields does not matter. */
export function isSameValue(a: StoredValue, b: StoredValue): boolean {
  if (isSameStored(a, b)) return true
  if (a.kind !== 'messagePack' || b.kind !== 'messagePack') return false
  const decode = ({ bytes }: StoredValue) => decodeValue(ValueKind.messagePack, bytes)
  try {
    return isDeepStrictEqual(decode(a), decode(b))
  } catch {
    // Damaged bytes cannot be decoded.
    return false
  }
}

function storedValue({ kind, bytes }: EncodedValue): StoredValue {
  return new StoredValue(KIND_NAMES[kind]!, bytes)
}

const KIND_NAMES = Object.fromEntries(
  Object.entries(ValueKind).map(([name, code]) => [code, name]),
) as Readonly<Record<number, StoredKind>>
