import { formOf } from '@cassiopeia/collections'
import { type MembersAnswer, sumOf, ValueKind, valueBytesMax } from '@cassiopeia/protocol'
import type { SharedTimer } from '../base/common/shared-timer'
import { usesShortcut } from '../base/common/shortcuts'
import { Acceptor, type AcceptorOwner } from '../base/transport/acceptor'
import { type TransportPorts, transportPorts } from '../base/transport/transport-ports'
import { AccessCalls, type EditDecision } from '../cluster/access/access-calls'
import { AccessControl } from '../cluster/access/access-control'
import type { GossipCore } from '../cluster/gossip/gossip-core'
import { GossipService, gossipCoreFor } from '../cluster/gossip/gossip-service'
import { MemberLoads } from '../cluster/gossip/member-loads'
import { LagMeter } from '../cluster/health/lag-meter'
import { type HealthSource, unreadiness } from '../cluster/health/readiness'
import { MembersService } from '../cluster/members/members-service'
import { PeerCertificates } from '../cluster/members/peer-certificates'
import { Membership, type MembershipOwner } from '../cluster/topology/membership'
import type { ClientSession } from '../protocols/native/client-session'
import { Coordinator } from '../replication/coordinator/coordinator'
import { RepairService } from '../replication/repair/repair-service'
import { pageBytesOf } from '../replication/replica/page-reader'
import { ReplicaService } from '../replication/replica/replica-service'
import { sliceLimitsOf } from '../replication/replica/slice-reader'
import { WriteRelay } from '../replication/replica/write-relay'
import { type Mover, openMover } from '../replication/streaming/mover'
import type { Watches } from '../replication/watch/watches'
import { AssembledValues } from '../services/keys/assembled-values'
import { AssemblyQueue } from '../services/keys/assembly-queue'
import { CallTable } from '../services/keys/call-table'
import { clientBudgets } from '../services/keys/client-budgets'
import { ASSEMBLY_SHARE, CollectionReader } from '../services/keys/collection-reader'
import { KeyService } from '../services/keys/key-service'
import { NodeContext } from '../services/keys/node-context'
import { RequestBudget } from '../services/keys/request-budget'
import { TtlConfirmation } from '../services/keys/ttl-confirmation'
import { KeyspaceLoader } from '../services/keyspaces/keyspace-loader'
import { NodeReports } from '../services/reports/node-reports'
import { CoreCalls } from './core-calls'
import { LayerSet, type Layers } from './layer'
import { CATCH_UP_MS, NodeCalls } from './node-calls'
import type { NodeParts } from './node-parts'
import { openWatches } from './open-watches'
import { StartGate } from './start-gate'

/** The node's callbacks for its services. A service must not call them from its constructor. */
export interface ServicesOwner extends AcceptorOwner, MembershipOwner, HealthSource {
  onClientCall: NodeContext['call']
}

interface Replication {
  readonly coordinator: Coordinator
  readonly replica: ReplicaService
  readonly relay: WriteRelay
  readonly repair: RepairService
  readonly mover: Mover
}

interface Cluster {
  /** Undefined unless the nodes check each other's certificates. */
  readonly peerCertificates: PeerCertificates | undefined
  readonly membership: Membership
  readonly gossip: GossipCore
  readonly gossipService: GossipService
  readonly members: MembersService
  readonly loads: MemberLoads
  readonly lag: LagMeter
  readonly reports: NodeReports
  readonly regular: SharedTimer
}

interface KeyServices {
  readonly watches: Watches
  readonly access: AccessControl
  readonly context: NodeContext
  readonly keyspaces: KeyspaceLoader
}

interface Protocols {
  readonly clients: Set<ClientSession>
  readonly layers: LayerSet
  readonly gate: StartGate
  readonly coreCalls: CoreCalls
  readonly nodeCalls: NodeCalls
  readonly acceptor: Acceptor
}

/** Everything that runs on top of a node's `NodeParts`. */
export interface NodeServices extends Replication, Cluster, KeyServices, Protocols {
  readonly transport: TransportPorts
}

interface Wiring {
  readonly parts: NodeParts
  readonly transport: TransportPorts
  readonly owner: ServicesOwner
  /** Returns all services, so that a callback can use a service that is built after it. */
  readonly all: () => NodeServices
}

