import {
  type ClusterMap,
  type ClusterMember,
  homeOf,
  type Keyspace,
  type MembersRequest,
  ROW_HOLDERS_MAX,
  type Scheme,
  schemeOf,
} from '@cassiopeia/protocol'
import { withLossRecorded } from './lost-replicas'
import { checkDatacenter, refuse } from './plan-input'
import {
  datacentersOf,
  impliedHome,
  type Replication,
  replicasOf,
  type Sharing,
} from './replications'

/** The replication factors and schemes (replicas per datacenter) of all keyspaces. */
export type Replicas = Omit<Sharing, 'members'>

export type SchemeRequest = Pick<MembersRequest, 'factors' | 'home'>

/**
 * Returns the factors and schemes after a change of members. The options `--rf` and `--home` change
 * the default keyspace. The home is the set of datacenters that decide on QUORUM. Other keyspaces
 * change here only when the cluster gets its first scheme, and when a datacenter is lost.
 * `withReplicasBack` handles a lost datacenter that returns.
 *
 * @throws CassioError CASSIO_REFUSED if the request is impossible.
 */
export function plannedReplicas(map: ClusterMap, requested: MembersRequest): Replicas {
  const { replicationFactor, factors, home, lost = [] } = requested
  if (factors !== undefined && Object.keys(factors).length === 0) {
    throw refuse('factors names no datacenter: give one, or leave it out')
  }
  const isByDatacenter = factors !== undefined || home !== undefined
  if (replicationFactor !== undefined && (isByDatacenter || map.scheme !== undefined)) {
    const names = map.scheme ? datacentersOf(map.scheme) : holdingDatacenters(map.members)
    const example = names.map((name) => `${name}=${replicationFactor}`).join(',')
    throw refuse(`replicas are set for each datacenter: name them, as in --rf ${example}`)
  }
  if (!isByDatacenter && lost.length === 0) {
    return { replicationFactor: replicationFactor ?? map.replicationFactor }
  }
  const kept = lost.find((name) => factors?.[name] || home?.includes(name))
  if (kept !== undefined) throw refuse(`${kept} is lost: it cannot have replicas, or be the home`)
  const present = map.scheme ?? firstScheme(map, requested)
  const remains = present.filter(({ datacenter }) => !lost.includes(datacenter))
  const scheme = changedScheme(map, remains, requested)
  const isFirst = map.scheme === undefined
  if (map.keyspaces === undefined || !(isFirst || lost.length > 0)) return replicasOf(scheme)
  const keyspaces = map.keyspaces.map((keyspace): Keyspace => {
    const own = isFirst
      ? followedScheme(map, keyspace, scheme)
      : schemeWithout(lost, keyspace, scheme)
    const recorded = withLossRecorded(keyspace, lost)
    return { ...recorded, ...replicasOf(own) }
  })
  return { ...replicasOf(scheme), keyspaces }
}

/**
 * Applies `--rf` and `--home` to a scheme. Only the datacenters that they name change; a factor of
 * 0 removes the datacenter. Without `--home`, the homes are those of `impliedHome`.
 *
 * @throws CassioError CASSIO_REFUSED for unknown names, and if no home would be left.
 */
export function changedScheme(
  map: ClusterMap,
  present: Scheme,
  { factors = {}, home }: SchemeRequest,
): Scheme {
  const next = new Map(present.map(({ datacenter, factor }) => [datacenter, factor]))
  for (const name of [...Object.keys(factors), ...(home ?? [])]) checkDatacenter(map, name)
  for (const [name, factor] of Object.entries(factors)) {
    if (!Number.isInteger(factor) || factor < 0 || factor > ROW_HOLDERS_MAX) {
      const range = `a whole number from 0 to ${ROW_HOLDERS_MAX}`
      throw refuse(`the replication factor of ${name} is ${range}, not ${factor}`)
    }
    if (factor === 0) next.delete(name)
    else next.set(name, factor)
  }
  if (next.size === 0) {
    throw refuse('no datacenter would have replicas: give one a factor, with --rf NAME=N')
  }
  const empty = home?.find((name) => !next.has(name))
  if (empty !== undefined) {
    throw refuse(`${empty} has no replicas, so it cannot be the home: add --rf ${empty}=N`)
  }
  const names = [...next.keys()].sort()
  const homes = home ?? impliedHome(present, names, map.scheme)
  if (!names.some((name) => homes.includes(name))) {
    throw refuse(`no datacenter would be the home: name one of ${names.join(', ')} with --home`)
  }
  return schemeOf(Object.fromEntries(next), homes)
}

