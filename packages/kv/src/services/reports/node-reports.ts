import type { Ports } from '@cassiopeia/env'
import type {
  AutomaticChange,
  ClusterTraffic,
  ControlMethod,
  DatacenterStatus,
  FilesLoad,
  HotKeysReport,
  IndexStatus,
  KeyspaceBytes,
  KeyspaceInfo,
  MemberTraffic,
  MoveProgress,
  NodeLoad,
  NodeStatus,
  NodeTraffic,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { Counters } from '../../base/common/counters'
import type { NodeSettings } from '../../base/common/options'
import { addHotKeys } from '../../base/telemetry/hot-keys'
import { RecentTimes } from '../../base/telemetry/recent-times'
import { Verb } from '../../base/telemetry/request-times'
import { SLOW_REQUESTS_KEPT, type SlowRequest } from '../../base/telemetry/slow-requests'
import { bucketOf, TIME_BUCKETS } from '../../base/telemetry/time-buckets'
import type { LoopTime } from '../../base/transport/loop-time'
import type { NodeTls } from '../../base/transport/node-tls'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerTraffic, Traffic } from '../../base/transport/peer-traffic'
import type { PlainCount } from '../../base/transport/plain-callers'
import type { QuotaUsage } from '../../cluster/access/user-quotas'
import type { GossipCore } from '../../cluster/gossip/gossip-core'
import type { MemberLoads } from '../../cluster/gossip/member-loads'
import { type HealthParts, NodeHealth } from '../../cluster/health/node-health'
import type { Finding } from '../../cluster/health/own-problems'
import { type PartitionStates, PartitionWatch } from '../../cluster/health/partition-states'
import { SlowNodeWatch } from '../../cluster/health/slow-node-watch'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { Membership } from '../../cluster/topology/membership'
import type { NodeIdentity } from '../../cluster/topology/node-identity'
import type { Coordinator } from '../../replication/coordinator/coordinator'
import type { Hints } from '../../replication/hints/hints'
import type { RepairService } from '../../replication/repair/repair-service'
import type { Mover } from '../../replication/streaming/mover'
import type { BucketCounts, LeaseCounts, MetricSources } from './metric'
import { metricsText } from './metrics'
import { nodeLoad, nodeStatus } from './status'

export interface ReportParts {
  readonly settings: NodeSettings
  readonly identity: NodeIdentity
  readonly store: CellStore
  readonly stamper: Stamper
  readonly counters: Counters
  readonly hints: Hints
  readonly calls: PeerCalls
  readonly peerTraffic: PeerTraffic
  readonly time: LoopTime
  readonly ports: Ports
  readonly membership: Membership
  readonly gossip: GossipCore
  readonly loads: Pick<MemberLoads, 'refresh'>
  readonly coordinator: Coordinator
  readonly repair: RepairService
  readonly mover: Mover
  readonly move: () => MoveProgress | null
  readonly automaticChanges: () => readonly AutomaticChange[]
  readonly clients: () => number
  readonly leases: () => LeaseCounts | undefined
  readonly bucket: () => {
    readonly counts: BucketCounts | undefined
    load(): FilesLoad | undefined
    findings(nowMs: number): readonly Finding[]
  }
  readonly leftovers: () => readonly Finding[]
  readonly selfRepair: HealthParts['selfRepair']
  readonly askLeader: HealthParts['askLeader']
  readonly tables: (nowMs: number) => readonly Finding[]
  readonly indexes: () => Promise<readonly IndexStatus[]> | undefined
  readonly keyspaceBytes: () => KeyspaceBytes
  readonly keyspaces: () => readonly KeyspaceInfo[] | undefined
  readonly memoryUse: () => MetricSources['memoryUse']
  readonly quotas: () => readonly QuotaUsage[]
  readonly tls: NodeTls | undefined
  readonly plain: () => PlainCount
}

/** A member that has not answered within this time is shown without numbers. */
const ANSWER_MS = 1_000
/** Limits what the leader's heartbeats carry during an outage of many nodes. */
const AUTOMATIC_CHANGES_MAX = 20
/** Requests that change keys, or may change them. */
const CHANGES: readonly Verb[] = [Verb.write, Verb.atomic, Verb.transaction]