/** Builds a node's services, and connects them with each other. It starts none of them. */
export function connectServices(
  parts: NodeParts,
  layers: Layers,
  owner: ServicesOwner,
): NodeServices {
  const transport = transportPorts(
    parts.ports,
    parts,
    parts.settings.answerBytesMax,
    parts.tls,
    parts.tracing,
  )
  const wiring: Wiring = { parts, transport, owner, all: () => services }
  const replication = connectReplication(wiring)
  const cluster = connectCluster(wiring, replication)
  const keys = connectKeyServices(wiring, { ...replication, ...cluster })
  const protocols = connectProtocols(wiring, layers, { ...replication, ...cluster, ...keys })
  const services: NodeServices = { transport, ...replication, ...cluster, ...keys, ...protocols }
  connectMeters(parts, services)
  if (parts.tls !== undefined) {
    parts.tls.peers = cluster.peerCertificates
    // `access` comes first, so that it records the end of a login before the connection closes.
    parts.tls.endLapsed = () => {
      keys.access.tick()
      protocols.acceptor.endDistrusted()
      cluster.peerCertificates?.tick()
    }
  }
  return services
}

/** Adds the memory meters of the services of the core. Layers add their own. */
function connectMeters(
  { store, hints, journal }: NodeParts,
  { context: { budgets }, coordinator, membership, transport, watches }: NodeServices,
): void {
  budgets.meters.add({
    store: () => store.stats().memoryBytes,
    operations: () => coordinator.shared.bytes + coordinator.gate.waitingBytes,
    input: () => budgets.input.bytes,
    calls: () => budgets.calls.bytes,
    answers: () => transport.outputBudget.bytes,
    output: () => sumOf(membership.view?.peers ?? [], (peer) => peer?.link?.outputBytes ?? 0),
    hints: () => hints.memoryBytes,
    redisState: () => budgets.redis.bytes,
    watchers: () => watches.budget.bytes,
    watchBacklogs: () => watches.backlogs.bytes,
    watchJournal: () => journal.memoryBytes,
    watchExpiries: () => journal.expiries?.memoryBytes ?? 0,
  })
}

function connectReplication({ parts, transport, all }: Wiring): Replication {
  const { settings, identity, store, local, stamper, counters, calls, carrier, ports, time } = parts
  const { clock, timers, random, logger, buggify, tuning } = ports
  const { repeatedLines, tracing } = transport
  const inner = { clock, timers, random, logger, repeatedLines, time, buggify, tuning, tracing }
  const withCalls = { ...inner, calls }
  const coordinator = new Coordinator(store, local, stamper, counters, settings, withCalls)
  coordinator.setHints(parts.hints)
  carrier.replayOwn = (cell, at) => coordinator.hinted.replay(cell, at)
  if (parts.tracing !== undefined) parts.tracing.coordination = coordinator.shared
  time.hybridMs = () => stamper.hybridMs
  const catchUp = (epoch: number) => all().membership.reach(epoch, CATCH_UP_MS)
  const sliceLimits = sliceLimitsOf(inner)
  const replica = new ReplicaService(store, local, stamper, counters, time, catchUp, sliceLimits)
  coordinator.setSerial(parts.serial)
  parts.serial.headers.partitions = coordinator.partitions
  const repair = new RepairService({
    settings,
    identity,
    store,
    local,
    state: parts.repairState,
    stamper,
    counters,
    calls,
    ports,
    remoteRate: parts.remoteRate,
    decidedCell: (key, stamp, deadlineMs) => parts.serial.decidedCell(key, stamp, deadlineMs),
    operations: () => coordinator.size,
  })
  const mover = openMover(repair, settings.moveBytesPerSecondMax, {
    loads: () => all().loads,
    ownDamage: () => parts.selfRepair.replicaDamage(),
    diskReserveBytes: settings.diskReserveBytes,
  })
  carrier.onHintDropped = (partition) => repair.markDirty(partition)
  const { tombstones } = coordinator.shared
  parts.serial.headers.onTombstones = (partition, count) =>
    tombstones.note(partition, count, time.nowMs)
  tombstones.onPile = (partition) => {
    counters.tombstonePiles += 1
    repair.hurry(partition)
  }
  coordinator.shared.sourceAt = (view, member) => repair.sourceAt(view, member)
  coordinator.shared.streams = () => repair.streams
  repair.onRemoteCopy = (cells) => parts.journal.noteCopies(cells)
  carrier.onHintsLost = () => repair.markAllDirty()
  return { coordinator, replica, relay: new WriteRelay(replica, time), repair, mover }
}