/**
 * The scheme to start from when replicas are first set by datacenter. If all data is in one
 * datacenter, that datacenter gets the cluster's factor and is the home. Otherwise the scheme is
 * empty, and the request must name every datacenter with data.
 */
function firstScheme(map: ClusterMap, { factors = {} }: SchemeRequest): Scheme {
  const holding = holdingDatacenters(map.members)
  if (holding.length === 1) return schemeIn(holding[0]!, map)
  for (const name of Object.keys(factors)) checkDatacenter(map, name)
  const unnamed = holding.filter((name) => !Object.hasOwn(factors, name))
  if (unnamed.length === 0) return []
  const example = holding.map((name) => `${name}=${map.replicationFactor}`).join(',')
  throw refuse(
    `the first --rf by datacenter must name all that hold data, also ${unnamed.join(', ')}: ` +
      `as in --rf ${example}`,
  )
}

/**
 * The first scheme of a non-default keyspace. The keyspace has used all members so far, so it gets
 * the datacenters and the home of the default keyspace's scheme. If both keyspaces had the same
 * factor, it gets that scheme's factors too. Otherwise it keeps its own factor in each datacenter,
 * capped at the default keyspace's factor there. The cap does not apply to a datacenter that held
 * all data.
 */
function followedScheme(
  map: ClusterMap,
  { replicationFactor }: Keyspace,
  defaultScheme: Scheme,
): Scheme {
  if (replicationFactor === map.replicationFactor) return defaultScheme
  const holding = holdingDatacenters(map.members)
  return defaultScheme.map((part) => {
    const heldAll = holding.length === 1 && holding[0] === part.datacenter
    const factor = heldAll ? replicationFactor : Math.min(replicationFactor, part.factor)
    return { ...part, factor }
  })
}

/**
 * A keyspace's scheme without the lost datacenters. If its home was lost, the new home is that of
 * the default keyspace, provided that this keyspace has replicas there. Otherwise it is the
 * datacenter with the most replicas. A keyspace that has lost all its replicas starts again in the
 * home of the default keyspace.
 */
function schemeWithout(lost: readonly string[], keyspace: Keyspace, defaultScheme: Scheme): Scheme {
  const left = keyspace.scheme!.filter(({ datacenter }) => !lost.includes(datacenter))
  if (left.some(({ isHome }) => isHome)) return left
  const homes = defaultScheme.filter(({ isHome }) => isHome)
  if (left.length === 0) {
    return [{ ...homes[0]!, factor: Math.min(keyspace.replicationFactor, homes[0]!.factor) }]
  }
  const shared = left.filter(({ datacenter }) => homeOf(defaultScheme).includes(datacenter))
  const largest = left.reduce((one, other) => (other.factor > one.factor ? other : one))
  const chosen = shared.length > 0 ? shared : [largest]
  return left.map((part) => ({ ...part, isHome: chosen.includes(part) }))
}

/** The scheme that has all replicas in one datacenter. */
export function schemeIn(
  datacenter: string,
  { replicationFactor }: Pick<Replication, 'replicationFactor'>,
): Scheme {
  return [{ datacenter, factor: replicationFactor, isHome: true }]
}

/** The datacenters of the members that have data. */
export function holdingDatacenters(members: readonly ClusterMember[]): string[] {
  return datacentersOf(members.filter(({ phase }) => phase !== 'joined'))
}
