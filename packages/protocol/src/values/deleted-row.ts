import { ValueKind } from '../cells/cell'
import { SQL_KEY_PREFIX } from '../cells/kind-of-key'
import { beginsWith } from '../common/bytes'
import type { StoredValue } from './value'

/** The first bytes of the MessagePack value that marks a deleted row: `{ '': [8 bytes, …, …] }`. */
const MARK_ONLY = Buffer.of(0x81, 0xa0, 0x93, 0xc4, 0x08)

/**
 * Whether a value is the mark of a deleted row. An SQL write of several keys leaves such marks
 * (docs/internals/formats/sql.md). Under a key outside SQL, the same bytes are an ordinary value.
 */
export function isDeletedRow(key: Buffer, { kind, bytes, expiryMs }: StoredValue): boolean {
  if (kind !== ValueKind.messagePack || expiryMs === 0) return false
  return (
    beginsWith(bytes, 0, bytes.length, MARK_ONLY) && beginsWith(key, 0, key.length, SQL_KEY_PREFIX)
  )
}
