import { COLOCATED_TABLE_AT, colocatedKey, inKeyspace, type KeyKind } from '../../src'

/** Returns a key of a kind, as it is stored. The feature that owns the kind has no use for it. */
export function sampleKey({ prefix, tables }: KeyKind, keyspaceId = 0): Buffer {
  const rest = 'zz-sample-of-its-kind'
  if (tables === undefined) return inKeyspace(keyspaceId, Buffer.from(prefix + rest, 'latin1'))
  const key = colocatedKey(0, Buffer.from(rest), keyspaceId)
  key.writeUInt32BE(tables[0], COLOCATED_TABLE_AT)
  key.write(prefix, 'latin1')
  return key
}
