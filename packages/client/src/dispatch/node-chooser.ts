import type { Tuning } from '@cassiopeia/env'
import type { ConnectionPool } from '../connection/connection-pool'
import type { PoolNode } from '../connection/pool-node'
import type { DatacenterRouting } from '../datacenters/datacenter-routing'
import { CallKinds } from './call-kind'
import type { Operation } from './operation'
import type { RouteTable } from './route-table'
import { chooseNode, isFirstRate, isSlow } from './routing-policy'

/** Writes prefer their key's first replica for this long after a node has reported contention. */
const AFFINITY_MS = 5_000
/** A client that writes steadily pings the nodes that it has not heard for this long. */
const PING_MS = 250

/** Chooses a call's node: by `routing-policy`, unless the call gains from a particular node. */
export class NodeChooser {
  /** When a node last reported that many of its writes conflict. */
  contendedAtMs = Number.NEGATIVE_INFINITY
  /** Rises with each choice, so that equally good nodes take turns. */
  private turn = 0
  private pingedAtMs = Number.NEGATIVE_INFINITY
  private readonly routesToReplicas: boolean
  private readonly writesToLeaders: boolean

  constructor(
    private readonly pool: ConnectionPool,
    private readonly routes: RouteTable,
    tuning: Tuning,
  ) {
    this.routesToReplicas = tuning.uses('client.replica-routing')
    this.writesToLeaders = tuning.uses('client.write-affinity')
  }

  choose(
    operation: Operation,
    datacenters: DatacenterRouting | undefined,
    nowMs: number,
  ): PoolNode | undefined {
    const { target } = operation
    if (target !== undefined) {
      return chooseNode([this.pool.reachedAs(target)], [], operation, 0, nowMs)
    }
    // A chain stays on one connection, so that its calls arrive in order.
    const before = operation.follows?.newest
    if (before && !operation.lastNode && before.node.connection === before.connection)
      return before.node
    if (nowMs - this.pingedAtMs >= PING_MS && operation.isWrite) this.pingUnused(nowMs)
    this.turn = (this.turn + 1) & 0xffff
    const { hash, keyspace } = operation
    const replicas = this.routesToReplicas ? this.routes.nodesFor(hash, keyspace) : []
    const near =
      replicas.length > 1 && this.prefersFirst(replicas, operation, nowMs)
        ? replicas[0]
        : (nodeForLock(replicas, operation, nowMs) ??
          chooseNode(replicas, this.pool.near, operation, this.turn, nowMs))
    return datacenters === undefined ? near : datacenters.choose(operation, near, this.turn, nowMs)
  }

  /** Chooses among the nodes with spare capacity, for a call whose best node is overloaded. */
  chooseSpare(operation: Operation, nowMs: number): PoolNode | undefined {
    const others = this.pool.near.filter((node) => node.hasSpareCapacity(nowMs))
    return chooseNode(others, [], operation, this.turn, nowMs)
  }

  /**
   * A contended write ends as unknown if its node is silent. The pool's ping once a second would
   * notice that too late for a node that the client happens not to use.
   */
  private pingUnused(nowMs: number): void {
    const isSteady = nowMs - this.pingedAtMs < 2 * PING_MS
    this.pingedAtMs = nowMs
    for (const { connection } of isSteady ? this.pool.near : []) {
      if (connection !== undefined && nowMs - connection.receivedMs >= PING_MS) connection.ping()
    }
  }

  /**
   * Whether a call goes to its key's first replica. Nodes would forward an atomic write there, and
   * plain writes do not conflict if one node stamps them all.
   */
  private prefersFirst(
    replicas: readonly PoolNode[],
    operation: Operation,
    nowMs: number,
  ): boolean {
    const leader = replicas[0]!
    const gains = operation.isWrite
      ? this.writesToLeaders &&
        nowMs - this.contendedAtMs < AFFINITY_MS &&
        !leader.isAtCapacity(nowMs)
      : operation.kind.hasLeader
    return gains && isFirstRate(leader, operation, nowMs) && !isSlow(leader, replicas)
  }
}

/** The edits of a lock's line do not take turns among nodes, so that they arrive in order. */
function nodeForLock(
  replicas: readonly PoolNode[],
  operation: Operation,
  nowMs: number,
): PoolNode | undefined {
  if (operation.kind !== CallKinds.lockEdit) return undefined
  return replicas.find(
    (node) => isFirstRate(node, operation, nowMs, Infinity) && !isSlow(node, replicas),
  )
}
