import type { KeyedRandom } from '@cassiopeia/env'
import {
  type ClusterMap,
  type ClusterMember,
  FEATURE_LEVEL_MAX,
  type MapChange,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import type { PlanFacts } from '../../../src/cluster/members/plan/plan-input'
import { foundCluster } from '../../../src/cluster/topology/found-cluster'
import { encodeFounder } from '../../../src/cluster/topology/founding-core'
import { GoalRows } from '../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../src/cluster/topology/map-change'

export const BITS = 10

/** Facts of a cluster in which each node answers, save those named, and has a gigabyte for each partition of free disk. */
export function factsOf(
  map: ClusterMap,
  {
    down = [],
    cellBytes,
    freeBytes,
  }: { down?: readonly string[]; cellBytes?: number; freeBytes?: number } = {},
): PlanFacts {
  // Of the members at one address, only the last to join answers.
  const isAway = ({ id, address }: ClusterMember) =>
    down.includes(address) ||
    map.members.some(
      (other) => other.address === address && map.seats.indexOf(other.id) > map.seats.indexOf(id),
    )
  const away = new Set(map.members.filter(isAway).map(({ id }) => id))
  return {
    isLive: (seat) =>
      map.members.some(({ id }) => id === map.seats[seat]) && !away.has(map.seats[seat]!),
    load: () =>
      cellBytes === undefined
        ? undefined
        : { cellBytes, ...(freeBytes === undefined ? {} : { freeBytes }) },
    bytesPerSecondMax: 50 * 2 ** 20,
  }
}

export function makeMember(name: string, more: Partial<ClusterMember> = {}): ClusterMember {
  const digits = [...name]
    .map((each) => each.charCodeAt(0).toString(16))
    .join('')
    .padEnd(8, '0')
  return {
    id: `${digits.slice(0, 8)}-0000-4000-8000-${digits.slice(0, 12).padEnd(12, '0')}`,
    address: `${name}:1`,
    rack: name,
    datacenter: 'd',
    weight: 1,
    state: 'normal',
    ...more,
  }
}

/** A cluster of members named by one letter each, all in racks of their own. */
export function makeMap(names: string, replicationFactor = 3): ClusterMap {
  return foundMap(
    [...names].map((name) => makeMember(name)),
    replicationFactor,
  )
}

export function foundMap(members: readonly ClusterMember[], replicationFactor: number): ClusterMap {
  const featureLevel = FEATURE_LEVEL_MAX
  const view = members.map((member) => [member.address, encodeFounder({ ...member, featureLevel })])
  return foundCluster(Object.fromEntries(view), { replicationFactor, partitionBits: BITS })
}

/** The map once more nodes have joined. */
export function joined(map: ClusterMap, ...newcomers: readonly ClusterMember[]): ClusterMap {
  const members = [
    ...map.members,
    ...newcomers.map((each) => ({ ...each, phase: 'joined' as const })),
  ]
  return applyChange(map, { epoch: map.epoch, members })
}

/**
 * Advances all moving rows, or some of them, by one stage, like the rebalancer. When no row is left
 * to move, drained members leave and the change ends.
 */
export function advance(map: ClusterMap, random?: KeyedRandom): ClusterMap {
  const goal = new GoalRows(map, map.seats)
  const rows = [...map.rows]
    .filter(() => random === undefined || random.chance(0.5))
    .map(([partition, row]) => [partition, nextStage(row, goal.rowOf(partition))] as const)
  const next = applyChange(map, { epoch: map.epoch, rows })
  if (next.rows.size > 0) return next
  const members = next.members.filter(({ phase }) => phase !== 'draining')
  return applyChange(next, { epoch: next.epoch, members, before: null })
}

function nextStage({ holders, factor, move }: ReplicaRow, goal: ReplicaRow): ReplicaRow {
  const wanted = goal.holders
  if (move === undefined) {
    const joiner = wanted.find((seat) => !holders.includes(seat)) ?? -1
    const leaver = holders.find((seat) => !wanted.includes(seat)) ?? -1
    return { holders, factor, move: { stage: 'copying', joiner, leaver, factor: goal.factor } }
  }
  const { stage, joiner, leaver } = move
  const isObsolete = (joiner >= 0 && !wanted.includes(joiner)) || wanted.includes(leaver)
  if (isObsolete) return { holders, factor }
  if (stage === 'copying') return { holders, factor, move: { ...move, stage: 'joining' } }
  const next = holders.filter((seat) => seat !== leaver)
  return { holders: joiner < 0 ? next : [...next, joiner], factor: move.factor }
}

/** Until the change under way has ended. */
export function arrive(map: ClusterMap): ClusterMap {
  let next = map
  while (next.before !== undefined) next = advance(next)
  return next
}

export function commit(map: ClusterMap, { change }: { change: MapChange }): ClusterMap {
  return applyChange(map, change)
}