function connectCluster(
  { parts, transport, owner, all }: Wiring,
  { coordinator, repair, mover }: Replication,
): Cluster {
  const { settings, identity, store, stamper, serial, calls, damage, time } = parts
  const { disk, timers, random, logger, buggify, tuning } = parts.ports
  const membership = new Membership(settings, identity, owner, store, {
    ...transport,
    disk,
    tuning,
  })
  const provided = () => all().layers.provided
  const gossip = gossipCoreFor(identity, settings)
  const loads = new MemberLoads({
    core: gossip,
    calls,
    time,
    view: () => membership.view,
    areGossiped: () => all().gossipService.spreadsLoads,
  })
  const reports = new NodeReports({
    ...parts,
    loads,
    coordinator,
    membership,
    gossip,
    repair,
    mover,
    move: () => all().members.watch.progress,
    automaticChanges: () => all().members.automaticChanges,
    askLeader: async (deadlineMs) => {
      const answer = await all().members.answer('members', { action: 'progress' }, '', deadlineMs)
      return (answer as MembersAnswer).epoch
    },
    leases: () => provided().leaseCounts(),
    bucket: () => provided().bucketReports,
    leftovers: () => provided().leftoverFindings(),
    tables: (nowMs) => provided().tableFindings(nowMs),
    indexes: () => provided().indexStatuses(),
    keyspaceBytes: () => all().keyspaces.service?.sizes.gossiped ?? '',
    keyspaces: () => all().keyspaces.service?.status(),
    memoryUse: () => all().context.budgets.meters.read(),
    quotas: () => all().access.quotas.usage(),
    plain: () => all().acceptor.plain,
    clients: () => all().clients.size + sumOf(all().layers.all, (layer) => layer.clients?.() ?? 0),
  })
  const { regular } = transport
  const gossipService = new GossipService({
    core: gossip,
    clocks: stamper,
    membership,
    load: reports.load,
    intervalMs: settings.gossipIntervalMs,
    defaultLevel: settings.defaultLevel,
    ports: { buggify, tuning, logger, random, time, regular },
  })
  const members = new MembersService({
    settings,
    identity,
    membership,
    calls,
    store,
    damage,
    audit: parts.audit,
    hasAcceptedDamage: parts.selfRepair.hasAccepted,
    awaitHints: (seats, deadlineMs) => serial.awaitHints(undefined, deadlineMs, seats),
    withLeftovers: () => reports.withLeftovers(),
    loads,
    keyspaceSizes: () => all().keyspaces.load().sizes.ofAll(),
    disk,
    timers,
    random,
    time,
    logger,
    stamper,
    tuning,
  })
  mover.onReport = (report) => members.report(report)
  const peerCertificates =
    settings.tlsPeers === 'certificate'
      ? new PeerCertificates({ tls: parts.tls!, membership, calls, nodeId: identity.nodeId })
      : undefined
  const lag = new LagMeter()
  return {
    membership,
    gossip,
    gossipService,
    members,
    loads,
    lag,
    reports,
    regular,
    peerCertificates,
  }
}

