import { isLeftover } from '@cassiopeia/kv'
import {
  afterPrefix,
  COLOCATED_KEY_PREFIX,
  COLOCATED_REST_AT,
  COLOCATED_TOKEN_AT,
  cellKey,
  FEATURE_LEVEL_MIN,
  FeatureLevel,
  isColocatedKey,
  isDead,
  KEYSPACE_KEY_PREFIX,
  spanOf,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'

/** A search stops at this many keys, which bounds its memory. A later search finds the rest. */
export const LEFTOVERS_MAX = 1_000

/** A key that an old release stored under a now reserved prefix, and the partition it lies in. */
export interface Leftover {
  readonly key: Buffer
  readonly partition: number
  /**
   * The key happens to name the partition to which it was hashed. After the migration, no search
   * can tell it from the element of a deleted collection.
   */
  readonly looksLikeElement: boolean
}

/** Searches a store that is still to be migrated. Finds nothing in other stores, which can wait. */
export async function findBeforeMigration(
  store: CellStore,
  partitionBits: number,
  wallMs: number,
): Promise<Leftover[]> {
  if (store.featureLevel >= FEATURE_LEVEL_MIN || store.stats().cells === 0) return []
  return findLeftovers(store, partitionBits, wallMs)
}

/**
 * Finds the leftovers that have a value in this node's store. One seek skips all collection
 * elements of a partition. Damaged blocks are skipped too, because a rebuild restores their keys.
 */
export async function findLeftovers(
  store: CellStore,
  partitionBits: number,
  wallMs: number,
): Promise<Leftover[]> {
  const mayHaveElements = store.featureLevel >= FeatureLevel.colocatedKeys
  const found: Leftover[] = []
  const unfinished: { readonly partition: number; readonly from: Buffer }[] = []
  const visit = (cell: Buffer, at: number, partition: number): Visit => {
    const isFull = found.length >= LEFTOVERS_MAX
    if (isFull && mayHaveElements) return Visit.stop
    const key = cellKey(cell, at)
    const looksLikeElement = !isLeftover(cell, at, partition, partitionBits)
    if (looksLikeElement && !isColocatedKey(key)) return Visit.next
    if (looksLikeElement && mayHaveElements) {
      unfinished.push({ partition, from: afterOwnTokens(key, partition, partitionBits) })
      return Visit.nextPartition
    }
    const isLive = !isDead(cell, at, wallMs)
    // No later search would find one that looks like an element, so the limit spares those.
    const isKept = isLive && (looksLikeElement || !isFull)
    if (isKept) found.push({ key: Buffer.from(key), partition, looksLikeElement })
    return Visit.next
  }
  const scan = (partitions: readonly number[], prefix: Buffer, from = prefix) => {
    const span = spanOf({ prefix, from })
    return store.scanRange({ ...span, partitions, withoutValues: true, skipsDamage: true }, visit)
  }
  const all = Array.from({ length: 2 ** partitionBits }, (_, partition) => partition)
  await scan(all, KEYSPACE_KEY_PREFIX)
  await scan(all, COLOCATED_KEY_PREFIX)
  // These scans may append to the list.
  for (const { partition, from } of unfinished) await scan([partition], COLOCATED_KEY_PREFIX, from)
  return found
}

/** Returns the first key above those of `key`'s table whose tokens name this partition. */
function afterOwnTokens(key: Buffer, partition: number, partitionBits: number): Buffer {
  const last = Buffer.from(key.subarray(0, COLOCATED_REST_AT))
  const lastToken = tokenOfPartition(partition, partitionBits) + 2 ** (32 - partitionBits) - 1
  last.writeUInt32BE(lastToken, COLOCATED_TOKEN_AT)
  return afterPrefix(last)!
}
