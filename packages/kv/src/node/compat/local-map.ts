import { PlacementTable } from '@cassiopeia/placement'
import type { ClusterMap } from '@cassiopeia/protocol'

/**
 * The cluster map for a client of an earlier release: only the default keyspace in one datacenter.
 * Such a client sends requests to every member that it knows, so the other members are left out. If
 * `ownDatacenter` has no replicas of that keyspace, the client gets a home datacenter instead.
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

/** The encoded table with only the first `factor` replicas of each partition. */
function narrowed(placement: Buffer, factor: number): Buffer {
  const table = PlacementTable.fromBytes(placement)
  if (table.replicationFactor <= factor) return placement
  return Buffer.from(table.firstSlots(factor).toBytes())
}
