import type {
  AutomaticChange,
  DatacenterStatus,
  MachineStatus,
  MemberStatus,
  MoveProgress,
  NodeStatus,
  Problem,
  ProblemKind,
} from '@cassiopeia/protocol'
import { formatCount, formatSpan, plural } from './format'

export interface Summary {
  readonly tone: 'good' | 'warn' | 'bad'
  readonly title: string
  /** What the cluster's state means for requests, if that is not obvious. */
  readonly detail?: string
  /** The problems that the nodes report, and the changes of members that begin automatically. */
  readonly notes: readonly string[]
}

type Headline = Omit<Summary, 'notes'>

/** A machine with lanes, or a node of a cluster without lanes. */
export type Machine = MemberStatus & Partial<MachineStatus>

/** The problems of slow nodes, with the words for a member's state. */
const SLOW: Partial<Record<ProblemKind, string>> = {
  'disk-slow': 'slow disk',
  'processor-slow': 'slow processor',
  'link-slow': 'slow link',
}

export function machinesIn({ machines, members }: NodeStatus): readonly Machine[] {
  return machines ?? members
}

/** Describes the cluster's state and all its problems, as the answering node sees them. Pure. */
export function summarise(status: NodeStatus): Summary {
  const { problems = [], automaticChanges = [] } = status
  const headline = headlineOf(status)
  const notes = [...describeProblems(problems), ...automaticChanges.map(describeChange)]
  const needsCare = problems.length > 0 || automaticChanges.some(({ inMs }) => inMs === null)
  const tone = headline.tone === 'good' && needsCare ? 'warn' : headline.tone
  return { ...headline, tone: hasQuorum(status) ? tone : 'bad', notes }
}

function hasQuorum({ problems = [] }: NodeStatus): boolean {
  return problems.every(({ kind }) => kind !== 'no-quorum')
}

/** Problems with the same advice share a note. */
function describeProblems(problems: readonly Problem[]): string[] {
  return [...new Set(problems.map(({ advice }) => advice))].map((advice) => {
    const facts = problems
      .filter((each) => each.advice === advice)
      .map(({ node, message }) => `${node || 'The cluster'}: ${message}.`)
    return [...facts, advice].join(' ')
  })
}

function describeChange({ action, nodes, inMs, obstacle }: AutomaticChange): string {
  const change = `${action} ${nodes.join(', ')}`
  if (inMs === null) return `The cluster cannot ${change} automatically: ${obstacle}`
  return `The cluster will ${change} in ${formatSpan(inMs)}.`
}

function headlineOf(status: NodeStatus): Headline {
  const { missing, move, replicationFactor } = status
  const members = machinesIn(status)
  const noun = status.machines ? 'machine' : 'node'
  if (members.length === 0) {
    const detail =
      missing.length === 0
        ? 'The nodes are agreeing on the cluster map.'
        : `This node has not heard from ${missing.join(', ')}.`
    return { tone: 'warn', title: 'The cluster has not formed yet', detail }
  }
  const lost = members.filter(({ state }) => state !== 'alive')
  if (lost.length > 0) {
    const verb = lost.length === 1 ? 'does' : 'do'
    const extent = lost.some(({ lanesAlive }) => lanesAlive) ? ' on some lanes' : ''
    const title = `${lost.length} of ${plural(members.length, noun)} ${verb} not answer${extent}`
    if (status.datacenters) return { title, ...effectOfLoss(status, status.datacenters) }
    const replicas = Math.min(replicationFactor, members.length)
    const keepsMajority = hasQuorum(status) && lost.length <= Math.floor((replicas - 1) / 2)
    return {
      tone: keepsMajority ? 'warn' : 'bad',
      title,
      detail: keepsMajority
        ? 'Each key still has a majority of its replicas: reads and writes at QUORUM still work.'
        : 'Keys may lack a majority of their replicas: reads and writes at QUORUM then fail.',
    }
  }
  const all =
    members.length === 1 ? `The only ${noun} is up` : `All ${members.length} ${noun}s are up`
  if (move === null || move === undefined) return { tone: 'good', title: all }
  return { tone: 'good', title: all, detail: 'Data is moving between them.' }
}

