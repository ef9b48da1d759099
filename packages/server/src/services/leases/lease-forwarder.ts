import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, isHomeIn, type PermissionList, Permissions } from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { fieldsOf } from '../../cluster/topology/peer-interface'
import type { NodeContext } from '../keys/node-context'
import { type LeaseUser, parseLeaseName } from './lease-checks'

const METHODS = ['lease-take', 'lease-write', 'lease-release'] as const

/** A call that consists of several atomic operations. */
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

/** After these errors another node may still succeed. */
const OF_THE_NODE: ReadonlySet<string> = new Set([
  'CASSIO_CLOSED',
  'CASSIO_CONNECTION',
  'CASSIO_STAMP_AHEAD',
  'CASSIO_TIMEOUT',
  'CASSIO_UNAVAILABLE',
])

/** Whether this node lies in the home of a key. Without datacenters every node does. */
export function isAtHome(view: ClusterView, key: Buffer): boolean {
  return !view.hasDatacenters || isHomeIn(rowOf(view, key).scheme, view.ownDatacenter)
}

/**
 * Sends calls to the home of their keyspace. From outside, a take would cross the long link four
 * times, and its slow rounds on the notice would lose to those of the home's own nodes.
 *
 * Heartbeats are not forwarded. They need no round, and must not depend on a single node.
 */
export class LeaseForwarder {
  constructor(
    private readonly node: NodeContext,
    private readonly calls: Pick<PeerCalls, 'call'>,
  ) {}

  /**
   * A node of the home gets half of the time. If it fails, this node repeats the call itself.
   * @param here Carries the call out on this node.
   */
  async run(
    recordKey: Buffer,
    call: HomeCall,
    deadlineMs: number,
    here: (call: HomeCall) => Promise<unknown>,
  ): Promise<unknown> {
    const peer = this.choose(recordKey)
    if (peer === undefined) return here(call)
    const { method, params, user } = call
    const permissions = user.permissions.isRoot ? null : user.permissions.list
    const forwarded: Forwarded = { method, params, user: user.name, permissions }
    const givenMs = Math.max(1, (deadlineMs - this.node.nowMs()) / 2)
    try {
      return await this.calls.call(peer, 'lease-at-home', forwarded, givenMs)
    } catch (error) {
      const { code } = error as CassioError
      // Only this node has the login, which words the refusal and writes it to the audit log.
      if (code === 'CASSIO_FORBIDDEN') throw user.refuse(parseLeaseName(params))
      if (!OF_THE_NODE.has(code)) throw error
    }
    const repeat = { ...call, params: { ...(params as object), isRepeat: true } }
    return here(repeat).catch((error: unknown) => {
      if (!(error instanceof CassioError) || !OF_THE_NODE.has(error.code)) throw error
      const { code, message, advice, causes } = error
      throw new CassioError(code, message, { advice, causes, applied: 'unknown' })
    })
  }

  /** @returns undefined if this node is in the home, reaches no replica there, or must refuse. */
  private choose(key: Buffer): PeerLink | undefined {
    const { view, coordinator } = this.node
    if (coordinator.shared.stamper.servingRefusal !== undefined) return undefined
    if (isAtHome(view, key)) return undefined
    const { holders, scheme } = rowOf(view, key)
    const live = holders.filter(
      (seat) => isHomeIn(scheme, view.datacenterOf(seat)) && view.isLive(seat),
    )
    const seat = live[Math.floor(this.node.transport.random.unit() * live.length)]
    return seat === undefined ? undefined : view.peers[seat]
  }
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

function rowOf(view: ClusterView, key: Buffer) {
  return view.rowOf(partitionOfKey(key, view.table.partitionBits))
}