const UNKNOWN_TRAFFIC: { readonly [Name in keyof NodeTraffic]: null } = Object.freeze({
  uptimeMs: null,
  requests: null,
  reads: null,
  writes: null,
  failures: null,
  readMs: null,
  writeMs: null,
  keys: null,
  dataBytes: null,
  memoryBytes: null,
  residentBytes: null,
})

/** What a node reports about itself and the cluster to clients and operators. */
export class NodeReports {
  private readonly health: NodeHealth
  private readonly partitions = new PartitionWatch()
  private readonly slowNodes: SlowNodeWatch
  private readonly startedMs: number
  private readonly startedWallMs: number
  private readonly loopDelays = { counts: new Float64Array(TIME_BUCKETS), sumMs: 0 }
  private readonly readTimes: RecentTimes
  private readonly writeTimes: RecentTimes

  constructor(private readonly parts: ReportParts) {
    const { settings, ports } = parts
    this.slowNodes = new SlowNodeWatch(parts.gossip)
    const { partitions, slowNodes } = this
    const { advertise: address } = settings
    this.health = new NodeHealth({ ...parts, partitions, slowNodes, address, logger: ports.logger })
    this.startedMs = parts.time.nowMs
    this.startedWallMs = parts.ports.clock.wallMs()
    const { times } = parts.coordinator.shared
    this.readTimes = new RecentTimes(times, [Verb.read])
    this.writeTimes = new RecentTimes(times, CHANGES)
  }

  /** The report on this node's load and problems, which it sends with its heartbeats. */
  readonly load = (): NodeLoad => {
    const load = nodeLoad(this.parts, this.health.ownProblems(this.parts.time.nowMs))
    const tls = this.parts.tls?.status(this.parts.plain())
    const files = this.parts.bucket().load()
    const keyspaces = this.parts.keyspaceBytes()
    const automaticChanges = this.parts.automaticChanges().slice(0, AUTOMATIC_CHANGES_MAX)
    return {
      ...load,
      delays: this.slowNodes.delays,
      ...(tls && { tls }),
      ...(files && { files }),
      ...(keyspaces.length > 0 && { keyspaces }),
      ...(automaticChanges.length > 0 && { automaticChanges }),
    }
  }

  /** Call this once a second. @param lateMs The delay of the event loop. */
  tick(nowMs: number, lateMs: number): void {
    const { counts } = this.loopDelays
    const bucket = bucketOf(lateMs)
    counts[bucket] = counts[bucket]! + 1
    this.loopDelays.sumMs += lateMs
    this.measureDelays(nowMs - lateMs)
    this.health.check(nowMs)
    if (this.parts.tls?.isRequired === false)
      this.parts.plain().report(nowMs, this.parts.ports.logger)
    this.readTimes.tick(nowMs)
    this.writeTimes.tick(nowMs)
    this.parts.coordinator.shared.hotKeys.tick(nowMs)
  }

  /** The loop's delay includes one turn: on a slow processor, timers may still fire in time. */
  private measureDelays(dueMs: number): void {
    const { membership, store, ports } = this.parts
    const { view } = membership
    if (view === undefined) return
    const { recentSyncMs } = store
    ports.timers.soon(() => {
      const nowMs = ports.clock.monotonicMs()
      this.slowNodes.tick(view, nowMs, nowMs - dueMs, recentSyncMs)
    })
  }

  /**
   * Records that a node has asked to join.
   * @param reason Why it cannot join yet; undefined if it has joined.
   */
  noteJoin(address: string, reason: string | undefined): void {
    this.health.noteJoin(address, reason, this.parts.time.nowMs)
  }

  /** The addresses of the members that report leftovers: old keys whose prefix is reserved. */
  withLeftovers(): string[] {
    const problems = this.health.problems(this.parts.time.nowMs)
    return problems.filter(({ kind }) => kind === 'reserved-keys').map(({ node }) => node)
  }

  /** The status with the current loads, problems and indexes of all live members. */
  async statusOfAll(): Promise<NodeStatus> {
    const [indexes = []] = await Promise.all([this.parts.indexes(), this.parts.loads.refresh()])
    return { ...this.status(), ...(indexes.length > 0 && { indexes }) }
  }

