/**
 * Describes the placement of partitions as a ring of tokens, which is all that drivers understand.
 *
 * A driver looks for the first token at or behind a key's token, and takes the owners of the tokens
 * from there on until it has as many nodes as the keyspace has replicas. A partition is a range of
 * tokens. So the last tokens of each range are given to the partition's replicas, in the order of
 * their slots, one datacenter after the other. A keyspace with the factor N uses the first N slots,
 * so the driver finds the replicas for every factor. A driver of `NetworkTopologyStrategy` also
 * skips nodes whose rack it has already, but the placement has spread the slots over the racks.
 *
 * The ring shows the target placement, which changes once for a change of members, and not with
 * each partition that moves. A wrong ring only costs a hop, because any node serves any request.
 */

import { placementTableOf } from '@cassiopeia/kv'
import type { PlacementTable } from '@cassiopeia/placement'
import type { ClusterMap } from '@cassiopeia/protocol'
import { type HostKind, hostIdOf } from './driver-hosts'

/** Drivers compute the replicas of each token for each keyspace, so a ring must not be larger. */
const PARTITIONS_MAX = 4_096
const TOKENS_MAX = 16 * PARTITIONS_MAX

const TOKEN_COUNT = 2n ** 64n
const TOKEN_LOWEST = -(2n ** 63n)

/** The parts of a cluster map that decide on the ring. */
export type RingSource = Pick<
  ClusterMap,
  'members' | 'placement' | 'tables' | 'keyspaces' | 'replicationFactor' | 'scheme'
>

/** Returns the tokens of each host, by its id. Each host has at least one. */
export function tokensOf(map: RingSource, kind: HostKind): Map<string, bigint[]> {
  const ids = hostIdsOf(map, kind)
  const tables = isDetailed(map, ids.length) ? placementsOf(map).map(placementTableOf) : []
  if (tables.length === 0) {
    return new Map(ids.map((id, at) => [id, [lastTokenOf(at, ids.length)]]))
  }
  const tokens = new Map(ids.map((id) => [id, [] as bigint[]]))
  const { partitionCount } = tables[0]!
  const hostIds = new Map(map.members.map((member) => [member.id, hostIdOf(member, kind)]))
  const hostOf = (memberId: string) => hostIds.get(memberId) ?? memberId
  const placed = new Set(tables.flatMap((table) => idsWithPartitions(table)).map(hostOf))
  for (let partition = 0; partition < partitionCount; partition += 1) {
    const owners = tables.flatMap((table) => ownersOf(table, partition)).map(hostOf)
    // Drivers ignore a node without tokens. Behind the slots, its token attracts no requests.
    if (partition === 0) owners.push(...ids.filter((id) => !placed.has(id)))
    let token = lastTokenOf(partition, partitionCount) - BigInt(owners.length)
    for (const id of owners) {
      token += 1n
      tokens.get(id)?.push(token)
    }
  }
  return tokens
}

/** Whether two maps are sure to have the same ring. It costs far less than computing the rings. */
export function hasSameRing(a: RingSource, b: RingSource, kind: HostKind): boolean {
  const ids = hostIdsOf(a, kind)
  if (ids.join() !== hostIdsOf(b, kind).join()) return false
  if (isDetailed(a, ids.length) !== isDetailed(b, ids.length)) return false
  if (!isDetailed(a, ids.length)) return true
  const [own, others] = [placementsOf(a), placementsOf(b)]
  return own.length === others.length && own.every((each, at) => each.equals(others[at]!))
}

/** The ids are sorted, so that further lanes do not change the order of the machines. */
function hostIdsOf({ members }: RingSource, kind: HostKind): string[] {
  return [...new Set(members.map((member) => hostIdOf(member, kind)))].sort()
}

/** If the ring is not detailed, each host has one token. */
function isDetailed(map: RingSource, hosts: number): boolean {
  const tables = placementsOf(map).map(placementTableOf)
  const { partitionCount } = tables[0]!
  const slots = tables.reduce((sum, table) => sum + table.replicationFactor, 0)
  if (partitionCount > PARTITIONS_MAX || partitionCount * slots > TOKENS_MAX) return false
  // If all nodes hold everything, any ring is right. The default keyspace counts even without
  // tables, since some drivers read the ring only once, before they create their keyspace.
  const keyspaces = (map.keyspaces ?? []).filter(({ isDropped }) => isDropped !== true)
  return [map, ...keyspaces].some(({ replicationFactor, scheme }) => {
    const replicas = scheme?.reduce((sum, { factor }) => sum + factor, 0) ?? replicationFactor
    return replicas < hosts
  })
}

function placementsOf({ tables, placement }: RingSource): Buffer[] {
  return tables?.map((each) => each.placement) ?? [placement]
}

function idsWithPartitions(table: PlacementTable): string[] {
  return table.memberIds.filter((_, index) => table.partitionsOf(index) > 0)
}

function ownersOf(table: PlacementTable, partition: number): string[] {
  const owners: string[] = []
  for (let slot = 0; slot < table.replicationFactor; slot += 1) {
    const index = table.replica(partition, slot)
    if (index >= 0) owners.push(table.memberIds[index]!)
  }
  return owners
}

/** The last token of a range, if the ring is divided into `count` equal ranges. */
export function lastTokenOf(range: number, count: number): bigint {
  return TOKEN_LOWEST + (TOKEN_COUNT * BigInt(range + 1)) / BigInt(count) - 1n
}
