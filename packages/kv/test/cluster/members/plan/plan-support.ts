import {
  type ClusterMap,
  describeScheme,
  type Keyspace,
  keyspaceId,
  keyspaceNumber,
  type MembersRequest,
} from '@cassiopeia/protocol'
import { planChange } from '../../../../src/cluster/members/plan/plan'
import { targetChange } from '../../../../src/cluster/members/plan/plan-target'
import { GoalRows } from '../../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { BITS, factsOf, makeMember } from '../support'

export const PARTITIONS = 2 ** BITS

export function nodes(names: string, datacenter: string) {
  return [...names].map((name) => makeMember(name, { datacenter }))
}

/** Gives every row its goal, and ends the change. */
export function settle(map: ClusterMap): ClusterMap {
  const goal = new GoalRows(map, map.seats)
  const rows = [...map.rows.keys()].map((partition) => [partition, goal.rowOf(partition)] as const)
  const members = map.members.filter(({ phase }) => phase !== 'draining')
  return applyChange(map, { epoch: map.epoch, rows, members, before: null })
}

export function plan(map: ClusterMap, requested: MembersRequest, down: string[] = []) {
  const roundTripMs = (from: string, to: string) => (from === to ? 0.2 : 80)
  const facts = { ...factsOf(map, { down, cellBytes: 3_000 * PARTITIONS }), roundTripMs }
  return planChange(map, requested, { ...facts, silentMs: () => 90_000 })
}

export function begin(map: ClusterMap, requested: MembersRequest, down: string[] = []): ClusterMap {
  return applyChange(map, plan(map, requested, down).change)
}

export function withKeyspace(
  map: ClusterMap,
  name: string,
  replicas: Omit<Keyspace, 'name' | 'id'>,
) {
  const number = (map.keyspaces?.length ?? 0) + 1
  const added = { name, id: keyspaceId({ count: number, number }), ...replicas }
  const keyspaces = [...(map.keyspaces ?? []), added]
  return applyChange(map, { epoch: map.epoch, ...targetChange(map, { keyspaces }) })
}

export function schemes(map: ClusterMap): string[] {
  return [map, ...(map.keyspaces ?? [])].map(({ scheme }) => describeScheme(scheme!))
}

/** The addresses that the target gives each partition of a keyspace. */
export function holders(map: ClusterMap, name?: string): string[][] {
  const id = map.keyspaces?.find((each) => each.name === name)?.id ?? 0
  const goal = new GoalRows(map, map.seats)
  const addresses = map.seats.map((seat) => map.members.find((each) => each.id === seat)?.address)
  return Array.from({ length: PARTITIONS }, (_, position) =>
    goal
      .rowOf(keyspaceNumber(id) * PARTITIONS + position)
      .holders.map((seat) => addresses[seat]!)
      .sort(),
  )
}
