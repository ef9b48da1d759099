import { type ClusterMap, KEYSPACES_MAX, keyspaceNumber } from '@cassiopeia/protocol'
import { type GoalRows, isSameBlockGoal } from './goal-rows'

/**
 * The limit for the partitions of all keyspaces together. A change of members may add about 20
 * bytes per partition to the cluster map, and the map must fit into one message.
 */
const PARTITIONS_MAX = 2 ** 19

/** The most keyspaces, including the default one. Above 13 `partitionBits`, fewer fit. */
export function keyspacesMaxOf(partitionBits: number): number {
  return Math.max(1, Math.min(KEYSPACES_MAX, PARTITIONS_MAX / 2 ** partitionBits))
}

/** The numbers of all keyspaces, from 0. A keyspace's range of partitions is called its block. */
export function usedBlocks({ keyspaces = [] }: Pick<ClusterMap, 'keyspaces'>): number[] {
  return [0, ...keyspaces.map(({ id }) => keyspaceNumber(id))]
}

/** Lists consecutive partitions. `Array.from` would take many times as long for a whole block. */
export function partitionsFrom(first: number, count: number): number[] {
  const partitions = new Array<number>(count)
  for (let at = 0; at < count; at += 1) partitions[at] = first + at
  return partitions
}

/** Whether both maps have the same row versions for `size` partitions from `first` on. */
export function hasSameVersions(
  a: ClusterMap,
  b: ClusterMap,
  first: number,
  size: number,
): boolean {
  if (Math.min(a.versions.length, b.versions.length) < first + size) return false
  if (a.versions === b.versions) return true
  // Bytes compare far faster than numbers in a loop.
  const bytesOf = ({ buffer, byteOffset }: Uint32Array) =>
    new Uint8Array(buffer, byteOffset + 4 * first, 4 * size)
  return Buffer.compare(bytesOf(a.versions), bytesOf(b.versions)) === 0
}

/**
 * Groups the keyspaces that are placed alike: the n-th partition of each has the same replicas. A
 * question about replicas then needs to look at only one keyspace of each group.
 * @returns the keyspace numbers in each group.
 */
export function groupBlocks(map: ClusterMap, goal: GoalRows): number[][] {
  if (map.keyspaces === undefined) return [[0]]
  const misplaced = new Set<number>()
  for (const partition of map.rows.keys()) misplaced.add(partition >>> map.partitionBits)
  const groups: number[][] = []
  for (const number of usedBlocks(map)) {
    const isAlike = ([first]: number[]) =>
      !misplaced.has(first!) && isSameBlockGoal(goal.blockAt(first!), goal.blockAt(number))
    const group = misplaced.has(number) ? undefined : groups.find(isAlike)
    if (group === undefined) groups.push([number])
    else group.push(number)
  }
  return groups
}
