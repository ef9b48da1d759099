import type { ReservedKeys } from '@cassiopeia/kv'
import {
  afterPrefix,
  COLOCATED_KEY_PREFIX,
  cellKey,
  colocatedKey,
  isColocatedKey,
  isDead,
  KEYSPACE_KEY_PREFIX,
  keyBeginsWith,
  kindOfCell,
  spanOf,
  tokenOfPartition,
} from '@cassiopeia/protocol'
import { type CellStore, Visit } from '@cassiopeia/storage'

/** A search stops at this many keys, which bounds its memory. A later search finds the rest. */
export const LEFTOVERS_MAX = 1_000

const NO_REST = Buffer.alloc(0)
/** The prefix of all keys of collection elements in keyspace 0. A partition token follows. */
const ELEMENTS_PREFIX = colocatedKey(0, NO_REST).subarray(0, -4)

/** A key that an old release stored under a now reserved prefix, and the partition it lies in. */
export interface Leftover {
  readonly key: Buffer
  readonly partition: number
}

export interface LeftoverSource {
  readonly store: Pick<CellStore, 'scanRange'>
  readonly reserved: Pick<ReservedKeys, 'isLeftover'>
  readonly partitionBits: number
}

/**
 * Finds the leftovers that have a value in this node's store. One seek skips all collection
 * elements of a partition. Damaged blocks are skipped too, because a rebuild restores their keys.
 */
export async function findLeftovers(
  { store, reserved, partitionBits }: LeftoverSource,
  wallMs: number,
): Promise<Leftover[]> {
  const found: Leftover[] = []
  const withElements: number[] = []
  const visit = (cell: Buffer, at: number, partition: number): Visit => {
    if (found.length === LEFTOVERS_MAX) return Visit.stop
    if (reserved.isLeftover(cell, at, partition)) {
      const isLive = !isDead(cell, at, wallMs)
      if (isLive) found.push({ key: Buffer.from(cellKey(cell, at)), partition })
      return Visit.next
    }
    // CQL needs a feature level that a cluster reaches only without leftovers.
    if (kindOfCell(cell, at).restores === 'rows') return Visit.nextPartition
    const isElement = keyBeginsWith(cell, at, ELEMENTS_PREFIX) && isColocatedKey(cellKey(cell, at))
    if (!isElement) return Visit.next
    withElements.push(partition)
    return Visit.nextPartition
  }
  const scan = (partitions: readonly number[], prefix: Buffer, from = prefix) => {
    const span = spanOf({ prefix, from })
    return store.scanRange({ ...span, partitions, withoutValues: true, skipsDamage: true }, visit)
  }
  const all = Array.from({ length: 2 ** partitionBits }, (_, partition) => partition)
  await scan(all, KEYSPACE_KEY_PREFIX)
  await scan(all, COLOCATED_KEY_PREFIX)
  for (const partition of withElements.splice(0)) {
    const lastToken = tokenOfPartition(partition, partitionBits) + 2 ** (32 - partitionBits) - 1
    await scan([partition], COLOCATED_KEY_PREFIX, afterPrefix(colocatedKey(lastToken, NO_REST)))
  }
  return found
}
