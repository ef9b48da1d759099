import {
  type BackupStatus,
  describeBlocker,
  describeGaps,
  describeScheme,
  type FilesStatus,
  type HintStatus,
  LOCAL_FILES,
  type MemberStatus,
  machineAddress,
  type NodeLoad,
  type NodeStatus,
  type RepairStatus,
} from '@cassiopeia/protocol'
import { renderDatacenters } from './datacenters'
import { renderIndexes } from './indexes'
import { renderKeyspaces } from './keyspaces'
import { machinesIn, renderDegraded, renderLanes, withLanes } from './machines'
import { renderAutopilot, renderMove } from './members'
import { renderProblems } from './problems'
import type { Style } from './style'
import { type Column, compareAddresses, renderTable } from './table'
import { renderTlsSummary } from './tls'
import { formatBytes, formatDuration } from './units'
import { renderMessage } from './value'

/** Shows a node's view of itself and of the members. Pure. */
export function renderStatus(status: NodeStatus, verbose: boolean, style: Style): string {
  const parts = [
    renderCluster(status, style),
    renderProblems(status.problems ?? [], style),
    status.datacenters ? renderDatacenters(status.datacenters, style) : '',
    renderMembers(status, verbose, style),
    status.keyspaces ? renderKeyspaces(status.keyspaces, style) : '',
    renderIndexes(status, style),
    status.move ? renderMove(status.move) : '',
    renderAutopilot(status),
    renderOldest(status, style),
    (status.backups ?? []).map((backup) => renderBackup(backup, style)).join('\n'),
    status.files ? renderFiles(status.files) : '',
    renderFeatureLevel(status),
    renderTlsSummary(status, style),
  ]
  if (verbose) parts.push(renderNode(status), renderCounters(status, style))
  return parts.filter((part) => part !== '').join('\n\n')
}

function renderCluster(status: NodeStatus, style: Style): string {
  if (status.migration !== undefined) {
    const { message, advice } = status.migration
    return `${style.yellow(`${status.address} serves nothing yet: ${message}`)}\n  ${advice}`
  }
  if (status.clusterId === '') {
    const missing = status.missing.length === 0 ? 'the others to agree' : status.missing.join(', ')
    return style.yellow(`not formed yet; ${status.address} waits for ${missing}`)
  }
  const partitions = 2 ** status.partitionBits
  const replicas = status.scheme ? describeScheme(status.scheme) : status.replicationFactor
  const { length } = machinesIn(status)
  const nodes = `${length} ${status.machines ? 'machine' : 'member'}${length === 1 ? '' : 's'}`
  return (
    `${style.bold(`cluster ${shortId(status.clusterId)}`)}  epoch ${status.epoch}  ` +
    `RF ${replicas}  ${partitions} partitions  ` +
    (status.machines ? `${nodes}, ${status.members.length} lanes` : nodes)
  )
}