  /** The status, without asking other nodes. It has no load for members whose links are idle. */
  status(): NodeStatus {
    const { time, clients, move } = this.parts
    const { load, uptimeMs } = this
    this.health.check(time.nowMs)
    const problems = this.health.problems(time.nowMs)
    const now = { uptimeMs, nowMs: time.nowMs, clients: clients(), move: move(), problems }
    const wallMs = this.parts.ports.clock.wallMs()
    const status = nodeStatus({ ...this.parts, ...now, wallMs, load })
    const datacenters =
      status.scheme &&
      datacenterStatuses(status, this.partitionsByDatacenter(), this.remoteTraffic())
    const keyspaces = this.parts.keyspaces()
    return { ...status, ...(datacenters && { datacenters }), ...(keyspaces && { keyspaces }) }
  }

  traffic(): NodeTraffic {
    const series = this.parts.coordinator.shared.times.series()
    const sumOf = (wanted: (each: (typeof series)[number]) => boolean) =>
      series.reduce((sum, each) => (wanted(each) ? sum + each.count : sum), 0)
    const { keys, cellBytes, memoryBytes } = this.load()
    return {
      uptimeMs: Math.round(this.uptimeMs),
      requests: sumOf(() => true),
      reads: sumOf(({ verb }) => verb === 'read'),
      writes: sumOf(({ verb }) => CHANGES.includes(Verb[verb])),
      failures: sumOf(({ outcome }) => outcome !== 'ok' && outcome !== 'refused'),
      readMs: this.readTimes.percentiles,
      writeMs: this.writeTimes.percentiles,
      keys,
      dataBytes: cellBytes,
      memoryBytes,
      residentBytes: this.parts.ports.usage?.residentBytes() ?? null,
    }
  }

  /**
   * The traffic of all live members, which are asked in parallel.
   * @throws CassioError CASSIO_UNAVAILABLE before the cluster has formed.
   */
  async trafficOfAll(): Promise<ClusterTraffic> {
    const { membership, ports } = this.parts
    const { view } = membership
    if (view === undefined) throw membership.notFormed()
    const answers = await this.askAll(view, 'traffic', () => this.traffic())
    const members = answers.map(({ seat, report }): MemberTraffic => {
      return { id: view.map.seats[seat]!, address: view.addressOf(seat), ...knownFields(report) }
    })
    return { atMs: ports.clock.wallMs(), members }
  }

  hotKeys(): HotKeysReport {
    return this.parts.coordinator.shared.hotKeys.report(this.parts.time.nowMs)
  }

  /** The most frequent keys of all live members that answer. @throws like `trafficOfAll`. */
  async hotKeysOfAll(): Promise<HotKeysReport> {
    const { membership } = this.parts
    const { view } = membership
    if (view === undefined) throw membership.notFormed()
    const answers = await this.askAll(view, 'hot-keys', () => this.hotKeys())
    return addHotKeys(
      answers.flatMap(({ report }) => (report === undefined ? [] : [report as HotKeysReport])),
    )
  }

  slowRequests(): readonly SlowRequest[] {
    return this.parts.coordinator.shared.slow.list
  }

  /**
   * The latest slow requests of all live members, the latest first.
   * @returns also `missing`: the members that have not answered, or run a release without this
   * call.
   * @throws like `trafficOfAll`.
   */
  async slowRequestsOfAll() {
    const { membership } = this.parts
    const { view } = membership
    if (view === undefined) throw membership.notFormed()
    const answers = await this.askAll(view, 'slow-requests', () => this.slowRequests())
    const requests = answers.flatMap(({ seat, report = [] }) =>
      (report as SlowRequest[]).map((each) => ({ ...each, node: view.addressOf(seat) })),
    )
    const answered = new Set(answers.filter(({ report }) => report).map(({ seat }) => seat))
    return {
      requests: requests.sort((a, b) => b.atMs - a.atMs).slice(0, SLOW_REQUESTS_KEPT),
      missing: view.everyone
        .filter((seat) => !answered.has(seat))
        .map((seat) => view.addressOf(seat)),
    }
  }

