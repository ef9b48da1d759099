import { beginsWith, readUint16 } from '../common/bytes'
import { KEY_KINDS } from './key-kinds'

/**
 * A local partition holds cells that a node derives from its other cells, and never sends to
 * another node. Its number is `FIRST_LOCAL_PARTITION` plus a slot, and its keys name that slot:
 *
 *    0  24 B  `LOCAL_KEY_PREFIX`
 *   24  u16   the slot
 *   26        the rest of the key
 *
 * This is a colocated key (`colocated-keys.ts`) with the keyspace id 1, which no keyspace has. So
 * nodes have refused such keys since feature level 3, and no user's key has this shape.
 *
 * @see docs/internals/formats/cell.md
 */
export const LOCAL_KEY_PREFIX: Buffer = Buffer.from(KEY_KINDS.local.prefix, 'latin1')
export const LOCAL_PREFIX_BYTES = 26
export const LOCAL_KEYSPACE_ID = 1
export const LOCAL_SLOTS = 4_096
/** A cluster has at most 2^20 partitions, and an embedded store 2^24. */
export const FIRST_LOCAL_PARTITION: number = 1 << 24

export function isLocalPartition(partition: number): boolean {
  return partition >= FIRST_LOCAL_PARTITION
}

/** The bytes with which all keys of a local partition begin. */
export function localKeyPrefix(slot: number): Buffer {
  const prefix = Buffer.alloc(LOCAL_PREFIX_BYTES)
  prefix.writeUInt16BE(slot, LOCAL_KEY_PREFIX.copy(prefix))
  return prefix
}

/** The local partition that the key `bytes[from..to)` names; undefined for all other keys. */
export function localPartitionOf(bytes: Uint8Array, from: number, to: number): number | undefined {
  const isLocal = to - from >= LOCAL_PREFIX_BYTES && beginsWith(bytes, from, to, LOCAL_KEY_PREFIX)
  if (!isLocal) return undefined
  return FIRST_LOCAL_PARTITION + readUint16(bytes, from + LOCAL_KEY_PREFIX.length)
}
