import { ValueKind } from '../cells/cell'
import type { StoredValue } from './value'

/** MessagePack: a map whose only field has no name, and is a list of 3 that begins with 8 bytes. */
const MARK_ONLY = Buffer.of(0x81, 0xa0, 0x93, 0xc4, 0x08)

/**
 * Whether a value is the mark that an SQL write of several keys leaves in place of a deleted row
 * (docs/internals/formats/sql.md). Fences treat it as a delete, so that the next row with this key
 * does not belong to the lease of the deleted one.
 */
export function isDeletedRow({ kind, bytes, expiryMs }: StoredValue): boolean {
  if (kind !== ValueKind.messagePack || expiryMs === 0) return false
  return MARK_ONLY.equals(bytes.subarray(0, MARK_ONLY.length))
}
