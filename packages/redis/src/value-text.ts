import { wrongType } from '@cassiopeia/collections'
import { CassioError, decodeValue, HEADER_KIND, ValueKind } from '@cassiopeia/protocol'

/**
 * Converts a stored value to what Redis clients see. Text and bytes stay as they are, anything else
 * becomes JSON. Types that JSON lacks are shown as in JavaScript: a BigInt as digits, a Map as an
 * object, bytes as base64, a Date as ISO 8601.
 *
 * @param bytes May be returned without being copied.
 * @throws ReplyError WRONGTYPE for a hash, list, set or another data type.
 * @throws CassioError CASSIO_INVALID for MessagePack that is malformed or has no form in JSON.
 */
export function valueText(kind: ValueKind, bytes: Buffer): Buffer {
  if (kind === ValueKind.dataType || kind === HEADER_KIND) throw wrongType()
  if (kind !== ValueKind.messagePack) return bytes
  try {
    return Buffer.from(JSON.stringify(jsonFormOf(decodeValue(kind, bytes))) ?? 'null')
  } catch (error) {
    throw new CassioError('CASSIO_INVALID', (error as Error).message)
  }
}

function jsonFormOf(value: unknown): unknown {
  if (typeof value === 'bigint') return value.toString()
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64')
  if (Array.isArray(value) || value instanceof Set) return [...value].map(jsonFormOf)
  const entries = value instanceof Map ? [...value] : undefined
  if (entries === undefined && (typeof value !== 'object' || value === null)) return value
  // Dates have a `toJSON` of their own. In a user's object that field is data.
  if (typeof (value as { toJSON?: unknown }).toJSON === 'function') return value
  return Object.fromEntries(
    (entries ?? Object.entries(value as object)).map(([key, each]) => [
      String(key),
      jsonFormOf(each),
    ]),
  )
}
