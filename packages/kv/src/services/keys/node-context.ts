import type { Clock, Usage } from '@cassiopeia/env'
import { CassioError, type PackedScanPage, type ScanParams } from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { NodeSettings } from '../../base/common/options'
import type { HotKeys } from '../../base/telemetry/hot-keys'
import type { RequestTimes } from '../../base/telemetry/request-times'
import type { SlowRequests } from '../../base/telemetry/slow-requests'
import type { TransportPorts } from '../../base/transport/transport-ports'
import type { AccessControl } from '../../cluster/access/access-control'
import type { Login } from '../../cluster/access/login'
import type { NamedNode } from '../../cluster/gossip/named-node'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { FeatureGate } from '../../cluster/topology/feature-gate'
import type { Membership } from '../../cluster/topology/membership'
import type { Coordinator } from '../../replication/coordinator/coordinator'
import type { KeyspaceRules } from '../../replication/coordinator/keyspace-rules'
import type { Watches } from '../../replication/watch/watches'
import type { Machine } from '../reports/machine'
import type { NodeReports } from '../reports/node-reports'
import type { CallTable } from './call-table'
import type { ClientBudgets } from './client-budgets'
import { ClientKeyspace } from './client-keyspace'
import type { CollectionReader } from './collection-reader'
import type { KeyService } from './key-service'
import type { TtlConfirmation } from './ttl-confirmation'

/** A scan that a replica has refused for its map is repeated after this time at the latest. */
export const MAP_WAIT_MS = 100
/** With less time left, another attempt would only time out. */
const RETRY_MS_MIN = 20

/**
 * If an internal key names a chunk of a file, returns a function that reads the chunk from a bucket.
 * Call that when the replicas lack the chunk.
 */
export type ChunkFinder = (
  key: Buffer,
) => ((deadlineMs: number) => Promise<Buffer | undefined>) | undefined

export interface NodeContextParts {
  readonly findChunk: ChunkFinder
  readonly callTable: CallTable
  readonly settings: NodeSettings
  readonly counters: Counters
  readonly coordinator: Coordinator
  readonly keyService: KeyService
  readonly collections: CollectionReader
  readonly membership: Membership
  readonly namedNode: NamedNode
  readonly ttlConfirmation: TtlConfirmation
  readonly watches: Watches
  readonly reports: NodeReports
  readonly machine: Machine | undefined
  readonly transport: TransportPorts
  readonly budgets: ClientBudgets
  readonly clock: Clock
  readonly usage: Usage | undefined
  readonly access: AccessControl
  /**
   * Carries out a client's control call, such as `status` or `scan`, if its login permits.
   * @param epoch The epoch of the client's cluster map, if it has one.
   */
  readonly call: (
    method: string,
    params: unknown,
    deadlineMs: number,
    login: Login,
    epoch?: number,
  ) => Promise<unknown>
}

/** The parts of a node that the sessions of all protocols need. */
export class NodeContext {
  /** The node accepts no new requests. */
  isStopping = false
  readonly settings: NodeSettings
  readonly counters: Counters
  readonly coordinator: Coordinator
  readonly keyService: KeyService
  readonly collections: CollectionReader
  readonly watches: Watches
  readonly reports: NodeReports
  /** Undefined unless this node is a lane. */
  readonly machine: Machine | undefined
  readonly transport: TransportPorts
  readonly budgets: ClientBudgets
  readonly usage: Usage | undefined
  readonly access: AccessControl
  readonly findChunk: ChunkFinder
  readonly callTable: CallTable
  readonly ttlConfirmation: TtlConfirmation
  readonly namedNode: NamedNode
  readonly call: NodeContextParts['call']
  /** Keyspace 0, in which clients begin. Its methods look up the other keyspaces. */
  readonly keyspace: ClientKeyspace
  /** Says which keyspaces are served, with which quotas and default TTLs. */
  readonly keyspaceRules: KeyspaceRules
  readonly stamper: Stamper
  readonly store: CellStore
  readonly requestTimes: RequestTimes
  readonly slowRequests: SlowRequests
  readonly hotKeys: HotKeys

  constructor(private readonly parts: NodeContextParts) {
    this.settings = parts.settings
    this.counters = parts.counters
    this.coordinator = parts.coordinator
    this.keyService = parts.keyService
    this.collections = parts.collections
    this.watches = parts.watches
    this.reports = parts.reports
    this.machine = parts.machine
    this.transport = parts.transport
    this.budgets = parts.budgets
    this.usage = parts.usage
    this.access = parts.access
    this.findChunk = parts.findChunk
    this.callTable = parts.callTable
    this.ttlConfirmation = parts.ttlConfirmation
    this.namedNode = parts.namedNode
    this.call = parts.call
    const { shared } = parts.coordinator
    this.keyspaceRules = shared.keyspaces
    this.stamper = shared.stamper
    this.store = shared.store
    this.requestTimes = shared.times
    this.slowRequests = shared.slow
    this.hotKeys = shared.hotKeys
    this.keyspace = new ClientKeyspace({
      map: () => this.formedView?.map,
      defaultLevel: parts.settings.defaultLevel,
    })
  }

  /**
   * The cluster as this node sees it.
   * @throws CassioError CASSIO_UNAVAILABLE before the cluster has formed.
   */
  get view(): ClusterView {
    const { view } = this.coordinator.shared
    if (view === undefined) throw this.notFormed()
    return view
  }

  /** Like `view`, but undefined before the cluster has formed. */
  get formedView(): ClusterView | undefined {
    return this.coordinator.shared.view
  }

  /** The epoch of the cluster map; 0 until the cluster has formed. */
  get epoch(): number {
    return this.parts.membership.view?.map.epoch ?? 0
  }

  /** Says which features the cluster's feature level allows. */
  get features(): FeatureGate {
    return this.parts.membership.features
  }

  /** The epoch since which the cluster has had its present members. */
  get membersEpoch(): number {
    return this.parts.membership.view?.membersEpoch ?? 0
  }

  /**
   * Reads a page of a scan, and reads it again if the replicas of its partitions have changed.
   * The SDK uses `call` instead: it repeats the page itself, and may find a node with a newer map.
   * @param params Must ask for packed cells, unless `method` is `scan-by-key`.
   */
  async scan(
    params: ScanParams,
    deadlineMs: number,
    login: Login,
    method: 'scan' | 'scan-by-key' = 'scan',
  ): Promise<PackedScanPage> {
    const { time } = this.transport
    // A later attempt must refuse a keyspace that has been renamed since the caller chose it.
    const chosenEpoch = this.keyspaceRules.epoch
    for (;;) {
      const { epoch } = this
      try {
        return (await this.call(method, params, deadlineMs, login, chosenEpoch)) as PackedScanPage
      } catch (error) {
        const isStale = (error as CassioError).code === 'CASSIO_STALE_MAP'
        const leftMs = deadlineMs - time.refresh()
        if (!isStale || leftMs < RETRY_MS_MIN) throw error
        await this.parts.membership.reach(epoch + 1, Math.min(MAP_WAIT_MS, leftMs / 2))
        const isHopeless = this.isStopping && this.epoch === epoch
        if (isHopeless) throw new CassioError('CASSIO_CLOSED', 'the node is stopping')
      }
    }
  }

  /** The error for all requests until the cluster has formed. */
  notFormed(): CassioError {
    return this.parts.membership.notFormed()
  }

  /** The monotonic clock, as it was last read. */
  nowMs(): number {
    return this.transport.time.nowMs
  }

  wallMs(): number {
    return this.parts.clock.wallMs()
  }
}
