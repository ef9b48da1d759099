import { beginsWith, readUint32 } from '../common/bytes'
import { CELL_HEADER_BYTES, cellKeyLength } from './cell'
import { COLOCATED_TABLE_AT, isColocatedKey } from './colocated-keys'
import { KEY_KINDS, type KeyKind, RESERVED_BYTE } from './key-kinds'
import { afterPrefix, type KeyBounds, type KeySpan } from './key-span'
import { inKeyspace, isKeyspaceKey, KEYSPACE_PREFIX_BYTES } from './keyspace-keys'

/** Finds a key's row in `KEY_KINDS`. Reserved keys begin with a byte that no text key has. */

export const OWN_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.unknown)
export const FILE_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.file)
export const COPY_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.fileCopy)
export const HISTORY_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.history)
export const HOLDER_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.holder)
export const LEASE_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.lease)
export const RECORD_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.record)
export const SQL_KEY_PREFIX: Buffer = prefixOf(KEY_KINDS.sql)
export const SQL_SCHEMA_KEY: Buffer = Buffer.from(`${KEY_KINDS.sql.prefix}.schema`)

const USER = KEY_KINDS.user
/** The longest prefix comes first, because one prefix may begin with another. */
const RESERVED_KINDS = Object.values(KEY_KINDS)
  .map((kind) => ({ kind, prefix: prefixOf(kind) }))
  .filter(({ prefix }) => prefix[0] === RESERVED_BYTE)
  .sort((a, b) => b.prefix.length - a.prefix.length)

/**
 * Returns the kind of the key `bytes[from..to)`, in any keyspace. All keys that are not reserved
 * get `KEY_KINDS.user`, even the keys of SQL and of the agent.
 */
export function kindOfKey(bytes: Uint8Array, from = 0, to: number = bytes.length): KeyKind {
  if (bytes[from] !== RESERVED_BYTE) return USER
  const start = isKeyspaceKey(bytes, from, to) ? from + KEYSPACE_PREFIX_BYTES : from
  if (bytes[start] !== RESERVED_BYTE) return USER
  const table = isColocatedKey(bytes, from, to) ? readUint32(bytes, from + COLOCATED_TABLE_AT) : -1
  for (const { kind, prefix } of RESERVED_KINDS) {
    const { tables } = kind
    const fits = tables === undefined ? table < 0 : table >= tables[0] && table <= tables[1]
    if (fits && beginsWith(bytes, start, to, prefix)) return kind
  }
  return table < 0 ? USER : KEY_KINDS.unknown
}

export function kindOfCell(cell: Buffer, at: number): KeyKind {
  const from = at + CELL_HEADER_BYTES
  return cell[from] === RESERVED_BYTE ? kindOfKey(cell, from, from + cellKeyLength(cell, at)) : USER
}

/** Whether a scan's prefix selects a kind of key that scans leave out by default. */
export function wantsHiddenKeys({ prefix }: KeyBounds): boolean {
  return prefix !== undefined && kindOfKey(prefix).scans === 'prefix'
}

/** Whether a scan returns a cell. @param withHidden The scan's `wantsHiddenKeys`. */
export function isScanned(cell: Buffer, at: number, withHidden: boolean): boolean {
  const { scans } = kindOfCell(cell, at)
  return scans === 'all' || (scans === 'prefix' && withHidden)
}

/**
 * A range of keys that scans and exports would drop anyway, so replicas skip it with one seek. It
 * contains nearly all reserved cells: files, colocated keys and leases.
 */
export const HIDDEN_KEYS: KeySpan & { readonly lower: Buffer; readonly upper: Buffer } =
  Object.freeze({ lower: FILE_KEY_PREFIX, upper: afterPrefix(LEASE_KEY_PREFIX)! })

/** `HIDDEN_KEYS` within a keyspace. */
export function hiddenKeysOf(keyspaceId: number): typeof HIDDEN_KEYS {
  const { lower, upper } = HIDDEN_KEYS
  return { lower: inKeyspace(keyspaceId, lower), upper: inKeyspace(keyspaceId, upper) }
}

function prefixOf({ prefix }: KeyKind): Buffer {
  return Buffer.from(prefix, 'latin1')
}