  /**
   * Calls all live members, including this node.
   * @returns their answers; undefined for members that have not answered.
   */
  private askAll(
    view: ClusterView,
    method: ControlMethod,
    own: () => unknown,
  ): Promise<readonly { readonly seat: number; readonly report: unknown }[]> {
    const live = view.everyone.filter((seat) => view.isLive(seat))
    return Promise.all(
      live.map(async (seat) => {
        if (seat === view.ownIndex) return { seat, report: own() }
        const answer = this.parts.calls.call(view.peers[seat], method, null, ANSWER_MS)
        return { seat, report: await answer.catch(() => undefined) }
      }),
    )
  }

  /** The bytes exchanged with each other datacenter since this node started, by its name. */
  remoteTraffic(): ReadonlyMap<string, Traffic> {
    const { view } = this.parts.membership
    return this.parts.peerTraffic.sumBy((nodeId) => {
      const seat = view?.map.seats.indexOf(nodeId) ?? -1
      return seat >= 0 && view!.isRemote(seat) ? view!.datacenterOf(seat) : undefined
    })
  }

  partitionsByDatacenter(): ReadonlyMap<string, PartitionStates> {
    const { view } = this.parts.membership
    return view === undefined ? new Map() : this.partitions.statesByDatacenter(view)
  }

  /** The metrics in Prometheus' format. */
  metrics(): string {
    const { store, settings, coordinator, membership, ports } = this.parts
    const { view } = membership
    const sources: MetricSources = {
      status: this.status(),
      store: store.stats(),
      replicasToRebuild: this.parts.selfRepair.replicasLeft,
      memory: settings.memory,
      memoryUse: this.parts.memoryUse(),
      requests: coordinator.shared.times.series(),
      requestsIn: (id) => coordinator.shared.hotKeys.requestsIn(id),
      stalledRequests: coordinator.shared.stalled,
      loopDelays: this.loopDelays,
      partitions: view && this.partitions.statesOf(view),
      startedWallMs: this.startedWallMs,
      usage: ports.usage,
      leases: this.parts.leases(),
      bucket: this.parts.bucket().counts,
      quotas: this.parts.quotas(),
    }
    return metricsText(sources, settings.lane?.index)
  }

  private get uptimeMs(): number {
    return this.parts.time.nowMs - this.startedMs
  }
}

/** Picks the fields that this release knows. The report may come from a newer release. */
function knownFields(report: unknown): typeof UNKNOWN_TRAFFIC | NodeTraffic {
  const given = (report ?? {}) as Readonly<Record<string, unknown>>
  const names = Object.keys(UNKNOWN_TRAFFIC)
  return Object.fromEntries(
    names.map((name) => [name, given[name] ?? null]),
  ) as typeof UNKNOWN_TRAFFIC
}

const NO_PARTITIONS: PartitionStates = Object.freeze({ whole: 0, degraded: 0, unavailable: 0 })
const NO_TRAFFIC: Traffic = Object.freeze({ sentBytes: 0, receivedBytes: 0 })

/** Returns one summary of the status for each datacenter, sorted by name. Pure. */
function datacenterStatuses(
  { nodeId, members, hints, scheme = [] }: NodeStatus,
  partitions: ReadonlyMap<string, PartitionStates>,
  traffic: ReadonlyMap<string, Traffic>,
): DatacenterStatus[] {
  const names = new Set([...members, ...scheme].map(({ datacenter }) => datacenter))
  return [...names].sort().map((name) => {
    const part = scheme.find(({ datacenter }) => datacenter === name)
    const own = members.filter(({ datacenter }) => datacenter === name)
    const alive = own.filter(({ state }) => state === 'alive')
    const latencies = alive.map((each) => each.latencyMs).filter((ms) => ms > 0)
    const targets = new Set([`datacenter ${name}`, ...own.map(({ address }) => address)])
    const hinted = hints.peers.filter(({ address }) => targets.has(address))
    return {
      name,
      factor: part?.factor ?? 0,
      isHome: part?.isHome ?? false,
      isOwn: own.some(({ id }) => id === nodeId),
      members: own.length,
      membersAlive: alive.length,
      partitions: partitions.get(name) ?? NO_PARTITIONS,
      latencyMs: latencies.sort((a, b) => a - b)[latencies.length >> 1] ?? null,
      hintBytes: hinted.reduce((sum, { bytes }) => sum + bytes, 0),
      ...(traffic.get(name) ?? NO_TRAFFIC),
    }
  })
}
