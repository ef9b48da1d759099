import { type ClusterMap, KEYSPACES_MAX, keyspaceNumber } from '@cassiopeia/protocol'
import { type GoalRows, isSameBlockGoal } from './goal-rows'

/**
 * The limit for the partitions of all keyspaces together. A change of members may give each a row
 * of about 20 bytes in the map, which must fit into one message.
 */
const PARTITIONS_MAX = 2 ** 19

/** The limit on keyspaces, with the default one. It is lower if `partitionBits` exceeds 13. */
export function keyspacesMaxOf(partitionBits: number): number {
  return Math.max(1, Math.min(KEYSPACES_MAX, PARTITIONS_MAX / 2 ** partitionBits))
}

/** The numbers of all keyspaces, from 0. Each number names one block of partitions. */
export function usedBlocks({ keyspaces = [] }: Pick<ClusterMap, 'keyspaces'>): number[] {
  return [0, ...keyspaces.map(({ id }) => keyspaceNumber(id))]
}

/**
 * Groups the keyspaces whose partitions have the same replicas, position by position. Keyspaces
 * share the placement tables, so a question about replicas needs only one keyspace of each group.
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
