import {
  CassioError,
  type ClusterMap,
  type ClusterMember,
  homeOf,
  type Keyspace,
  type KeyspaceSettings,
  machinesOf,
  type Scheme,
} from '@cassiopeia/protocol'

/** Chooses the replication settings of the keyspaces that a restore creates. Pure. */

export type Replicas = Pick<KeyspaceSettings, 'replicationFactor' | 'factors' | 'home'>
/** Maps a datacenter's name in the backup to its name in the cluster. */
export type DatacenterNames = ReadonlyMap<string, string>
type Cluster = Pick<ClusterMap, 'scheme'> & {
  readonly members: readonly Pick<ClusterMember, 'id' | 'machine' | 'datacenter'>[]
}
type Saved = Pick<Keyspace, 'name' | 'replicationFactor' | 'scheme'>

export interface ReplicaFit {
  readonly saved: Saved
  readonly replicas: Replicas
  /** False if the cluster cannot have the saved replicas. `replicas` is then a proposal. */
  readonly isAsSaved: boolean
}

/**
 * Gives each keyspace its saved replication, or else the nearest that the cluster can have. A
 * *home* is a datacenter whose replicas count for the consistency level QUORUM.
 *
 * - There are never more replicas than nodes. The lanes of a machine count as one node.
 * - In a cluster without datacenters, a keyspace gets as many replicas as its largest home had.
 * - A saved datacenter that the cluster lacks is mapped to an unused datacenter of the cluster.
 *   Homes are mapped first. If no unused datacenter is left, the saved one is dropped.
 */
export function fitReplicas(
  keyspaces: readonly Saved[],
  cluster: Cluster,
  given: DatacenterNames = new Map(),
): ReplicaFit[] {
  const guessed = guessNames(keyspaces, cluster, given)
  return keyspaces.map((saved) => {
    const { scheme, replicationFactor } = saved
    if (scheme === undefined) {
      const factor = Math.min(replicationFactor, factorMax(cluster))
      return {
        saved,
        replicas: { replicationFactor: factor },
        isAsSaved: factor === replicationFactor,
      }
    }
    const fitted = cluster.scheme === undefined ? [] : renamed(scheme, cluster, guessed)
    if (fitted.length === 0) {
      const largest = Math.max(...scheme.map(({ isHome, factor }) => (isHome ? factor : 0)))
      const replicas = { replicationFactor: Math.min(largest, factorMax(cluster)) }
      return { saved, replicas, isAsSaved: false }
    }
    const factors = Object.fromEntries(fitted.map((each) => [each.datacenter, each.factor]))
    const home = homeOf(fitted).length > 0 ? homeOf(fitted) : Object.keys(factors)
    const isAsSaved = scheme.every(({ datacenter, factor }) => {
      const isGuessed = guessed.has(datacenter) && !given.has(datacenter)
      return !isGuessed && factors[given.get(datacenter) ?? datacenter] === factor
    })
    return { saved, replicas: { factors, home }, isAsSaved }
  })
}

/** @throws CassioError CASSIO_REFUSED if the cluster cannot have the replicas of `--rf`. */
export function checkReplicas(
  { replicationFactor, factors = {} }: Replicas,
  cluster: Cluster,
): void {
  const sizes = sizesOf(cluster)
  const fits =
    (replicationFactor ?? 0) <= factorMax(cluster) &&
    Object.entries(factors).every(([name, factor]) => factor <= nodesIn(cluster, name))
  if (fits) return
  const most = cluster.scheme ? sizes.map((size) => size.join('=')).join() : factorMax(cluster)
  const advice = `Give at most --rf ${most}, or leave it out to get a proposal for each keyspace.`
  throw new CassioError('CASSIO_REFUSED', 'this cluster lacks the nodes for --rf', { advice })
}

/** @throws CassioError CASSIO_INVALID for a name that the backup or the cluster lacks. */
export function checkNames(
  given: DatacenterNames,
  saved: readonly Saved[],
  cluster: Cluster,
): void {
  const known = [savedNames(saved), cluster.scheme?.map(({ datacenter }) => datacenter) ?? []]
  for (const pair of given) {
    const side = pair.findIndex((name, i) => !known[i]!.includes(name))
    if (side < 0) continue
    const whose = side === 0 ? 'no keyspace of the restore point has' : 'this cluster has no'
    const message = `${whose} ${side === 0 ? 'replicas in' : 'datacenter'} ${pair[side]}`
    const names = known[side]!.join(', ') || 'none'
    const advice = `Correct --rename-datacenters. The names there: ${names}`
    throw new CassioError('CASSIO_INVALID', message, { advice })
  }
}

/** Extends `given`: maps each datacenter that the cluster lacks to an unused one, if any. */
function guessNames(saved: readonly Saved[], cluster: Cluster, given: DatacenterNames) {
  const present = homesFirst(cluster.scheme ?? [])
  const open = savedNames(saved).filter((name) => !given.has(name))
  const taken = new Set(given.values())
  const free = present.filter((name) => !open.includes(name) && !taken.has(name))
  const names = new Map<string, string | undefined>(given)
  for (const name of open) {
    if (!present.includes(name) || taken.has(name)) names.set(name, free.shift())
  }
  return names
}

function renamed(scheme: Scheme, cluster: Cluster, names: Map<string, string | undefined>): Scheme {
  return scheme.flatMap(({ datacenter: old, factor, isHome }) => {
    const datacenter = names.has(old) ? names.get(old) : old
    const nodes = nodesIn(cluster, datacenter)
    return nodes === 0 ? [] : [{ datacenter: datacenter!, factor: Math.min(factor, nodes), isHome }]
  })
}

function savedNames(saved: readonly Saved[]): string[] {
  return homesFirst(saved.flatMap(({ scheme = [] }) => scheme))
}

/** Returns the datacenters' names, sorted by how often each is a home, most often first. */
function homesFirst(parts: Scheme): string[] {
  const homes = (name: string) => parts.filter((at) => at.isHome && at.datacenter === name).length
  const names = [...new Set(parts.map(({ datacenter }) => datacenter))].sort()
  return names.sort((a, b) => homes(b) - homes(a))
}

function nodesIn({ members }: Cluster, datacenter: string | undefined): number {
  return machinesOf(members.filter((member) => member.datacenter === datacenter)).size
}

function sizesOf(cluster: Cluster): [datacenter: string, nodes: number][] {
  return (cluster.scheme ?? []).map(({ datacenter }) => [datacenter, nodesIn(cluster, datacenter)])
}

/** The highest replication factor that fits into the cluster, and into each datacenter. */
function factorMax(cluster: Cluster): number {
  return Math.min(machinesOf(cluster.members).size, ...sizesOf(cluster).map(([, nodes]) => nodes))
}
