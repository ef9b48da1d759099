import {
  type ClusterMap,
  type ClusterMember,
  DEFAULT_KEYSPACE,
  homeFactor,
  type Keyspace,
  keyspaceNumber,
  type Scheme,
  type TargetPlacement,
} from '@cassiopeia/protocol'

/** A target without its tables, which follow from it. */
export type Sharing = Omit<TargetPlacement, 'placement' | 'tables'>

/** How many replicas one keyspace has, and where. Keyspace 0 has the id 0. */
export type Replication = Pick<
  Keyspace,
  'name' | 'id' | 'replicationFactor' | 'scheme' | 'isDropped'
>

/**
 * The members that share one placement table: those of a datacentre, given by its name. In a
 * cluster without schemes, `undefined` stands for all members.
 */
export type Site = string | undefined

/** Keyspace 0, then all others. Dropped ones are included, because they keep their data. */
export function replicationsOf(target: Omit<Sharing, 'members'>): Replication[] {
  const { replicationFactor, scheme, keyspaces = [] } = target
  const first = { name: DEFAULT_KEYSPACE, id: 0, replicationFactor, ...(scheme && { scheme }) }
  return [first, ...keyspaces]
}

/** The fields of a keyspace or a map that has this scheme. */
export function replicasOf(scheme: Scheme): { replicationFactor: number; scheme: Scheme } {
  return { replicationFactor: homeFactor(scheme), scheme }
}

/** The sites in which some keyspace has replicas, sorted by name. */
export function sitesOf(target: Sharing): Site[] {
  if (target.scheme === undefined) return [undefined]
  const parts = replicationsOf(target).flatMap(({ scheme = [] }) => scheme)
  return datacentersOf(parts)
}

/** The names of the datacentres, sorted, each once. */
export function datacentersOf(parts: readonly { readonly datacenter: string }[]): string[] {
  return [...new Set(parts.map(({ datacenter }) => datacenter))].sort()
}

/** The datacentre of each present and former member; empty if the map has not recorded it. */
export function datacentersBySeat({ seats, members, removed }: ClusterMap): string[] {
  const names = new Map([...members, ...removed].map(({ id, datacenter }) => [id, datacenter]))
  return seats.map((id) => names.get(id) ?? '')
}

/** The replicas of a keyspace in a site; 0 if it has none. Without a scheme, all may be there. */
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

/** The first partition of a keyspace. */
export function firstPartitionOf({ id }: Replication, partitionBits: number): number {
  return keyspaceNumber(id) * 2 ** partitionBits
}