function renderMembers(status: NodeStatus, verbose: boolean, style: Style): string {
  if (status.members.length === 0) return ''
  const datacenters = new Set(status.members.map((member) => member.datacenter)).size
  const versions = new Set(status.members.flatMap((member) => buildOf(member) ?? []))
  const hasVersions = verbose || versions.size > 1
  const hasHints = status.members.some(({ load }) => load !== null && load.hintBytes > 0)
  const columns: Column[] = [
    { title: 'ADDRESS' },
    { title: 'ID' },
    ...(datacenters > 1 ? [{ title: 'DATACENTER' }] : []),
    { title: 'RACK', spare: verbose ? 0 : spareOf('RACK') },
    { title: 'STATE' },
    ...(status.machines ? [{ title: 'LANES' }] : []),
    ...(hasVersions ? [{ title: 'VERSION' }] : []),
    ...[
      ...['PHI', 'HEARTBEAT', 'KEYS', 'BYTES'],
      ...(hasHints ? ['HINTS'] : []),
      ...['PARTITIONS', 'VERIFIED', 'LATENCY'],
    ].map((title) => ({ title, align: 'right' as const, spare: verbose ? 0 : spareOf(title) })),
  ]
  const groupOf = (member: MemberStatus) => (status.scheme ? member.datacenter : '')
  const machines = machinesIn(status).sort(
    (a, b) => groupOf(a).localeCompare(groupOf(b), 'en') || compareAddresses(a.address, b.address),
  )
  const lines = machines.flatMap((machine) => withLanes(machine, status, verbose))
  const rows = lines.map((member) => {
    const isSelf = (member.memberIds ?? [member.id]).includes(status.nodeId)
    return [
      // Marks the node that answered, because all states are as that node sees them.
      isSelf ? `${member.address} *` : member.address,
      verbose ? member.id : shortId(member.id),
      ...(datacenters > 1 ? [member.datacenter] : []),
      member.rack,
      renderDegraded(member, style) ?? renderState(member, isSelf, style),
      ...(status.machines ? [renderLanes(member)] : []),
      ...(hasVersions ? [buildOf(member) ?? '-'] : []),
      member.phi.toFixed(1),
      `${member.generation}:${member.heartbeat}`,
      member.load === null ? '-' : String(member.load.keys),
      member.load === null ? '-' : formatBytes(member.load.cellBytes),
      ...(hasHints ? [renderHints(member)] : []),
      String(member.partitions),
      isRepairLeader(member) ? renderAge(member.load.unverifiedMs) : '-',
      isSelf || member.latencyMs === 0 ? '-' : `${member.latencyMs.toFixed(1)}ms`,
    ]
  })
  const build = status.commit === undefined ? '' : `; it runs ${buildOf(status)}`
  const note = `* the node that answered${build}`
  return `${renderTable(columns, rows, style)}\n${style.dim(note)}`
}

/** Returns `0.3.0 (2577c052a1b4)`, or the version alone if the node reports no commit. */
function buildOf({
  version,
  commit,
}: Pick<MemberStatus, 'version' | 'commit'>): string | undefined {
  return commit === undefined ? version : `${version} (${commit})`
}

function renderFiles({ address, progress }: FilesStatus): string {
  const isLocal = address === LOCAL_FILES
  const place = `large files ${isLocal ? 'on the replicas' : `in ${renderMessage(address)}`}`
  if (progress === undefined) return place
  const { files, bytes, waitingFiles, waitingBytes, keptBytes } = progress
  const counts = [
    isLocal ? '' : `${files} (${formatBytes(bytes)})`,
    waitingFiles === 0 ? '' : `${waitingFiles} to move (${formatBytes(waitingBytes)} left)`,
    keptBytes === 0 ? '' : `${formatBytes(keptBytes)} of old objects are kept`,
  ].filter((count) => count !== '')
  return counts.length === 0 ? place : `${place}: ${counts.join(', ')}`
}

function renderBackup(backup: BackupStatus, style: Style): string {
  const { to, ageMs, everyMs, isLate, gaps, testAgeMs, testRestoreMs = 0 } = backup
  const age = ageMs === null ? 'none yet' : renderAge(ageMs)
  const lacks = gaps ? `, ${style.red(`without ${describeGaps(gaps)}`)}` : ''
  const schedule = everyMs === null ? '' : `, due every ${formatDuration(everyMs)}`
  const line = `last backup to ${renderMessage(to)}: ${isLate ? style.red(age) : age}`
  const test =
    testAgeMs === undefined
      ? ''
      : `\n  last tested ${renderAge(testAgeMs)}: restored in ${formatDuration(testRestoreMs)}`
  return line + lacks + schedule + test
}

function renderFeatureLevel(status: NodeStatus): string {
  const { clusterId, featureLevel, featureLevelBlockers: blockers = [] } = status
  if (clusterId === '' || featureLevel === undefined) return ''
  const level = `feature level ${featureLevel}`
  if (blockers.length === 0) return level
  const sorted = [...blockers].sort((a, b) => compareAddresses(a.address, b.address))
  return [`${level}, held back:`, ...sorted.map(describeBlocker)].join('\n  ')
}

/** Returns a column's drop rank. A narrow terminal drops columns from the end of this list. */
function spareOf(title: string): number {
  return ['LATENCY', 'PHI', 'RACK', 'PARTITIONS', 'HEARTBEAT'].indexOf(title) + 1
}

