/**
 * The interface between the key-value node and the layers on top of it, such as Redis and tables.
 * The node imports no layer. It gets them at its start, and calls them only as described here.
 * Plain gets and sets pass through none of this.
 */
import type { Connection } from '@cassiopeia/env'
import {
  type CassioError,
  type Hello,
  invariant,
  type WatchEndParams,
  type Welcome,
} from '@cassiopeia/protocol'
import type { AcceptorOwner } from '../base/transport/acceptor'
import type { InboundConnection } from '../base/transport/inbound-connection'
import type { PeerLink } from '../base/transport/peer-link'
import type { Login } from '../cluster/access/login'
import type { MemberLoads } from '../cluster/gossip/member-loads'
import type { HealthSource } from '../cluster/health/readiness'
import type { MapEditor } from '../cluster/members/map-editor'
import type { MembersService } from '../cluster/members/members-service'
import type { ClusterView } from '../cluster/topology/cluster-view'
import type { Membership } from '../cluster/topology/membership'
import type { RepairService } from '../replication/repair/repair-service'
import type { CallRow } from '../services/keys/call-table'
import type { ChunkFinder, NodeContext } from '../services/keys/node-context'
import type { CollectionChanger } from '../services/keys/serial-call'
import type { TtlConfirmationParts } from '../services/keys/ttl-confirmation'
import type { KeyspaceLoader } from '../services/keyspaces/keyspace-loader'
import type { ReportParts } from '../services/reports/node-reports'
import type { NodeParts, OpenData } from './node-parts'
import type { StartGate } from './start-gate'

/** The layers of one node. */
export interface Layers {
  /** Called when the store is open, and has accepted no cell yet. */
  open(data: OpenData): Promise<void>
  /**
   * Builds the layers, and starts none of them. The node calls them in the order of the keys, and
   * closes them in reverse. Seeds of the simulation replay by that order.
   */
  connect(host: LayerHost): Readonly<Record<string, Layer>>
}

/** The parts of a node that its layers may use. */
export interface LayerHost
  extends Pick<
    NodeParts,
    'ports' | 'time' | 'calls' | 'stamper' | 'store' | 'local' | 'serial' | 'repairState'
  > {
  readonly nodeId: string
  readonly node: NodeContext
  readonly health: HealthSource
  readonly gate: StartGate
  readonly membership: Membership
  readonly members: MembersService
  readonly loads: MemberLoads
  readonly repair: RepairService
  readonly keyspaces: KeyspaceLoader
}

/** What a layer adds to a node. */
export interface Layer<Service = unknown> {
  /** The object that other layers use. The node does not read it. */
  readonly service: Service
  readonly calls?: readonly CallRow[]
  readonly provides?: Partial<Provided>
  readonly jobs?: readonly Job[]
  readonly stop?: LayerStop
  /** How many clients are connected. */
  clients?(): number
  /** Called once, when the node first has a cluster map. */
  onFormed?(): void
  /** Called with each new view, after replication has it. */
  setView?(view: ClusterView): void
  /** Returns the layer's fields of a native connection's handshake. */
  welcome?(hello: Hello): Partial<Welcome>
  onPeerFound?(peer: PeerLink, welcome: Welcome): void
  onPeerLost?(peer: PeerLink): void
  /** Called with the parameters of each call 'watch-hurry'. */
  onWatchHurry?(params: unknown): void
  /** Called for each call 'watch-end'. */
  onWatchEnd?(login: Login, id: WatchEndParams['id']): void
}

/** What the node asks of exactly one layer. */
export interface Provided {
  /** Each of these three takes over a connection that speaks its protocol. */
  readonly redis: (connection: Connection) => InboundConnection
  readonly cql: (connection: Connection, refusal: CassioError | undefined) => InboundConnection
  readonly http: AcceptorOwner['adoptHttp']
  readonly changeCollection: CollectionChanger
  readonly decideSchema: MapEditor['decideSchema']
  readonly tableTtls: TtlConfirmationParts['tables']
  readonly findChunk: ChunkFinder
  /** The others are parts of the node's status and metrics. */
  readonly leftoverFindings: ReportParts['leftovers']
  readonly tableFindings: ReportParts['tables']
  readonly indexStatuses: ReportParts['indexes']
  readonly leaseCounts: ReportParts['leases']
  readonly bucketReports: ReturnType<ReportParts['bucket']>
}

const PROVIDED: Readonly<Record<keyof Provided, true>> = {
  redis: true,
  cql: true,
  http: true,
  changeCollection: true,
  decideSchema: true,
  tableTtls: true,
  findChunk: true,
  leftoverFindings: true,
  tableFindings: true,
  indexStatuses: true,
  leaseCounts: true,
  bucketReports: true,
}

/** Periodic work. All jobs of a node share one timer, so that an idle node seldom wakes. */
export interface Job {
  readonly intervalMs: number
  /** How late a run may be, so that it can share a wake-up with other jobs. */
  readonly toleranceMs: number
  run(nowMs: number, lateMs: number): void
}

export function everySecond(run: Job['run']): Job {
  return { intervalMs: 1_000, toleranceMs: 500, run }
}

/**
 * A layer's part in the stop of a node, in the order of the steps. A node that has failed does not
 * drain, and skips the steps from `announce` to `requests`.
 */
export interface LayerStop {
  /** Whether requests in flight depend on the node's watches, which then stay open for them. */
  needsWatches?(): boolean
  /** Ends the work that no request waits for. */
  begin?(): void
  /** Notifies clients, while the node still listens. */
  announce?(): void
  /** Called when the node accepts no more connections. */
  onNotListening?(): void
  /**
   * Called every few milliseconds, to close the connections that have been silent for `silenceMs`.
   * @param isLate Whether half of the time for clients to leave has passed.
   */
  endSessions?(silenceMs: number, isLate: boolean): void
  /** How many connections the node should wait for. */
  sessions?(): number
  /** How many requests are still unanswered. */
  requests?(): number
  /** The node closes its store only after the promise has settled. */
  close?(): Promise<void> | undefined
  /** Called when the node has stopped gossiping, and also if it fails to start. */
  leavePeers?(): void
  /** Called when the last connection has closed, so that no call can arrive any more. */
  release?(): void
}

/** The connected layers of a node. */
export class LayerSet {
  readonly all: readonly Layer[]
  readonly stops: readonly LayerStop[]
  readonly provided: Provided

  /** @throws if no layer, or more than one, provides something that the node needs. */
  constructor(readonly byName: Readonly<Record<string, Layer>>) {
    this.all = Object.values(byName)
    this.stops = this.all.flatMap(({ stop }) => stop ?? [])
    const provided = this.all.flatMap(({ provides = {} }) => Object.entries(provides))
    for (const name of Object.keys(PROVIDED)) {
      const count = provided.filter(([each]) => each === name).length
      invariant(count === 1, `one layer provides ${name}, not ${count}`)
    }
    this.provided = Object.fromEntries(provided) as unknown as Provided
  }

  welcome(hello: Hello): Partial<Welcome> {
    return Object.assign({}, ...this.all.map((layer) => layer.welcome?.(hello)))
  }
}
