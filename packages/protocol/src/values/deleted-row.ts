import { ValueKind } from '../cells/cell'
import { withoutKeyspace } from '../cells/keyspace-keys'
import type { StoredValue } from './value'

const SQL_PREFIX = Buffer.from('sql/')
/** MessagePack: a map whose only field has no name, and is a list of 3 that begins with 8 bytes. */
const MARK_ONLY = Buffer.of(0x81, 0xa0, 0x93, 0xc4, 0x08)

/**
 * Whether a value is the mark that an SQL write of several keys leaves in place of a deleted row
 * (docs/internals/formats/sql.md). Outside SQL's keys the same bytes are a value like any other.
 */
export function isDeletedRow(key: Buffer, { kind, bytes, expiryMs }: StoredValue): boolean {
  if (kind !== ValueKind.messagePack || expiryMs === 0) return false
  return beginsWith(bytes, MARK_ONLY) && beginsWith(withoutKeyspace(key), SQL_PREFIX)
}

function beginsWith(bytes: Buffer, prefix: Buffer): boolean {
  return prefix.equals(bytes.subarray(0, prefix.length))
}
