import { PlacementTable } from '@cassiopeia/placement'
import type { ClusterMap } from '@cassiopeia/protocol'

/**
 * The cluster as a client of an earlier release must see it: keyspace 0 in one datacenter. Such a
 * client sends requests to every member that it knows, so the other members are left out. A
 * datacenter without replicas of keyspace 0 passes its clients on to the home.
 */
export function localMap(map: ClusterMap, ownDatacenter: string): ClusterMap {
  const { scheme, tables } = map
  if (scheme === undefined) {
    return { ...map, placement: narrowed(map.placement, map.replicationFactor) }
  }
  const { datacenter, factor } =
    scheme.find((each) => each.datacenter === ownDatacenter) ?? scheme.find((each) => each.isHome)!
  const table = tables?.find((each) => each.datacenter === datacenter)?.placement ?? map.placement
  return {
    ...map,
    members: map.members.filter((member) => member.datacenter === datacenter),
    replicationFactor: factor,
    placement: narrowed(table, factor),
  }
}

/** The encoded table with only the first `factor` slots of each partition. */
function narrowed(placement: Buffer, factor: number): Buffer {
  const table = PlacementTable.fromBytes(placement)
  if (table.replicationFactor <= factor) return placement
  return Buffer.from(table.firstSlots(factor).toBytes())
}
