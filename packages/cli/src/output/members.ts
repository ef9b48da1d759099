import {
  type AutomaticChange,
  formatLabels,
  type MemberStatus,
  type MembersPlan,
  type MoveProgress,
  type NodeStatus,
  type PlannedMember,
} from '@cassiopeia/protocol'
import { renderBar } from './bar'
import { adviseOnLanes, machinesIn, renderDegraded, renderLanes, withLanes } from './machines'
import type { Style } from './style'
import { type Column, compareAddresses, renderTable } from './table'
import { formatBytes, formatDuration } from './units'
import { renderMessage } from './value'

const STEPS = Object.freeze({
  fill: 'fill',
  prove: 'prove',
  count: 'count',
  home: 'change home',
  remove: 'remove',
})

/** Lists the members, with each member's share of all keys. Pure. */
export function renderMemberList(status: NodeStatus, style: Style): string {
  const { members, machines, partitionBits } = status
  const isSpread = members.some(({ datacenter }) => datacenter !== members[0]!.datacenter)
  const hasLabels = members.some(({ labels }) => labels !== undefined)
  const columns: Column[] = [
    ...(isSpread ? [{ title: 'PLACE' }] : []),
    { title: 'ADDRESS' },
    { title: 'ID' },
    { title: 'ROLE' },
    { title: 'STATE' },
    ...(machines ? [{ title: 'LANES' }] : []),
    { title: 'VOTES', spare: 2 },
    { title: 'SHARE', align: 'right' },
    { title: 'DATA', align: 'right' },
    { title: 'FREE', align: 'right', spare: 1 },
    ...(hasLabels ? [{ title: 'LABELS' }] : []),
  ]
  const rows = machinesIn(status)
    .sort(byPlace)
    .flatMap((machine) => withLanes(machine, status, false))
    .map((member) => [
      ...(isSpread ? [`${member.datacenter}/${member.rack}`] : []),
      member.address,
      member.id.slice(0, 8),
      renderRole(member, style),
      renderDegraded(member, style) ??
        (member.state === 'alive' ? style.green : style.red)(member.state),
      ...(machines ? [renderLanes(member)] : []),
      member.isVoter ? 'yes' : '-',
      `${((member.partitions / 2 ** partitionBits) * 100).toFixed(1)}%`,
      member.load === null ? '-' : formatBytes(member.load.cellBytes),
      member.load?.freeBytes === undefined || member.lane !== undefined
        ? '-'
        : formatBytes(member.load.freeBytes),
      ...(hasLabels ? [formatLabels(member.labels) || '-'] : []),
    ])
  return renderTable(columns, rows, style)
}

function renderRole({ role = 'normal' }: MemberStatus, style: Style): string {
  return role === 'normal' ? role : style.yellow(role)
}

/** Shows what the cluster will do by itself and when, or what stands in the way. Pure. */
export function renderAutopilot(status: NodeStatus): string {
  const setting = status.removeDeadAfterMs === undefined ? [] : [renderRemovalSetting(status)]
  return [...setting, ...(status.automaticChanges ?? []).map(renderAutomaticChange)].join('\n')
}

export function renderRemovalSetting(setting: Pick<NodeStatus, 'removeDeadAfterMs'>): string {
  const { removeDeadAfterMs: ms } = setting
  if (ms === undefined) return 'dead nodes stay until you remove them'
  return `dead nodes are removed after ${formatDuration(ms)}`
}

function renderAutomaticChange({ action, nodes, inMs, obstacle }: AutomaticChange): string {
  const change = `${action} ${nodes.join(', ')}`
  if (inMs === null) return renderMessage(`cannot ${change} automatically: ${obstacle}`)
  const time = inMs === 0 ? 'now' : `in ${formatDuration(Math.ceil(inMs / 1_000) * 1_000)}`
  return renderMessage(`will ${change} ${time}`)
}

