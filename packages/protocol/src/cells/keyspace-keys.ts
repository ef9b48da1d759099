import { readUint32 } from '../common/bytes'
import { RESERVED_BYTE, RESERVED_PREFIX } from './key-kinds'

/**
 * The keys of keyspace 0 are stored as users give them. Those of any other keyspace get an 18-byte
 * prefix, so that code which identifies keys by their bytes needs to know nothing of keyspaces:
 *
 *    0  14 B  `KEYSPACE_KEY_PREFIX`, which lies in the key range `HIDDEN_KEYS`
 *   14  u32   the keyspace's id
 *   18        the user's key
 *
 * An id has a counter of created keyspaces (24 bits), a zero bit, a bit that enables hash tags, and
 * the keyspace's number (6 bits). Numbers are reused, ids never. Colocated keys
 * (`colocated-keys.ts`) begin differently, but have the id at the same offset.
 *
 * Earlier releases let users store keys that begin with `KEYSPACE_KEY_PREFIX`. Such a key stays in
 * keyspace 0 if it continues with text, or with an id whose number is 0.
 *
 * @see docs/internals/keyspaces.md
 */
export const KEYSPACE_KEY_PREFIX: Buffer = Buffer.from(`${RESERVED_PREFIX}k`, 'latin1')
export const KEYSPACE_ID_AT = 14
export const KEYSPACE_PREFIX_BYTES = 18
/** The most keyspaces that a cluster may have, including keyspace 0. */
export const KEYSPACES_MAX = 64
/** Limits an id's counter, so that the id's first byte is never printable, unlike text. */
export const KEYSPACE_COUNT_MAX = 2 ** 21 - 1

const KIND_AT = KEYSPACE_ID_AT - 1
const KEYSPACE_KIND = 'k'.charCodeAt(0)
const COLOCATED_KIND = 'g'.charCodeAt(0)
/** The length of the fixed part of a colocated key. */
const COLOCATED_BYTES = 26
const HASH_TAGS = 0x40
const OPENING_BRACE = 0x7b
const CLOSING_BRACE = 0x7d
const NO_PREFIX = Buffer.alloc(0)

export function keyspaceId(parts: {
  readonly count: number
  readonly number: number
  readonly hasHashTags?: boolean | undefined
}): number {
  return parts.count * 256 + (parts.hasHashTags === true ? HASH_TAGS : 0) + parts.number
}

/** Whether a value can be the id of a keyspace other than 0. */
export function isKeyspaceId(id: unknown): id is number {
  if (typeof id !== 'number' || !Number.isInteger(id) || id < 0) return false
  return id < (KEYSPACE_COUNT_MAX + 1) * 256 && (id & 0x80) === 0 && keyspaceNumber(id) !== 0
}

/** The keyspace's number, which selects its block of partitions, and is used by Redis' SELECT. */
export function keyspaceNumber(id: number): number {
  return id & (KEYSPACES_MAX - 1)
}

export function hasHashTags(id: number): boolean {
  return (id & HASH_TAGS) !== 0
}

/** The bytes with which all keys of a keyspace begin; none for keyspace 0. */
export function keyspacePrefix(id: number): Buffer {
  if (id === 0) return NO_PREFIX
  const prefix = Buffer.alloc(KEYSPACE_PREFIX_BYTES)
  prefix.set(KEYSPACE_KEY_PREFIX)
  prefix.writeUInt32BE(id, KEYSPACE_ID_AT)
  return prefix
}

/**
 * Returns the keyspace id of `bytes[from..to)`, which may be a key, a colocated key or the prefix
 * of a scan. For nearly all keys of keyspace 0, the first byte is enough to tell.
 */
export function keyspaceIdOfKey(bytes: Uint8Array, from = 0, to: number = bytes.length): number {
  if (bytes[from] !== RESERVED_BYTE || to - from < KEYSPACE_PREFIX_BYTES) return 0
  for (let i = 1; i < KIND_AT; i += 1) if (bytes[from + i] !== KEYSPACE_KEY_PREFIX[i]) return 0
  const kind = bytes[from + KIND_AT]
  const hasId = kind === KEYSPACE_KIND || (kind === COLOCATED_KIND && to - from >= COLOCATED_BYTES)
  const id = readUint32(bytes, from + KEYSPACE_ID_AT)
  return hasId && isKeyspaceId(id) ? id : 0
}

/** Whether `bytes[from..to)` begins with a keyspace prefix. Colocated keys do not. */
export function isKeyspaceKey(bytes: Uint8Array, from = 0, to: number = bytes.length): boolean {
  return keyspaceIdOfKey(bytes, from, to) !== 0 && bytes[from + KIND_AT] === KEYSPACE_KIND
}

/** The key as users know it. The result shares the memory of `key`. */
export function withoutKeyspace(key: Buffer): Buffer {
  return isKeyspaceKey(key) ? key.subarray(KEYSPACE_PREFIX_BYTES) : key
}

/** The key as it is stored. For keyspace 0 this is `key` itself. */
export function inKeyspace(id: number, key: Buffer): Buffer {
  return id === 0 ? key : Buffer.concat([keyspacePrefix(id), key])
}

/**
 * Finds the hash tag of `bytes[from..to)` by the rule of Redis Cluster: the text between the first
 * '{' and the next '}', unless it is empty.
 * @returns the offsets of the tag without its braces.
 */
export function hashTagOf(
  bytes: Uint8Array,
  from = 0,
  to: number = bytes.length,
): { readonly from: number; readonly to: number } | undefined {
  let start = from
  while (start < to && bytes[start] !== OPENING_BRACE) start += 1
  let end = start + 1
  while (end < to && bytes[end] !== CLOSING_BRACE) end += 1
  return end < to && end > start + 1 ? { from: start + 1, to: end } : undefined
}
