import type { ClusterView, Replication } from '../connection/cluster-view'
import type { ConnectionPool } from '../connection/connection-pool'
import type { PoolNode } from '../connection/pool-node'
import { ANY_NODE } from './routing-policy'

type Routes = (readonly PoolNode[] | undefined)[]

/**
 * Finds the replicas of a key in the client's current datacenter, by the key's hash. Routes are
 * computed when first needed, and discarded when a node connects or is lost, or the map or the
 * datacenter changes.
 */
export class RouteTable {
  /** The default keyspace's routes, by partition. */
  private routes: Routes = []
  /** Other keyspaces' routes, by replication factor and then by partition within the keyspace. */
  private byFactor: (Routes | undefined)[] = []
  private currentView: ClusterView | undefined

  constructor(private readonly pool: ConnectionPool) {}

  get view(): ClusterView | undefined {
    return this.currentView
  }

  install(view: ClusterView): void {
    this.currentView = view
    this.refresh()
  }

  /** Discards the routes. Call it when a node connects or is lost, or the datacenter changes. */
  refresh(): void {
    this.routes = []
    this.byFactor = []
  }

  /** The key's replicas. For `ANY_NODE`, or without a map: the datacenter's connected nodes. */
  nodesFor(hash: number, keyspace: Replication | undefined): readonly PoolNode[] {
    const view = this.currentView
    if (view === undefined || hash === ANY_NODE) return this.pool.near
    const position = view.positionOf(hash)
    const routes = keyspace === undefined ? this.routes : this.routesOf(view, keyspace)
    routes[position] ??= this.findRoute(view, position, keyspace)
    return routes[position]
  }

  private get datacenter(): string {
    return this.pool.locality?.current ?? ''
  }

  private routesOf(view: ClusterView, keyspace: Replication): Routes {
    const factor = view.factorIn(this.datacenter, keyspace)
    this.byFactor[factor] ??= []
    return this.byFactor[factor]
  }

  private findRoute(view: ClusterView, position: number, keyspace?: Replication): PoolNode[] {
    const { datacenter, pool } = this
    const replicas = view.replicasOf(position, datacenter, view.factorIn(datacenter, keyspace))
    return replicas.flatMap((member) => pool.nodeOfMember(member) ?? [])
  }
}
