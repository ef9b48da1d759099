import type { CreateKeyspaceOptions } from '@cassiopeia/client'
import {
  CassioError,
  type ClusterMap,
  DEFAULT_KEYSPACE,
  describeScheme,
  hasHashTags,
  homeOf,
  type Keyspace,
  type KeyspaceSettings,
} from '@cassiopeia/protocol'
import type { Moment } from '../cells/cell-source'

/** Decides where the keyspaces of a point go. Pure. */

export type Replicas = Pick<KeyspaceSettings, 'replicationFactor' | 'factors' | 'home'>

export interface KeyspaceChoice {
  /** Restores only the keyspace with this name, and no users. */
  readonly keyspace?: string | undefined
  /** Another name for that keyspace in the cluster. */
  readonly as?: string | undefined
  /** The replicas of the keyspaces that are created. Default: the saved ones. */
  readonly replicas?: Replicas | undefined
}

/** A keyspace of the point, and its name in the cluster. */
export interface Route {
  /** Undefined for the point's default keyspace. */
  readonly saved: Keyspace | undefined
  readonly name: string
}

/** The keyspaces into which a run writes. */
export interface KeyspacesMark {
  /** A hash of their ids. The position does not hold for others with the same names. */
  readonly ids: string
  /** The numbers, in the point, of those that the restore has created. */
  readonly created: readonly number[]
}

/**
 * @returns undefined for the default keyspace.
 * @throws CassioError CASSIO_NO_KEYSPACE, which lists the point's keyspaces.
 */
export function savedKeyspace(point: Moment, name: string): Keyspace | undefined {
  const { keyspaces = [], only = name } = point
  if (only !== name) throw hasOnly(only)
  const found = keyspaces.find((each) => each.name === name)
  if (found !== undefined || name === DEFAULT_KEYSPACE) return found
  const names = [DEFAULT_KEYSPACE, ...keyspaces.map((each) => each.name)].join(', ')
  const message = `the point has no keyspace ${JSON.stringify(name)}; it has: ${names}`
  const advice = 'cassio backups ADDRESS shows the keyspaces of each point. Choose one with --at.'
  throw new CassioError('CASSIO_NO_KEYSPACE', message, { advice })
}

/** @throws as `savedKeyspace`. */
export function routesOf(point: Moment, { keyspace, as }: KeyspaceChoice): Route[] {
  if (keyspace !== undefined) {
    return [{ saved: savedKeyspace(point, keyspace), name: as ?? keyspace }]
  }
  if (point.only !== undefined) throw hasOnly(point.only)
  const others = (point.keyspaces ?? []).map((saved) => ({ saved, name: saved.name }))
  return [{ saved: undefined, name: DEFAULT_KEYSPACE }, ...others]
}

function hasOnly(name: string): CassioError {
  const advice = `To restore that one, give --keyspace ${name}.`
  return new CassioError('CASSIO_NO_KEYSPACE', `the point has only the keyspace ${name}`, {
    advice,
  })
}

/**
 * Returns the options that create a keyspace, without its quota.
 * @throws CassioError CASSIO_REFUSED if the cluster cannot have the saved replicas.
 */
export function creationOf(
  { saved }: Route,
  map: Pick<ClusterMap, 'scheme' | 'members'>,
  replicas: Replicas | undefined,
): CreateKeyspaceOptions {
  if (saved === undefined) return { ...replicas }
  const { id, level, ttlMs } = saved
  return { ...(replicas ?? savedReplicas(saved, map)), level, ttlMs, hashTags: hasHashTags(id) }
}

function savedReplicas(
  { name, replicationFactor, scheme }: Keyspace,
  map: Pick<ClusterMap, 'scheme' | 'members'>,
): Replicas {
  const nodesIn = (datacenter: string) =>
    map.members.filter((member) => member.datacenter === datacenter).length
  if (scheme !== undefined) {
    if (map.scheme && scheme.every(({ datacenter, factor }) => nodesIn(datacenter) >= factor)) {
      const factors = Object.fromEntries(scheme.map((each) => [each.datacenter, each.factor]))
      return { factors, home: homeOf(scheme) }
    }
  } else {
    const sizes = map.scheme?.map(({ datacenter }) => nodesIn(datacenter)) ?? [map.members.length]
    if (Math.min(...sizes) >= replicationFactor) return { replicationFactor }
  }
  const had = scheme ? `the replicas ${describeScheme(scheme)}` : `${replicationFactor} replicas`
  const message = `the keyspace ${name} had ${had}, which this cluster cannot have`
  const advice =
    'Choose the replicas of all new keyspaces with --rf, such as --rf 1 or --rf east=3,west=3. ' +
    `Or create this one first: cassio keyspace ${name} --create`
  throw new CassioError('CASSIO_REFUSED', message, { advice })
}
