import {
  type ClusterMap,
  type ClusterMember,
  laneAddress,
  machineAddress,
  machineOf,
} from '@cassiopeia/protocol'
import { GoalRows } from '../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { BITS, joined, makeMember } from './support'

/** The map after a machine has restarted with `--cores`, and its new lanes have joined. */
export function restarted(map: ClusterMap, machine: string, cores: number): ClusterMap {
  const members = map.members.map((member) => {
    if (machineOf(member) !== machine) return member
    const { lane = 0 } = member
    return { ...member, lane, cores, address: laneAddress(machineAddress(member), lane) }
  })
  const own = members.filter((member) => machineOf(member) === machine)
  let next = applyChange(map, { epoch: map.epoch, members })
  for (let lane = 0; lane < cores; lane += 1) {
    if (!own.some((member) => member.lane === lane)) next = withLane(next, own[0]!, lane)
  }
  return next
}

/** The map after a lane of `sibling`'s machine has joined with an empty directory. */
export function withLane(map: ClusterMap, sibling: ClusterMember, lane: number): ClusterMap {
  const { id } = makeMember(`${map.seats.length}`)
  const address = laneAddress(machineAddress(sibling), lane)
  return joined(map, { ...sibling, id, address, machine: machineOf(sibling), lane })
}

/** For each partition of the default keyspace, the hosts that the target gives it. */
export function targetHosts(map: ClusterMap): string[] {
  const goal = new GoalRows(map, map.seats)
  const nodes = [...map.members, ...map.removed]
  const hosts = map.seats.map((id) => nodes.find((each) => each.id === id)!.address.split(':')[0])
  return Array.from({ length: 2 ** BITS }, (_, partition) =>
    goal
      .rowOf(partition)
      .holders.map((seat) => hosts[seat])
      .sort()
      .join(),
  )
}