/** Suggests commands for members that need attention. Pure. */
export function adviseOnMembers(status: NodeStatus): string[] {
  const { replicationFactor, scheme } = status
  const members = machinesIn(status)
  const holders = members.filter(({ role }) => role !== 'joined')
  const automatic = (status.automaticChanges ?? []).flatMap(({ action, nodes }) =>
    action === 'remove' ? [] : nodes,
  )
  const joined = members
    .filter(({ address }) => !automatic.includes(address))
    .filter((each) => each.role === 'joined' && each.state === 'alive')
    // A node that lost its disk twice is listed twice. Keep one entry per address.
    .filter(({ address }, i, all) => all.findIndex((each) => each.address === address) === i)
  const advice = adviseOnLanes(status, automatic)
  const newcomers: string[] = []
  const newDatacenters = new Map<string, number>()
  // Decide whether a joining node brings a new datacenter. A cluster's `scheme` sets its replicas
  // per datacenter. If there is no scheme, yet the members with data have several datacenter names,
  // then these names are mere labels, and an unknown name does not count as a new datacenter.
  const named = new Set(holders.map(({ datacenter }) => datacenter))
  const isNew = (name: string) => !named.has(name) && (scheme !== undefined || named.size === 1)
  for (const { address, datacenter } of [...joined].sort((a, b) =>
    compareAddresses(a.address, b.address),
  )) {
    const former = holders.find((each) => each.address === address)
    if (former === undefined && isNew(datacenter)) {
      newDatacenters.set(datacenter, (newDatacenters.get(datacenter) ?? 0) + 1)
    } else if (former === undefined) newcomers.push(address)
    else {
      const replacement = `${former.id.slice(0, 8)}=${address}`
      advice.push(
        `${address} has returned without its data; copy the data to it with: cassio members --replace ${replacement}`,
      )
    }
  }
  if (newcomers.length > 0) {
    const list = newcomers.join(' ')
    advice.push(`nodes without data: move some to them with: cassio members --add ${list}`)
  }
  for (const [name, nodes] of newDatacenters) {
    const command = `cassio members --add ${name} --rf ${name}=${Math.min(3, nodes)}`
    advice.push(`${name} has no data: give it replicas with: ${command}`)
  }
  if (scheme !== undefined) return advice
  const onReplicas = adviseOnReplicas(replicationFactor, holders.length)
  return onReplicas === undefined ? advice : [...advice, onReplicas]
}

/** Suggests more replicas for a cluster that has grown from one node. Pure. */
export function adviseOnReplicas(replicationFactor: number, nodes: number): string | undefined {
  if (replicationFactor > 1 || nodes < 2) return undefined
  const wanted = Math.min(3, nodes)
  return `each key is on only one node; store it on ${wanted} with: cassio members --rf ${wanted}`
}

/** Shows what a planned change will move. Pure. */
export function renderMembersPlan(plan: MembersPlan, style: Style): string {
  const hasPlaces = plan.datacenters !== undefined
  const columns: Column[] = [
    ...(hasPlaces ? [{ title: 'DATACENTER' }] : []),
    { title: 'NODE' },
    { title: 'NOW', align: 'right' },
    { title: 'THEN', align: 'right' },
    { title: 'MOVES', align: 'right' },
    { title: 'FREE THEN', align: 'right' },
  ]
  const rows = [...plan.members]
    .sort(byPlace)
    .map((member) => [
      ...(hasPlaces ? [member.datacenter ?? ''] : []),
      member.address,
      member.now === 0 ? '-' : formatBytes(member.now),
      member.isMember ? formatBytes(member.then) : 'leaves',
      renderMoves(member),
      member.freeThen === null || !member.isMember ? '-' : formatBytes(member.freeThen),
    ])
  const notes = (plan.notes ?? []).map((note) => `${note[0]!.toUpperCase()}${note.slice(1)}`)
  const lines = [renderCost(plan), ...renderDatacenters(plan), ...renderSlower(plan), ...notes]
  return [renderTable(columns, rows, style), ...lines].join('\n')
}