/** Describes what lost nodes mean for QUORUM, and for the majority within each datacenter. */
function effectOfLoss(
  status: NodeStatus,
  datacenters: readonly DatacenterStatus[],
): Omit<Headline, 'title'> {
  const weak = datacenters.filter(({ partitions }) => partitions.unavailable > 0)
  const names = weak.map(({ name }) => name).join(' and ')
  const local =
    weak.length === 0
      ? 'Each key still has a majority of its replicas in each datacenter.'
      : `Keys lack a majority of their replicas in ${names}.`
  const detail = `${local} Reads and writes at QUORUM ${hasQuorum(status) ? 'still work' : 'fail'}.`
  return { tone: weak.length === 0 ? 'warn' : 'bad', detail }
}

/** How many replicas each key of the default keyspace has, such as '3' or '3 + 2'. Pure. */
export function replicasOf({ scheme, replicationFactor, members }: NodeStatus): string {
  if (scheme !== undefined) return scheme.map(({ factor }) => factor).join(' + ')
  return String(Math.min(replicationFactor, Math.max(1, members.length)))
}

/** Describes what a datacenter can serve alone. `state` is the CSS class of its status mark. */
export function serviceOf({ partitions }: DatacenterStatus): { state: string; text: string } {
  const { whole, degraded, unavailable } = partitions
  const served = whole + degraded
  if (served + unavailable === 0) return { state: 'stale', text: 'Serves no partition yet' }
  if (unavailable > 0) {
    const all = plural(served + unavailable, 'partition')
    return { state: 'silent', text: `Serves ${formatCount(served)} of ${all}` }
  }
  const text = `Serves ${plural(served, 'partition')}`
  if (degraded === 0) return { state: 'alive', text }
  return { state: 'stale', text: `${text}; ${formatCount(degraded)} miss a replica` }
}

/** Lists a rebalance's remaining steps in a datacenter; empty if there are none. */
export function stepsIn(name: string, move: MoveProgress | null): string {
  return (move?.steps ?? [])
    .filter(({ datacenter }) => datacenter === name)
    .map(({ step, partitions }) => {
      return `${formatCount(partitions)} to ${step === 'home' ? 'change home' : step}`
    })
    .join(', ')
}

/**
 * The fraction of all keys that a member holds, from 0 to 1, as `cassio members` shows it. The
 * fractions of all members add up to the replication factor. Pure.
 */
export function shareOf(
  { partitions }: Pick<MemberStatus, 'partitions'>,
  { partitionBits }: Pick<NodeStatus, 'partitionBits'>,
): number {
  return partitions / 2 ** partitionBits
}

/** The age of the newest backup in any repository. Pure. */
export function lastBackupOf({ backups = [] }: Pick<NodeStatus, 'backups'>): string {
  const agesMs = backups.flatMap(({ ageMs }) => ageMs ?? [])
  return agesMs.length === 0 ? 'None' : `${formatSpan(Math.min(...agesMs))} ago`
}

/** Says what is slow in a node, or in any lane of a machine; empty if nothing is. Pure. */
export function slownessOf(
  { address, memberIds = [] }: Machine,
  { members, problems = [] }: NodeStatus,
): string {
  const lanes = members.filter(({ id }) => memberIds.includes(id))
  const isOwn = ({ node }: Problem) => node === address || lanes.some((it) => it.address === node)
  return [...new Set(problems.filter(isOwn).flatMap(({ kind }) => SLOW[kind] ?? []))].join(', ')
}

/** @param slowness The result of `slownessOf`. */
export function stateOf({ state, role, readOnly, lanesAlive }: Machine, slowness = ''): string {
  if (state !== 'alive' && lanesAlive) return 'Partly up'
  if (state === 'suspected') return 'Does not answer'
  if (state === 'unknown') return 'Has never answered'
  if (slowness !== '') return `Up, ${slowness}`
  if (role === 'joined') return 'Up, without data yet'
  if (role === 'draining') return 'Up, handing over its data'
  return readOnly === true ? 'Up, read-only' : 'Up'
}

/** Counts a machine's lanes, and says if some are down or have no share of the data. */
export function lanesOf({ memberIds = [], lanesAlive, lanesWithShare }: Machine): string {
  const { length } = memberIds
  if (lanesAlive !== length) return `${lanesAlive} of ${length} up`
  return lanesWithShare === length ? String(length) : `${lanesWithShare} of ${length} used`
}
