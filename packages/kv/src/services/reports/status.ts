import { COMMIT } from '@cassiopeia/env'
import {
  type FilesSetting,
  type FilesStatus,
  type MemberStatus,
  type MoveProgress,
  type NodeLoad,
  type NodeStatus,
  type Problem,
  readTlsStatus,
} from '@cassiopeia/protocol'
import type { CellStore } from '@cassiopeia/storage'
import type { Counters } from '../../base/common/counters'
import type { NodeSettings } from '../../base/common/options'
import { VERSION } from '../../base/common/version'
import type { GossipCore } from '../../cluster/gossip/gossip-core'
import { backupStatus } from '../../cluster/health/backup-health'
import type { Membership } from '../../cluster/topology/membership'
import type { NodeIdentity } from '../../cluster/topology/node-identity'
import { votersOf } from '../../cluster/topology/voters'
import type { Coordinator } from '../../replication/coordinator/coordinator'
import type { Hints } from '../../replication/hints/hints'
import type { RepairService } from '../../replication/repair/repair-service'
import type { Mover } from '../../replication/streaming/mover'

export interface StatusSources {
  readonly settings: NodeSettings
  readonly identity: NodeIdentity
  readonly membership: Membership
  readonly gossip: GossipCore
  readonly coordinator: Coordinator
  readonly counters: Counters
  readonly hints: Pick<Hints, 'status'>
  readonly repair: Pick<RepairService, 'status'>
  readonly move: MoveProgress | null
  readonly load: () => NodeLoad
  readonly clients: number
  readonly uptimeMs: number
  readonly nowMs: number
  readonly wallMs: number
  readonly problems: readonly Problem[]
}

export function nodeStatus(sources: StatusSources): NodeStatus {
  const { settings, identity, membership, coordinator, counters } = sources
  const map = membership.view?.map
  const { tls } = sources.load()
  const members = memberStatuses(sources)
  return {
    nodeId: identity.nodeId,
    address: settings.advertise,
    version: VERSION,
    ...commitOf(COMMIT),
    uptimeMs: Math.round(sources.uptimeMs),
    clusterId: map?.clusterId ?? '',
    epoch: map?.epoch ?? 0,
    featureLevel: membership.features.level,
    featureLevelBlockers: membership.features.blockers(),
    replicationFactor: map?.replicationFactor ?? settings.replicationFactor,
    ...(map?.scheme && { scheme: map.scheme }),
    partitionBits: settings.partitionBits,
    missing: membership.missing(),
    ...migrationOf(membership),
    members,
    ...(members.some(({ lane }) => lane !== undefined) && {
      machines: loadMachineStatuses().machineStatuses(members),
    }),
    clients: sources.clients,
    operationsInFlight: coordinator.size,
    counters: counters.snapshot(),
    hints: sources.hints.status(),
    repair: sources.repair.status(),
    move: sources.move,
    ...(map?.removeDeadAfterMs && { removeDeadAfterMs: map.removeDeadAfterMs }),
    ...automaticChangesOf(members),
    problems: sources.problems,
    ...(map?.files && { files: filesStatus(map.files, members) }),
    ...backupStatus(map?.backups, sources.wallMs),
    ...(tls === undefined ? {} : { tls }),
  }
}

function migrationOf(membership: Membership): Pick<NodeStatus, 'migration'> {
  if (membership.view === membership.storedView) return {}
  const { message, advice } = membership.notFormed()
  return { migration: { message, advice } }
}

/** Only the leader of the voters reports them. */
function automaticChangesOf(
  members: readonly MemberStatus[],
): Pick<NodeStatus, 'automaticChanges'> {
  const leader = members.find(({ state, load }) => state === 'alive' && load?.automaticChanges)
  const automaticChanges = leader?.load?.automaticChanges
  return Array.isArray(automaticChanges) ? { automaticChanges } : {}
}

function loadMachineStatuses(): typeof import('./machine-statuses') {
  return require('./machine-statuses')
}

