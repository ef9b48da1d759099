/**
 * A colocated key names its partition instead of being hashed to it. So the keys that share a token
 * have the same replicas, and lie next to each other in the store.
 *
 *  0  14 B  `COLOCATED_KEY_PREFIX`, which lies in `HIDDEN_KEYS`
 * 14  u32   keyspace; 0
 * 18  u32   table; 0 for the elements of collections
 * 22  u32   token: its highest `partitionBits` bits are the partition
 * 26        the rest of the key
 *
 * @see docs/internals/formats/collections.md
 */
export const COLOCATED_KEY_PREFIX: Buffer = Buffer.from('\xff\0cassiopeia-g', 'latin1')
export const COLOCATED_TOKEN_AT = 22
export const COLOCATED_REST_AT = 26

export function tokenOfPartition(partition: number, partitionBits: number): number {
  return (partition << (32 - partitionBits)) >>> 0
}

export function partitionOfToken(token: number, partitionBits: number): number {
  return token >>> (32 - partitionBits)
}

/** Returns a new key of keyspace 0 and table 0. */
export function colocatedKey(token: number, rest: Uint8Array): Buffer {
  const key = Buffer.allocUnsafe(COLOCATED_REST_AT + rest.length)
  key.set(COLOCATED_KEY_PREFIX)
  key.fill(0, COLOCATED_KEY_PREFIX.length, COLOCATED_TOKEN_AT)
  key.writeUInt32BE(token, COLOCATED_TOKEN_AT)
  key.set(rest, COLOCATED_REST_AT)
  return key
}
