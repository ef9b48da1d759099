import {
  CassioError,
  type ConsistencyCode,
  ConsistencyLevel,
  consistencyName,
  keyspaceIdOfKey,
  keyspacePrefix,
  MessageType,
  type SerialParams,
  type TransactionParams,
} from '@cassiopeia/protocol'
import type { ClusterView } from '../connection/cluster-view'
import { hasLevelParam } from '../connection/request'
import type { Operation } from '../dispatch/operation'
import type { ClientSettings } from '../options'

/** Determines a request's consistency level in a cluster with datacenters. Pure. */

export type GivenLevels = Pick<ClientSettings, 'readLevelGiven' | 'writeLevelGiven'>

const { LOCAL_ONE, LOCAL_QUORUM, QUORUM } = ConsistencyLevel

/**
 * Returns a request's level; 0 for a control call that has none. For an atomic operation it also
 * sets `params.level` to the level at which the client normally reads and writes the operation's
 * keys, because the node must keep that level's guarantees.
 */
export function settleLevel(operation: Operation, view: ClusterView, given: GivenLevels): number {
  const { body, level } = operation
  if (body.type !== MessageType.CALL) return level
  const params = body.params as { level: ConsistencyLevel }
  const isWatch = body.method === 'watch' || body.method === 'cql-watch'
  if (hasLevelParam(body) || isWatch) return ConsistencyLevel[params.level] ?? 0
  if (body.method === 'lease-write' || body.method === 'lease-release') {
    const { keyspace = 0 } = body.params as { readonly keyspace?: number }
    const code = atomicLevel([keyspacePrefix(keyspace)], view, given)
    if (code === LOCAL_QUORUM) params.level = 'LOCAL_QUORUM'
    // Return no level, so that a node of any datacenter may serve the call. A lease must survive
    // the loss of its client's datacenter.
    return 0
  }
  if (body.method !== 'serial' && body.method !== 'transaction') return 0
  const code = level || atomicLevel(keysOf(body.params as SerialParams), view, given)
  params.level = consistencyName(code as ConsistencyCode)
  return code
}

/** The error of a request at a LOCAL level from a client without the option `datacenter`. */
export function noDatacenterError(level: number, view: ClusterView): CassioError {
  const name = consistencyName(level as ConsistencyCode)
  const message = `${name} needs the client's datacenter: ${view.datacenters.join(', ')}`
  const advice =
    'Name one of them with the option datacenter, or with --datacenter. ' +
    "A call that names no level has its keyspace's."
  return new CassioError('CASSIO_CONFIG', message, { advice })
}

function keysOf(params: SerialParams | TransactionParams): Buffer[] {
  return 'key' in params ? [params.key] : [...params.reads, ...params.writes].map(({ key }) => key)
}

/** The default level for these keys. If their levels differ, LOCAL_QUORUM wins, then LOCAL_ONE. */
function atomicLevel(keys: readonly Buffer[], view: ClusterView, given: GivenLevels): number {
  const levels = keys.flatMap((key) => {
    const id = keyspaceIdOfKey(key, 0, key.length)
    const keyspace = id === 0 ? undefined : view.map.keyspaces?.find((each) => each.id === id)
    const fallback = ConsistencyLevel[keyspace?.level ?? 'QUORUM']
    return [given.writeLevelGiven ?? fallback, given.readLevelGiven ?? fallback]
  })
  return [LOCAL_QUORUM, LOCAL_ONE].find((each) => levels.includes(each)) ?? levels[0] ?? QUORUM
}