/** Members take turns moving files to the bucket, so only the newest progress report counts. */
function filesStatus(setting: FilesSetting, members: readonly MemberStatus[]): FilesStatus {
  const counts = members.flatMap(({ load }) => load?.files?.progress ?? [])
  const [progress] = counts.sort((a, b) => b.atMs - a.atMs)
  return { ...setting, ...(progress && { progress }) }
}

export interface LoadSources {
  readonly store: Pick<CellStore, 'stats'>
  readonly counters: Pick<Counters, 'requests'>
  readonly hints: Pick<Hints, 'bytes'>
  readonly repair: Pick<RepairService, 'unverifiedMs'>
  readonly mover: Pick<Mover, 'movedBytes' | 'spaceLoad'>
  readonly identity: Pick<NodeIdentity, 'diskMark'>
}

/** How much data the node holds and how busy it is, for its heartbeats. */
export function nodeLoad(sources: LoadSources, problems: readonly Problem[]): NodeLoad {
  const { store, counters, hints, repair, mover, identity } = sources
  const stats = store.stats()
  const { cells, tombstones, cellBytes, diskBytes, memoryBytes, logBytes, diskFreeBytes } = stats
  return {
    keys: cells - tombstones,
    cellBytes,
    diskBytes,
    memoryBytes,
    logBytes,
    requests: counters.requests,
    hintBytes: hints.bytes,
    unverifiedMs: repair.unverifiedMs,
    movedBytes: mover.movedBytes,
    ...mover.spaceLoad,
    diskMark: identity.diskMark.value,
    ...(diskFreeBytes === undefined ? {} : { freeBytes: diskFreeBytes }),
    ...(problems.length === 0 ? {} : { problems }),
  }
}

function memberStatuses(sources: StatusSources): MemberStatus[] {
  const { view } = sources.membership
  if (view === undefined) return []
  const { gossip, identity, nowMs } = sources
  const voters = votersOf(view.map)
  return view.map.members.map((member) => {
    const seat = view.seatOf(member.id)
    const isSelf = member.id === identity.nodeId
    const gossiped = gossip.stateOf(member.id)
    const peer = view.peers[seat]
    const featureLevelMax = isSelf ? sources.settings.featureLevelMax : peer?.featureLevelMax
    const isAlive = isSelf || view.isLive(seat)
    return {
      id: member.id,
      address: member.address,
      rack: member.rack,
      datacenter: member.datacenter,
      ...versionOf(isSelf ? VERSION : peer?.version),
      ...commitOf(isSelf ? COMMIT : peer?.commit),
      ...(member.labels && { labels: member.labels }),
      ...(featureLevelMax === undefined ? {} : { featureLevelMax }),
      state: isAlive ? 'alive' : gossiped === undefined ? 'unknown' : 'suspected',
      phi: Math.round(gossip.phi(member.id, nowMs) * 100) / 100,
      connected: isSelf || peer?.isUsable === true,
      latencyMs: Math.round((peer?.latencyMs ?? 0) * 1000) / 1000,
      generation: gossiped?.generation ?? 0,
      heartbeat: gossiped?.version ?? 0,
      partitions: view.partitionsOf(seat),
      readOnly: gossiped?.readOnly === true,
      load: isSelf ? sources.load() : gossipedLoad(peer?.isResting ? undefined : gossiped?.load),
      role: member.phase ?? 'normal',
      isVoter: voters.includes(member.id),
      ...(member.machine !== undefined && { machine: member.machine }),
      ...(member.lane !== undefined && { lane: member.lane }),
      ...(member.cores !== undefined && { cores: member.cores }),
    }
  })
}

/** Leaves out a TLS status that this release cannot read. */
function gossipedLoad(load: NodeLoad | undefined): NodeLoad | null {
  if (load?.tls === undefined) return load ?? null
  const { tls, ...rest } = load
  return readTlsStatus(tls) === undefined ? rest : load
}

function versionOf(version: string | undefined): Pick<MemberStatus, 'version'> {
  return version === undefined ? {} : { version }
}

function commitOf(commit: string | undefined): Pick<MemberStatus, 'commit'> {
  return commit === undefined ? {} : { commit }
}
