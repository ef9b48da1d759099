import type { SqlValue } from '@cassiopeia/protocol'
import type { Affinity, Collation } from './schema/schema'

/**
 * Encodes an SQL value as a part of a key. Two values get the same part exactly if SQLite finds
 * them equal: 1 equals 1.0 but not '1', and 'a' equals 'A' under NOCASE.
 *
 * A value is a number, a text or a BLOB, whose tags are `n:`, `t:` and `x:`. A part begins with the
 * tag, unless the value is of the usual kind for the column's affinity. An untagged part cannot
 * look tagged, because a colon in a text is escaped.
 */

type Tag = 'n' | 't' | 'x'

const USUAL: Readonly<Record<Affinity, Tag>> = {
  INTEGER: 'n',
  REAL: 'n',
  NUMERIC: 'n',
  TEXT: 't',
  BLOB: 'x',
}
const INTEGER_LIMIT = 2 ** 63
/** The texts that a numeric affinity turns into numbers. */
const NUMERIC_TEXT = /^[ \t-\r]*[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?[ \t-\r]*(\0|$)/i

/**
 * @param value Not NULL, and already converted by the column's affinity.
 * @returns ASCII without a slash.
 */
export function keyPart(value: SqlValue, affinity: Affinity, collation: Collation): string {
  const tag = typeof value === 'string' ? 't' : value instanceof Uint8Array ? 'x' : 'n'
  const part =
    typeof value === 'string'
      ? encodeURIComponent(folded(value, collation))
      : value instanceof Uint8Array
        ? Buffer.from(value).toString('hex')
        : decimalOf(value)
  return tag === USUAL[affinity] ? part : `${tag}:${part}`
}

/** Inverts `keyPart`. For a part that `keyPart` never yields, returns some value or throws. */
export function parseKeyPart(part: string, affinity: Affinity): SqlValue {
  const [tag, text] = part[1] === ':' ? [part[0], part.slice(2)] : [USUAL[affinity], part]
  if (tag === 't') return decodeURIComponent(text)
  if (tag === 'x') return Buffer.from(text, 'hex')
  const number = Number(text)
  if (Number.isNaN(number)) throw new RangeError('not a number')
  if (Number.isSafeInteger(number) || !/^-?\d+$/.test(text)) return number
  const integer = BigInt(text)
  return BigInt.asIntN(64, integer) === integer ? integer : number
}

/** Whether a column with this affinity would convert the value to an unequal value. */
export function isConverted(value: SqlValue, affinity: Affinity): boolean {
  if (value === null || value instanceof Uint8Array || affinity === 'BLOB') return false
  if (typeof value === 'string') return affinity !== 'TEXT' && NUMERIC_TEXT.test(value)
  if (affinity === 'REAL') return typeof value === 'bigint' && BigInt(Number(value)) !== value
  return affinity === 'TEXT'
}

function decimalOf(value: number | bigint | null): string {
  if (typeof value !== 'number' || Number.isSafeInteger(value)) return String(value)
  // A large REAL must get the same digits as an equal INTEGER, but `String` would round them.
  const isInteger = Number.isInteger(value) && value >= -INTEGER_LIMIT && value < INTEGER_LIMIT
  return String(isInteger ? BigInt(value) : value)
}

/** Returns the same text for all texts that the collation finds equal. */
function folded(text: string, collation: Collation): string {
  if (collation === 'BINARY') return text
  if (collation === 'RTRIM') {
    let end = text.length
    while (text[end - 1] === ' ') end -= 1
    return text.slice(0, end)
  }
  // After a zero byte, NOCASE compares only the lengths.
  const head = text.split('\0', 1)[0]!
  const rest = '\0'.repeat(Buffer.byteLength(text.slice(head.length)))
  return head.replace(/[A-Z]+/g, (letters) => letters.toLowerCase()) + rest
}
