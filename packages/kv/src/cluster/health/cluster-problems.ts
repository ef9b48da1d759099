import {
  type ClusterMember,
  type MoveProgress,
  machineAddress,
  machinesOf,
} from '@cassiopeia/protocol'
import type { Finding } from './own-problems'
import type { PartitionStates } from './partition-states'
import type { SilentDatacenters } from './silent-datacenters'

export interface SeenMember {
  /** Present if another member has the same address, which then does not name this one. */
  readonly shortId?: string | undefined
  /** Whether it has no share, and another member answers at its address. */
  readonly isLeftOver?: boolean
  readonly address: string
  readonly isAlive: boolean
  readonly isConnected: boolean
  /** The member's release; undefined until the member has been reached once. */
  readonly version: string | undefined
  /** Present if the member is a lane. */
  readonly lane?: ClusterMember | undefined
}

export interface ClusterState {
  readonly members: readonly SeenMember[]
  readonly partitions: PartitionStates
  /** Describes the keys in the unavailable partitions. */
  readonly unavailableKeys: string
  readonly epoch: number
  /** The data that was lost when `--recover` removed dead voters; undefined if none was. */
  readonly loss?: { readonly message: string; readonly advice: string } | undefined
  /** The datacenters in which no node answers. */
  readonly silence?: SilentDatacenters | undefined
  /** null if no data has to move. */
  readonly move: Pick<MoveProgress, 'waiting'> | null
}

/** Finds the problems of the cluster, as one node sees it. Pure. */
export function findClusterProblems(state: ClusterState): readonly Finding[] {
  const { members, move } = state
  const silent = silentAmong(members)
  return [
    ...noQuorum(state, silent),
    ...silent.map((member) => nodeDown(member, state.silence)),
    ...differentVersions(members),
    ...(move?.waiting ?? []).map((waiting) => waitingMove(waiting, state)),
  ]
}

function waitingMove(waiting: MoveProgress['waiting'][number], { loss }: ClusterState): Finding {
  const { node, replicas, reason, lacksSpace } = waiting
  const message = `a change of members waits for it, with ${replicas} replicas to move: ${reason}`
  // The nodes that `--recover` has removed do not return, so the loss must be accepted.
  const advice = lacksSpace
    ? 'Free space on its disk or enlarge the disk, and the change continues by itself. If the ' +
      `disk cannot grow, start a node with a larger one and type: cassio members --replace ${node}=NEW`
    : (loss?.advice ??
      'cassio members shows how far the change is, cassio members --cancel undoes it.')
  return { kind: 'moving', node, message, advice }
}

/** The members that do not answer. A machine stands for its lanes if none of them answers. */
function silentAmong(members: readonly SeenMember[]): SeenMember[] {
  const silent = members.filter(({ isAlive, lane }) => !isAlive && lane === undefined)
  const seenLanes = members.flatMap((seen) => (seen.lane ? { ...seen.lane, seen } : []))
  for (const lanes of machinesOf(seenLanes).values()) {
    const down = lanes.map(({ seen }) => seen).filter(({ isAlive }) => !isAlive)
    if (down.length < lanes.length) silent.push(...down)
    else silent.push({ ...down[0]!, address: machineAddress(lanes[0]!), lane: undefined })
  }
  return silent
}

function noQuorum(
  { partitions, unavailableKeys, epoch, loss, silence }: ClusterState,
  silent: readonly SeenMember[],
): Finding[] {
  const { unavailable, whole, degraded } = partitions
  if (unavailable === 0) return []
  const subject = whole + degraded === 0 ? 'no key can' : `${unavailableKeys} cannot`
  const what = `${subject} be read or written at QUORUM`
  if (loss !== undefined) {
    const message = `${what} since lost nodes were removed: ${loss.message}`
    return [{ kind: 'no-quorum', node: '', message, advice: loss.advice }]
  }
  if (silence?.blocksQuorum) {
    const message = `${what}: no node in ${silence.names.join(', ')} answers`
    return [{ kind: 'no-quorum', node: '', message, advice: adviceOn(silence) }]
  }
  return [
    {
      kind: 'no-quorum',
      node: '',
      message: `${what}: too few of their replicas answer`,
      advice:
        silent.length === 0
          ? 'Too few nodes are left for so many replicas: type cassio members --rf N, or add nodes.'
          : `Start these nodes again: ${silent.map(({ address }) => address).join(', ')}. If most ` +
            `voters are lost for good, restart a node that is left once with --recover ${epoch}.`,
    },
  ]
}

function adviceOn({ names, command }: SilentDatacenters): string {
  return (
    `Start the nodes of ${names.join(', ')} again, or restore the link to them. If they are lost ` +
    `for good, make sure that they are stopped, and type: ${command}`
  )
}

function nodeDown(
  { address, isConnected, lane, shortId, isLeftOver }: SeenMember,
  silence?: SilentDatacenters,
): Finding {
  if (isLeftOver) {
    return {
      kind: 'node-down',
      node: address,
      message: `member ${shortId} has no share of the data, and another node answers at its address`,
      advice: `Remove that member: cassio members --remove ${shortId}`,
    }
  }
  if (lane !== undefined) {
    return {
      kind: 'node-down',
      node: address,
      message: `lane ${lane.lane} of ${machineAddress(lane)} does not answer, but other lanes do`,
      advice:
        "If it hangs, its supervisor restarts it after 30 s. Otherwise read the machine's log, " +
        "and check that the lane's port is open. If the lane has lost its data, cassio members " +
        'shows the command.',
    }
  }
  // The usual advice applies if the node is alone in its datacenter and no quorum depends on it.
  const isDatacenterOutage =
    silence?.addresses.includes(address) === true &&
    (silence.blocksQuorum || silence.addresses.length > 1)
  return {
    kind: 'node-down',
    node: address,
    message: isConnected
      ? 'it is connected and does not answer: the process hangs, or the network loses what it sends'
      : 'it does not answer',
    advice: isDatacenterOutage
      ? adviceOn(silence)
      : 'Start it again. If its data is lost, start it empty with --join and --add, ' +
        `or start a new node and type: cassio members --replace ${shortId ?? address}=NEW`,
  }
}

/** Reports an unfinished upgrade. Nothing else would reveal it: mixed releases work together. */
function differentVersions(members: readonly SeenMember[]): Finding[] {
  const nodes = new Map<string, string[]>()
  for (const { address, version, lane } of members) {
    if (version === undefined) continue
    const name = lane === undefined ? address : machineAddress(lane)
    const names = nodes.get(version) ?? []
    if (lane === undefined || !names.includes(name)) names.push(name)
    nodes.set(version, names)
  }
  if (nodes.size < 2) return []
  const versions = [...nodes.keys()].sort((a, b) => b.localeCompare(a, 'en', { numeric: true }))
  const [latest, ...earlier] = versions
  const list = versions.map((each) => `${each} on ${nodes.get(each)!.join(', ')}`)
  return [
    {
      kind: 'versions',
      node: '',
      message: `the nodes run different versions: ${list.join('; ')}`,
      advice: `Upgrade to ${latest}: ${earlier.flatMap((each) => nodes.get(each)!).join(', ')}.`,
    },
  ]
}