function renderHints({ load }: MemberStatus): string {
  return load === null || load.hintBytes === 0 ? '-' : formatBytes(load.hintBytes)
}

/** Whether the member leads repairs. It does while alive; otherwise other members take over. */
function isRepairLeader(member: MemberStatus): member is MemberStatus & { load: NodeLoad } {
  return member.load !== null && member.state === 'alive'
}

/** Shows the partition that has gone longest without being verified by repair. */
function renderOldest({ members }: NodeStatus, style: Style): string {
  const leaders = members.filter(isRepairLeader)
  if (leaders.length === 0) return ''
  const rank = ({ load }: { load: NodeLoad }) =>
    load.unverifiedMs < 0 ? Infinity : load.unverifiedMs
  const oldest = leaders.reduce((found, member) => (rank(member) > rank(found) ? member : found))
  const { unverifiedMs } = oldest.load
  const age =
    unverifiedMs < 0 ? style.yellow('never verified') : `verified ${renderAge(unverifiedMs)}`
  return `longest unverified partition: ${age}, led by ${machineAddress(oldest)}`
}

/** Formats an age in whole seconds. A negative `ms` means never. */
export function renderAge(ms: number): string {
  if (ms < 0) return 'never'
  if (ms < 1_000) return 'just now'
  return `${formatDuration(ms - (ms % 1_000))} ago`
}

function renderState(member: MemberStatus, isSelf: boolean, style: Style): string {
  const colour = { alive: style.green, suspected: style.red, unknown: style.yellow }[member.state]
  const role = member.role === undefined || member.role === 'normal' ? '' : `, ${member.role}`
  const readOnly = member.readOnly === true ? ', read-only' : ''
  const state = `${colour(member.state)}${role}${readOnly}`
  return isSelf || member.connected ? state : `${state}, no connection`
}

function renderNode(status: NodeStatus): string {
  const own = status.members.find((member) => member.id === status.nodeId)?.load
  const lines = [
    `node ${status.nodeId} at ${status.address}, version ${buildOf(status)}, ` +
      `up ${formatDuration(status.uptimeMs)}`,
    `${status.clients} clients, ${status.operationsInFlight} operations in flight`,
  ]
  if (own) {
    lines.push(
      `${formatBytes(own.memoryBytes)} of memory for cells, ` +
        `${formatBytes(own.logBytes)} of commit log, ${own.requests} requests answered`,
    )
  }
  lines.push(renderKeptHints(status.hints), renderRepairStatus(status.repair))
  return lines.join('\n')
}

function renderKeptHints({ bytes, oldestMs, peers }: HintStatus): string {
  if (bytes === 0 && peers.length === 0) return 'no hints kept'
  const each = peers.map(({ address, bytes: own }) => `${formatBytes(own)} for ${address}`)
  return `hints kept: ${each.join(', ')}; the oldest for ${formatDuration(oldestMs)}`
}

function renderRepairStatus(repair: RepairStatus): string {
  const { comparisons: { partial, full } = { partial: 0, full: 0 }, fullDue = 0 } = repair
  const parts = [
    `leads the repair of ${repair.leads} partitions`,
    partial + full > 0 && `${partial} partial and ${full} full comparisons done`,
    fullDue > 0 && `${fullDue} due for a full comparison`,
    repair.neverVerified > 0 && `${repair.neverVerified} never verified`,
    repair.marked > 0 && `${repair.marked} marked as lacking something`,
    repair.blocked > 0 && `${repair.blocked} blocked by a replica`,
    repair.active && 'comparing now',
    !repair.enabled && 'repairs only on request (--anti-entropy false)',
  ]
  return parts.filter((part) => part !== false).join(', ')
}

function renderCounters(status: NodeStatus, style: Style): string {
  const rows = Object.entries(status.counters).map(([name, count]) => [name, String(count)])
  if (rows.length === 0) return ''
  return renderTable([{ title: 'COUNTER' }, { title: 'SINCE START', align: 'right' }], rows, style)
}

/** The first group of a UUID, which is enough to tell members apart. */
export function shortId(id: string): string {
  return id.slice(0, 8)
}
