import { ValueKind } from '../cells/cell'
import { SQL_KEY_PREFIX } from '../cells/kind-of-key'
import { beginsWith } from '../common/bytes'
import type { StoredValue } from './value'

/** How a deleted row's mark begins in MessagePack: `{ '': [8 bytes, …, …] }`. */
const MARK_ONLY = Buffer.of(0x81, 0xa0, 0x93, 0xc4, 0x08)

/**
 * Whether a value is the mark that an SQL write of several keys leaves in place of a deleted row
 * (docs/internals/formats/sql.md). Outside SQL's keys the same bytes are a value like any other.
 */
export function isDeletedRow(key: Buffer, { kind, bytes, expiryMs }: StoredValue): boolean {
  if (kind !== ValueKind.messagePack || expiryMs === 0) return false
  return (
    beginsWith(bytes, 0, bytes.length, MARK_ONLY) && beginsWith(key, 0, key.length, SQL_KEY_PREFIX)
  )
}