function renderDatacenters({ datacenters }: MembersPlan): string[] {
  if (datacenters === undefined) return []
  const replicas = datacenters
    .filter(({ factor }) => factor > 0)
    .map(({ datacenter, factor, isHome }) => `${factor} in ${datacenter}${isHome ? ' (home)' : ''}`)
  const far = datacenters
    .filter(({ remoteBytes }) => remoteBytes > 0)
    .map((each) => `${formatBytes(each.remoteBytes)} to ${each.datacenter}`)
  const crossing = far.length === 0 ? 'nothing' : far.join(', ')
  return [`Replicas then: ${replicas.join(', ')}. Between datacenters: ${crossing}.`]
}

/** Lists the consistency levels that the plan slows down, grouped by datacenter and latency. */
function renderSlower({ slower = [] }: MembersPlan): string[] {
  const lines = new Map<string, string[]>()
  for (const { datacenter, level, nowMs, thenMs } of slower) {
    const line = `Slower in ${datacenter}, from ${formatDuration(nowMs)} to ${formatDuration(thenMs)}`
    lines.set(line, [...(lines.get(line) ?? []), level])
  }
  return [...lines].map(([line, levels]) => `${line}: ${levels.join(', ')}.`)
}

function renderMoves({ in: comes, out: goes }: PlannedMember): string {
  const parts = [
    ...(comes > 0 ? [`${formatBytes(comes)} in`] : []),
    ...(goes > 0 ? [`${formatBytes(goes)} out`] : []),
  ]
  return parts.length === 0 ? '-' : parts.join(', ')
}

function renderCost({ replicas, leastReplicas, bytes, seconds, lost }: MembersPlan): string {
  const loss = lost === undefined ? '' : ` But ${lost}.`
  if (replicas === 0) return `No data needs to move.${loss}`
  const time = formatDuration(Math.max(1, seconds) * 1_000)
  return `${formatBytes(bytes)} move, ${renderExcess(replicas, leastReplicas)}, in ${time} or more.${loss || ' Every key stays readable and writable.'}`
}

function renderExcess(replicas: number, least: number): string {
  if (least === 0) return 'to spread it evenly'
  const more = Math.round((replicas / least - 1) * 100)
  return more > 0 ? `${more}% more than the least possible` : 'the least possible'
}

/** Shows a rebalance's progress in one line. The least important part is last: it may be cut. */
export function renderMoveProgress(move: MoveProgress): string {
  const share = move.total === 0 ? 1 : move.done / move.total
  return [renderBar(share), ...partsOf(move)].join('  ')
}

/** Shows the progress of a rebalance as part of a report, without the progress bar. Pure. */
export function renderMove(move: MoveProgress): string {
  return `moving: ${partsOf(move).join(', ')}`
}

function partsOf(move: MoveProgress): string[] {
  const { total, done, bytesPerSecond, secondsLeft, waiting, steps = [] } = move
  return [
    `${count(done)} of ${count(total)} replicas`,
    ...(bytesPerSecond > 0 ? [`${formatBytes(Math.round(bytesPerSecond))}/s`] : []),
    ...(secondsLeft >= 0 ? [`${formatDuration(Math.max(1, secondsLeft) * 1_000)} left`] : []),
    ...waiting.map(
      ({ node, replicas, reason }) => `${count(replicas)} wait for ${node}: ${reason}`,
    ),
    ...steps.map((each) => `${each.datacenter}: ${count(each.partitions)} to ${STEPS[each.step]}`),
  ]
}

function count(number: number): string {
  return number.toLocaleString('en')
}

interface Placed {
  readonly address: string
  readonly datacenter?: string
}

function byPlace(a: Placed, b: Placed): number {
  return (
    (a.datacenter ?? '').localeCompare(b.datacenter ?? '', 'en') ||
    compareAddresses(a.address, b.address)
  )
}
