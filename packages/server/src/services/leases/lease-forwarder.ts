import { type ClusterView, type ForwardedCall, type Forwarder, fieldsOf } from '@cassiopeia/kv'
import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, isHomeIn, type PermissionList, Permissions } from '@cassiopeia/protocol'
import { type LeaseUser, parseLeaseName } from './lease-checks'

const METHODS = ['lease-take', 'lease-write', 'lease-release'] as const

/** A lease call of several atomic operations. It runs in the home: the Paxos datacenters. */
export interface HomeCall {
  readonly method: (typeof METHODS)[number]
  readonly params: unknown
  readonly user: LeaseUser
}

/** The parameters of `lease-at-home`. */
interface Forwarded extends Omit<HomeCall, 'user'> {
  readonly user: string
  /** Null for the root user. A token may have fewer permissions than its user. */
  readonly permissions: PermissionList | null
}

/** Whether this node is in a home datacenter of the key. Always true without datacenters. */
export function isAtHome(view: ClusterView, key: Buffer): boolean {
  if (!view.hasDatacenters) return true
  const { scheme } = view.rowOf(partitionOfKey(key, view.table.partitionBits))
  return isHomeIn(scheme, view.ownDatacenter)
}

/**
 * Sends a call to the home datacenters of its keyspace. From outside, taking a lease would cross
 * the long link four times. Taking also changes keys that all leases share (`NOTICE_KEYS`), and
 * slow Paxos rounds from outside would lose those keys to the rounds of the home's own nodes.
 *
 * Heartbeats are not forwarded. They need no round, and must not depend on a single node.
 * @param here Carries the call out on this node.
 */
export function runAtHome(
  forwarder: Forwarder,
  homeRequest: ForwardedCall['homeRequest'],
  call: HomeCall,
  here: (call: HomeCall) => Promise<unknown>,
): Promise<unknown> {
  const { method, params, user } = call
  const permissions = user.permissions.isRoot ? null : user.permissions.list
  const forwarded: Forwarded = { method, params, user: user.name, permissions }
  let isHere = false
  const runHere = (isRepeat: boolean) => {
    isHere = true
    return here(isRepeat ? { ...call, params: { ...(params as object), isRepeat } } : call)
  }
  return forwarder
    .runNamed({ method: 'lease-at-home', params: forwarded, homeRequest, bytes: 0 }, runHere)
    .catch((error: CassioError) => {
      // Only this node has the login, which builds the error and writes the audit record.
      throw error.code === 'CASSIO_FORBIDDEN' && !isHere
        ? user.refuse(parseLeaseName(params))
        : error
    })
}

/** Parses `lease-at-home`. @throws CassioError CASSIO_INVALID. */
export function parseForwarded(given: unknown): HomeCall {
  const { method, params, user, permissions } = fieldsOf<Forwarded>(given)
  if (!METHODS.includes(method!) || typeof user !== 'string' || typeof permissions !== 'object') {
    throw new CassioError('CASSIO_INVALID', 'the forwarded call is malformed')
  }
  return {
    method: method!,
    params,
    user: {
      name: user,
      permissions: permissions === null ? Permissions.ROOT : Permissions.of(permissions),
      refuse: () => new CassioError('CASSIO_FORBIDDEN', 'the lease has keys of another user'),
    },
  }
}
