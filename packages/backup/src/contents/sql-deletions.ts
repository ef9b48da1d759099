import type { StoredValue } from '@cassiopeia/client'
import { unpack } from '@cassiopeia/protocol'

/**
 * A write of SQL that changes several keys leaves a mark in each one that it deletes, for a minute.
 * Such a key has a value, but is missing for its user.
 * @see docs/internals/formats/sql.md
 */

const SQL_PREFIX = Buffer.from('sql/')
export const SQL_SCHEMA_KEY: Buffer = Buffer.from('sql/.schema')

export function isSqlKey(key: Buffer): boolean {
  return SQL_PREFIX.equals(key.subarray(0, SQL_PREFIX.length))
}

/** Whether an entry expires, and is a map with only the mark, whose field has an empty name. */
export function isSqlDeletion(entry: {
  readonly value: unknown
  readonly expiresAtMs?: number | undefined
}): boolean {
  const { value, expiresAtMs } = entry
  const { kind, bytes } = value as StoredValue
  if (kind !== 'messagePack' || expiresAtMs === undefined) return false
  try {
    const fields = unpack(bytes) as Record<string, unknown>
    return Array.isArray(fields['']) && Object.keys(fields).length === 1
  } catch {
    // Any client can write any bytes there.
    return false
  }
}
