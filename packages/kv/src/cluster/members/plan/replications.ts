import {
  type ClusterMap,
  type ClusterMember,
  DEFAULT_KEYSPACE,
  homeFactor,
  homeOf,
  type Keyspace,
  keyspaceNumber,
  machinesOf,
  type Scheme,
  type TargetPlacement,
} from '@cassiopeia/protocol'

/** The members and replication settings from which the placement tables are computed. */
export type Sharing = Omit<TargetPlacement, 'placement' | 'tables'>

/** How many replicas one keyspace has, and where. The default keyspace has the id 0. */
export type Replication = Pick<
  Keyspace,
  'name' | 'id' | 'replicationFactor' | 'scheme' | 'isDropped'
>

/**
 * The group of members that share one placement table: a datacenter's name, or `undefined` for all
 * members if replicas are not set by datacenter.
 */
export type Site = string | undefined

/** The default keyspace, then all others, including dropped ones, which keep their data. */
export function replicationsOf(target: Omit<Sharing, 'members'>): Replication[] {
  const { replicationFactor, scheme, keyspaces = [] } = target
  const first = { name: DEFAULT_KEYSPACE, id: 0, replicationFactor, ...(scheme && { scheme }) }
  return [first, ...keyspaces]
}

/** The replication fields of a keyspace or map with this scheme (replicas per datacenter). */
export function replicasOf(scheme: Scheme): { replicationFactor: number; scheme: Scheme } {
  return { replicationFactor: homeFactor(scheme), scheme }
}

/** The sites in which some keyspace has replicas, sorted by name. */
export function sitesOf(target: Sharing): Site[] {
  if (target.scheme === undefined) return [undefined]
  const parts = replicationsOf(target).flatMap(({ scheme = [] }) => scheme)
  return datacentersOf(parts)
}

export function datacentersOf(parts: readonly { readonly datacenter: string }[]): string[] {
  return [...new Set(parts.map(({ datacenter }) => datacenter))].sort()
}

/** The datacenter of each present and former member; empty if the map has not recorded it. */
export function datacentersBySeat({ seats, members, removed }: ClusterMap): string[] {
  const names = new Map([...members, ...removed].map(({ id, datacenter }) => [id, datacenter]))
  return seats.map((id) => names.get(id) ?? '')
}

/** A keyspace's replication factor in a site. Without a scheme, its factor in the cluster. */
export function factorIn({ replicationFactor, scheme }: Replication, site: Site): number {
  if (scheme === undefined) return replicationFactor
  return scheme.find(({ datacenter }) => datacenter === site)?.factor ?? 0
}

/** The members of a site that have a share of the data. */
export function sharingIn(members: readonly ClusterMember[], site: Site): ClusterMember[] {
  return members.filter(
    ({ phase, datacenter }) => phase === undefined && (site === undefined || datacenter === site),
  )
}

/**
 * The machines of a site that have a share of the data, each as its first lane with the machine's
 * id. A replication factor is limited by their number, not by that of the members.
 */
export function machinesIn(members: readonly ClusterMember[], site: Site): ClusterMember[] {
  return [...machinesOf(sharingIn(members, site))].map(([id, lanes]) => ({ ...lanes[0]!, id }))
}

export function firstPartitionOf({ id }: Replication, partitionBits: number): number {
  return keyspaceNumber(id) * 2 ** partitionBits
}

/**
 * Returns the homes of a keyspace whose datacenters become `next`, if the operator names none.
 *
 * As in Cassandra, every datacenter decides at QUORUM, so one that is added becomes a home too.
 * But a datacenter outside the home, in this keyspace or in the default keyspace, shows that the
 * operator has chosen the homes. Then they stay.
 */
export function impliedHome(
  present: Scheme,
  next: readonly string[],
  defaultScheme: Scheme = [],
): readonly string[] {
  const isChosen = [...present, ...defaultScheme].some(({ isHome }) => !isHome)
  return isChosen ? homeOf(present) : next
}
