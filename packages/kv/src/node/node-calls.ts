import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, type ControlMethod, type VoteParams } from '@cassiopeia/protocol'
import type { Stamper } from '../base/clock/stamper'
import type { Login } from '../cluster/access/login'
import type { ClusterView } from '../cluster/topology/cluster-view'
import type { Membership } from '../cluster/topology/membership'
import { checkReplicas } from '../cluster/topology/peer-interface'
import { guardCall, untilTtlConfirmation } from '../protocols/native/call-guards'
import { checkNames } from '../protocols/native/check-names'
import {
  type CallRow,
  type CallTable,
  type PeerCall,
  unknownMethod,
} from '../services/keys/call-table'
import type { NodeContext } from '../services/keys/node-context'

/** How long this node waits for a cluster map that another node already has. */
export const CATCH_UP_MS = 2_000

export interface NodeCallsParts {
  readonly node: NodeContext
  readonly membership: Membership
  readonly stamper: Stamper
}

/** Checks the control calls of clients and other nodes, and passes them to their handlers. */
export class NodeCalls {
  /** Forwarded operations in progress. Outside their rounds, they read replicas or await a map. */
  forwardedInFlight = 0
  /** When another node last forwarded an operation that it cannot repeat elsewhere. */
  forwardedMs = Number.NEGATIVE_INFINITY
  readonly table: CallTable

  constructor(private readonly parts: NodeCallsParts) {
    this.table = parts.node.callTable
  }

  async answerClient(
    method: string,
    params: unknown,
    deadlineMs: number,
    login: Login,
    epoch?: number,
  ): Promise<unknown> {
    const { node, stamper } = this.parts
    guardCall(node, login, method, params, epoch)
    const lease = untilTtlConfirmation(node, method, params, deadlineMs)
    if (lease !== undefined) await lease.then(() => guardCall(node, login, method, params, epoch))
    checkNames(login, params, stamper)
    const row = this.table.rowOf(method)
    if (row?.client === undefined) return unknownMethod(method)
    return row.client({ method: method as ControlMethod, params, deadlineMs, login })
  }

  async answerPeer(
    from: string,
    method: string,
    params: unknown,
    deadlineMs: number,
  ): Promise<unknown> {
    const lease = untilTtlConfirmation(this.parts.node, method, params, deadlineMs)
    if (lease !== undefined) await lease
    const row = this.table.rowOf(method)
    const call = { method: method as ControlMethod, params, deadlineMs, from }
    if (row?.isForwardedOnce === true) return this.serveForwarded(row, call)
    if (row?.peer !== undefined) return row.peer(call)
    if (row?.replica === undefined) return this.refuse(method, params)
    return row.replica(call, await this.viewFor(params))
  }

  /**
   * Refuses a peer's call that this node does not serve.
   * @throws CassioError CASSIO_STALE_MAP if the maps differ, and otherwise CASSIO_INVALID.
   */
  async refuse(method: string, params: unknown): Promise<never> {
    await this.viewFor(params)
    return unknownMethod(method)
  }

  /**
   * Returns the view by which to serve a call about partitions. The view's map is at least as new
   * as the caller's, and the call's partitions have the same replicas in both maps.
   * @throws CassioError CASSIO_STALE_MAP.
   */
  async viewFor(params: unknown): Promise<ClusterView> {
    const { membership } = this.parts
    const epoch = (params as Partial<VoteParams> | null)?.epoch
    if (Number.isSafeInteger(epoch)) await membership.reach(epoch!, CATCH_UP_MS)
    const { view } = membership
    if (view === undefined || !Number.isSafeInteger(epoch) || view.map.epoch < epoch!) {
      throw new CassioError('CASSIO_STALE_MAP', `this node is at epoch ${view?.map.epoch ?? 0}`)
    }
    checkReplicas(view, epoch!, partitionsOf(view, params))
    return view
  }

  /** A stop waits for the answer. */
  private async serveForwarded(row: CallRow, call: PeerCall): Promise<unknown> {
    this.forwardedMs = this.parts.node.nowMs()
    this.forwardedInFlight += 1
    try {
      return await row.peer!(call)
    } finally {
      this.forwardedInFlight -= 1
    }
  }
}

/** Returns the partitions that a call names. Whether the call is valid is checked later. */
function partitionsOf(view: ClusterView, params: unknown): readonly number[] {
  const { partition, partitions, key } = params as Readonly<Record<string, unknown>>
  if (Array.isArray(partitions)) return partitions
  if (typeof partition === 'number') return [partition]
  if (!(key instanceof Uint8Array)) return []
  return [partitionOfKey(key, view.table.partitionBits)]
}