function connectKeyServices(
  { parts, transport, owner, all }: Wiring,
  {
    coordinator,
    repair,
    membership,
    members,
    loads,
    reports,
    gossipService,
  }: Replication & Cluster,
): KeyServices {
  const { settings, store, stamper, counters, transactions, calls, audit, ports } = parts
  const { clock, usage } = ports
  const { repeatedLines } = transport
  const view = () => membership.view
  const notFormed = () => membership.notFormed()
  const budgets = clientBudgets(settings.memory, ports.timers)
  const keyService = new KeyService({
    coordinator,
    transactions,
    headers: parts.serial.headers,
    forms: formOf,
    isFollowed: (key) => parts.journal.isFollowed(key),
    settings,
    transport,
    notFormed,
    wallMs: () => clock.wallMs(),
  })
  const assemblyBytes = settings.memory.limits.answers * ASSEMBLY_SHARE
  const nowMs = () => parts.time.refresh()
  const keepsValues = usesShortcut(ports, 'collections.kept-values')
  const assembling = new RequestBudget(assemblyBytes, ports.timers, nowMs)
  const kept = keepsValues ? new AssembledValues(assemblyBytes) : undefined
  budgets.meters.add({ answers: () => assembling.bytes + (kept?.bytes ?? 0) })
  const collections = new CollectionReader({
    keys: keyService,
    bytesMax: valueBytesMax(ValueKind.dataType, settings.valueBytesMax),
    budget: assembling,
    assemblyQueue: new AssemblyQueue(ports.timers, nowMs),
    kept,
  })
  const watches = openWatches(parts, coordinator.reads, collections, membership)
  const access = new AccessControl({
    trust: parts.tls?.trust,
    settings,
    ports,
    stamper,
    repeatedLines,
    audit,
    notFormed,
  })
  const ttlConfirmation: TtlConfirmation = new TtlConfirmation(
    {
      calls,
      membership,
      isStopping: () => context.isStopping,
      tables: () => all().layers.provided.tableTtls(),
    },
    transport,
  )
  const machine =
    settings.lane &&
    new (loadMachine().Machine)({
      lane: settings.lane,
      address: settings.advertise,
      calls,
      time: parts.time,
      view,
      unreadiness: (level) => owner.unreadiness(level),
      metrics: () => reports.metrics(),
      repair: (params) => repair.command(params),
    })
  const context: NodeContext = new NodeContext({
    machine,
    ttlConfirmation,
    namedNode: gossipService.namedNode,
    findChunk: (key) => all().layers.provided.findChunk(key),
    callTable: new CallTable(),
    budgets,
    settings,
    counters,
    coordinator,
    keyService,
    collections,
    membership,
    watches,
    reports,
    transport,
    clock,
    usage,
    access,
    call: (...call) => owner.onClientCall(...call),
  })
  const keyspaces = new KeyspaceLoader({
    ttlConfirmation,
    store,
    calls,
    ports,
    membership,
    members,
    loads,
    directory: settings.dataDirectory,
    local: parts.local,
    state: parts.repairState,
    recorded: parts.blocks,
    rules: coordinator.shared.keyspaces,
  })
  return { watches, access, context, keyspaces }
}

function loadMachine(): typeof import('../services/reports/machine') {
  return require('../services/reports/machine')
}

function connectProtocols(
  { parts, transport, owner }: Wiring,
  given: Layers,
  below: Replication & Cluster & KeyServices,
): Protocols {
  const { settings, identity, store, stamper, serial, transactions, calls, ports, time } = parts
  const { membership, members, repair, access, context, keyspaces } = below
  const gate = new StartGate(
    ports.timers,
    () => time.refresh(),
    () => hasStarted(parts, below),
  )
  const layers = new LayerSet(
    given.connect({
      ports,
      time,
      calls,
      stamper,
      store,
      serial,
      gate,
      membership,
      members,
      repair,
      keyspaces,
      local: parts.local,
      repairState: parts.repairState,
      nodeId: identity.nodeId,
      node: context,
      health: owner,
      loads: below.loads,
    }),
  )
  members.editor.decideSchema = layers.provided.decideSchema
  const accessCalls = new AccessCalls({
    access,
    membership,
    calls,
    random: ports.random,
    decide: (edit, deadlineMs) =>
      members.answer('access', edit, '', deadlineMs) as Promise<EditDecision>,
  })
  const nodeCalls = new NodeCalls({ node: context, membership, stamper })
  const coreCalls = new CoreCalls({
    ports,
    selfRepair: parts.selfRepair,
    pageBytes: pageBytesOf(ports),
    keyspaces,
    node: context,
    nodeCalls,
    layers,
    members,
    accessCalls,
    membership,
    gossip: below.gossipService,
    store,
    repair,
    serial,
    transactions,
    calls,
    stamper,
  })
  context.callTable.add([...coreCalls.rows(), ...layers.all.flatMap((layer) => layer.calls ?? [])])
  context.callTable.checkComplete()
  const acceptorOptions = { ...settings, nodeId: identity.nodeId, limits: settings }
  const acceptor = new Acceptor(owner, acceptorOptions, transport)
  return { clients: new Set(), layers, gate, coreCalls, nodeCalls, acceptor }
}

/**
 * Whether this node can serve, and has reached all members that the other nodes use. Also true if
 * the node cannot form its cluster, so that callers get that error without a delay.
 */
function hasStarted({ stamper, time }: NodeParts, { membership, gossipService }: Cluster): boolean {
  const { view } = membership
  if (view === undefined) return membership.isBlocked
  if (unreadiness(view, stamper) !== undefined) return false
  if (view.everyone.every((seat) => view.isLive(seat))) return true
  return gossipService.peerReadiness.reason(view, time.nowMs) === undefined
}
