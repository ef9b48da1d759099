import type { MembersRequest, Scheme } from '@cassiopeia/protocol'
import { loadMachineRules, type ObservedMachine, type ObservedMember } from '@cassiopeia/server'

const { asMachines, isAwaited, PATIENCE_MS, replacementOf } = loadMachineRules()

/** Settings for a Kubernetes StatefulSet that is one of several datacenters of a cluster. */
export interface Site {
  /** The pods' DNS domain, which distinguishes them from pods of the same name elsewhere. */
  readonly domain?: string | undefined
  /** The datacenter that the pods' nodes should be in. */
  readonly datacenter?: string | undefined
  /** The replication factor of `datacenter`. Set only if the pods join as a new datacenter. */
  readonly factor?: number | undefined
  /** Whether to drain the datacenter and then stop all its pods. Requires `factor`. */
  readonly leave?: boolean | undefined
}

/** The input of the scaler, which adjusts the pods and the cluster's members step by step. */
export interface Observation extends Site {
  /** The name of the StatefulSet. Its pods are NAME-0, NAME-1 and so on. */
  readonly name: string
  /** The number of nodes that the user wants. */
  readonly replicas: number
  /** The `cores` that all pods should have, if that is known. */
  readonly cores?: number | undefined
  /** The StatefulSet's current `spec.replicas`. */
  readonly pods: number
  /** Undefined if no contact point answers. The Helm chart uses the founders as contact points. */
  readonly cluster: ObservedCluster | undefined
  /** The time since the number of pods, the members or their liveness last changed. */
  readonly unchangedMs: number
}

export interface ObservedCluster {
  readonly replicationFactor: number
  /** The replication factor of each datacenter. Absent while there is only one datacenter. */
  readonly scheme?: Scheme | undefined
  readonly members: readonly ObservedMember[]
  readonly isMoving: boolean
}

/** `text` describes the step for the log and for Kubernetes' events. */
export type Step = { readonly text: string } & (
  | { readonly kind: 'scale'; readonly pods: number }
  | { readonly kind: 'change'; readonly change: Omit<MembersRequest, 'acceptLoss'> }
  /** 'wait': the obstacle should pass by itself. 'blocked': an operator probably has to act. */
  | { readonly kind: 'wait' | 'blocked' | 'done' }
)

const RECOVER_ADVICE =
  'If their volumes are lost for good, another node has to take over with the setting recover'
const LINK_ADVICE = 'If the link to another datacenter is cut, wait for it'

/**
 * Decides the scaler's next step. N is the wanted number of nodes, so pods 0 to N-1 should hold the
 * data. A new node has the role 'joined', and holds no data until it is added. A pod's lanes count as
 * one member, which has joined once all of them have. The first rule that applies wins:
 *
 * 1. There are fewer pods than N, or than the members need (`podsNeeded`): scale up.
 * 2. A new node answers at the address of a member with data, so that member's volume is lost:
 *    replace the member. The same goes for a single lane.
 * 3. A member without data has lost its pod or its volume: remove the member.
 * 4. Pods numbered below N hold no data, or are being drained: add them, all in one change. For a
 *    new datacenter, the same change sets the datacenter's replication factor.
 * 5. Pods numbered N or higher hold data: drain them, unless N is below the replication factor. If
 *    the datacenter is leaving, N is 0, and the same change sets its replication factor to 0.
 * 6. Pods numbered N or higher hold no data: scale down, but keep a majority of the Raft voters up.
 * 7. The pods have restarted with other `cores`: add them again, to fit their data to the lanes.
 * 8. The members' datacenter is not the configured one: rename it, if that is still possible.
 *
 * No step depends on an earlier one, so the scaler may be killed, and N may change, at any moment.
 * No step accepts data loss, and volumes are never deleted. So at worst an outdated observation
 * stops a pod too early, and rule 1 starts the pod again.
 *
 * Rejected: Helm hooks, which time out and then block the upgrade that would fix the cluster; and
 * draining in `preStop`, which cannot tell a restart from a removal.
 */
export function nextStep(observation: Observation): Step {
  const { name, pods, cluster, unchangedMs, datacenter, factor, leave, cores } = observation
  const replicas = leave ? 0 : observation.replicas
  const members = withPodNumbers(observation, asMachines(cluster?.members ?? []))
  const needed = Math.max(replicas, podsNeeded(members))
  if (pods < needed) return { kind: 'scale', pods: needed, text: `scaling up to ${count(needed)}` }
  const waitOrBlocked = unchangedMs < PATIENCE_MS ? 'wait' : 'blocked'
  if (cluster === undefined && factor !== undefined) {
    const text = 'no node of the cluster answers'
    const advice = 'Check the addresses in join, the link to them, and the secret'
    return { kind: waitOrBlocked, text: waitOrBlocked === 'wait' ? text : `${text}. ${advice}` }
  }
  if (cluster === undefined) {
    const text = 'the founders of the cluster do not answer'
    return {
      kind: waitOrBlocked,
      text: waitOrBlocked === 'wait' ? text : `${text}. ${RECOVER_ADVICE}`,
    }
  }

  const own = members.filter(({ pod }) => pod !== FOREIGN)
  if (!hasMajority(members, Number.POSITIVE_INFINITY)) {
    const advice = cluster.scheme ? `${LINK_ADVICE}. ${RECOVER_ADVICE}` : RECOVER_ADVICE
    const text = `most voters do not answer, so the members cannot change. ${advice}`
    return { kind: waitOrBlocked, text }
  }
  const mending = replaceLost(own, name, waitOrBlocked) ?? removeGone(own, pods)
  if (mending !== undefined) return mending

  const current = own.filter(({ isSucceeded }) => !isSucceeded)
  const wanted = current.filter(({ pod }) => pod < replicas)
  const absent = Array.from({ length: replicas }, (_, pod) => ({ pod })).filter(({ pod }) =>
    wanted.every((each) => each.pod !== pod || isAwaited(each)),
  )
  const waiting: Step = {
    kind: waitOrBlocked,
    text: `waiting for ${podNames(name, absent)} to join`,
  }
  const isWaiting = absent.length > 0 && waitOrBlocked === 'wait'
  // A wanted pod that is being drained is added back without waiting, to cancel its drain.
  const added = wanted.filter(
    (each) =>
      !isAwaited(each) && (each.role === 'draining' || (each.role === 'joined' && !isWaiting)),
  )
  const isNew = factor !== undefined && current.every(({ role }) => role !== 'normal')
  if (factor !== undefined && (leave || isNew) && isShared(members, datacenter)) {
    const text = `other nodes already hold data as ${datacenter}: set another datacenter`
    if (!leave || current.some(({ role }) => role === 'normal')) return { kind: 'blocked', text }
  }
  if (added.length >= (isNew ? factor : 1)) {
    const text = `adding ${podNames(name, added)}`
    if (!isNew) return change({ add: ids(added) }, text)
    const request = { add: ids(added), factors: { [datacenter!]: factor } }
    return change(request, `${text} as ${datacenter}, with ${count(factor, 'replica')}`)
  }
  if (isWaiting) return waiting

  const surplus = current.filter(({ pod, role }) => pod >= replicas && role === 'normal')
  if (surplus.length > 0 && leave) {
    const request = { drain: ids(surplus), factors: { [datacenter!]: 0 } }
    return change(request, `draining ${datacenter}`)
  }
  const replicationFactor = factorOf(cluster, own)
  if (surplus.length > 0 && replicas >= replicationFactor) {
    return change({ drain: ids(surplus) }, `draining ${podNames(name, surplus)}`)
  }
  const shrinking = pods > needed ? scaleDown(members, needed, observation) : undefined
  if (shrinking !== undefined) return shrinking
  if (surplus.length > 0) {
    const text =
      `replicas is ${replicas}, but the replication factor is ${replicationFactor}, so no node ` +
      `is drained: set replicas to ${replicationFactor} or more`
    return { kind: 'blocked', text }
  }
  const switching = wanted.filter(
    (each) => each.role === 'normal' && !each.lacksLanes && !each.followsCores,
  )
  const outdated = wanted.filter((each) => cores !== undefined && each.cores !== cores)
  // While pods restart, quorums have no replica to spare, so a move would slow requests down.
  const isRolling = outdated.length > 0 || wanted.some((each) => !each.isAlive || each.lacksLanes)
  if (switching.length > 0 && !(isRolling && waitOrBlocked === 'wait')) {
    return change(
      { add: ids(switching) },
      `fitting the data of ${podNames(name, switching)} to the cores`,
    )
  }
  const renaming = rename(current, observation)
  // A pod exits if it starts with another name than its permanent one, so waiting would not help.
  if (renaming?.kind === 'blocked') return renaming
  if (absent.length > 0) return waiting
  const silent = current.filter(
    ({ isAlive, lacksLanes, role }) => !isAlive || (lacksLanes && role === 'normal'),
  )
  if (silent.length > 0)
    return { kind: waitOrBlocked, text: `waiting for ${podNames(name, silent)} to answer` }
  if (renaming !== undefined) return renaming
  if (cluster.isMoving) return { kind: 'wait', text: 'waiting for data to move' }
  if (outdated.length > 0) {
    const text = `waiting for ${podNames(name, outdated)} to restart with ${count(cores!, 'core')}`
    return { kind: waitOrBlocked, text }
  }
  if (pods > replicas) return { kind: waitOrBlocked, text: 'waiting for the voters to change' }
  // After 'done', Helm may uninstall the scaler, and nothing would remove the remaining members.
  if (leave && own.length > 0) return { kind: waitOrBlocked, text: 'waiting for the pods to stop' }
  const subject = cluster.scheme && datacenter ? datacenter : 'the cluster'
  return { kind: 'done', text: `${subject} has ${count(replicas, 'node')}, as wanted` }
}

/** The sum of the replication factors of the datacenters that the StatefulSet's members are in. */
function factorOf({ replicationFactor, scheme }: ObservedCluster, own: readonly Member[]): number {
  if (scheme === undefined) return replicationFactor
  const parts = scheme.filter((part) => own.some((each) => each.datacenter === part.datacenter))
  return parts.reduce((sum, { factor }) => sum + factor, 0)
}

/** Whether members outside the StatefulSet hold data in this datacenter. */
function isShared(members: readonly Member[], datacenter: string | undefined): boolean {
  return members.some(
    (each) => each.pod === FOREIGN && each.role !== 'joined' && each.datacenter === datacenter,
  )
}

function rename(own: readonly Member[], observation: Observation): Step | undefined {
  const { name, datacenter, cluster } = observation
  const others = own.filter((each) => each.datacenter !== datacenter)
  if (datacenter === undefined || others.length === 0) return undefined
  if (cluster?.scheme !== undefined) {
    const present = others[0]!.datacenter
    const text = `the datacenter's name is permanent by now: set it to ${present} again`
    return { kind: 'blocked', text }
  }
  const place = others.map(({ id }) => ({ node: id, datacenter }))
  return change({ place }, `placing ${podNames(name, others)} in ${datacenter}`)
}

/** The pod number given to members outside the StatefulSet. The scaler never changes them. */
const FOREIGN = -1

interface Member extends ObservedMachine {
  /** The ordinal of the member's pod: 2 for NAME-2. */
  readonly pod: number
}

function withPodNumbers(
  { name, domain }: Observation,
  members: readonly ObservedMachine[],
): Member[] {
  return members.map((member) => {
    const [, set, number] = /^([^.:]+)-(0|[1-9]\d{0,3})[.:]/.exec(member.address) ?? []
    const isInDomain =
      domain === undefined || member.address.startsWith(`${name}-${number}.${domain}:`)
    return { ...member, pod: set === name && isInDomain ? Number(number) : FOREIGN }
  })
}

/**
 * Returns how many pods must run. Every member with data needs its pod. A voter without data needs
 * its pod only while no majority of the voters answers. That can happen because a drained node may
 * rejoin and become a voter just before its pod stops.
 */
function podsNeeded(members: readonly Member[]): number {
  const needsVoters = !hasMajority(members, Number.POSITIVE_INFINITY)
  const needing = members.filter(
    ({ role, isVoter, isSucceeded }) =>
      role !== 'joined' || (needsVoters && isVoter && !isSucceeded),
  )
  return Math.max(0, ...needing.map(({ pod }) => pod + 1))
}

/** Whether a majority of the voters would be alive if only the first `pods` pods ran. */
function hasMajority(members: readonly Member[], pods: number): boolean {
  const voters = members.filter(({ isVoter }) => isVoter)
  return (
    2 * voters.filter(({ isVoterAlive, pod }) => isVoterAlive && pod < pods).length > voters.length
  )
}

function replaceLost(
  members: readonly Member[],
  name: string,
  kind: 'wait' | 'blocked',
): Step | undefined {
  const { lost, awaited, request } = replacementOf(members)
  if (lost.length === 0) return undefined
  if (awaited.length > 0) return { kind, text: `waiting for ${podNames(name, awaited)} to join` }
  return change(request, `replacing the lost data of ${podNames(name, lost)}`)
}

function removeGone(members: readonly Member[], pods: number): Step | undefined {
  const gone = members.filter(
    ({ role, isAlive, isSucceeded, pod }) =>
      role === 'joined' && !isAlive && (isSucceeded || pod >= pods),
  )
  if (gone.length === 0) return undefined
  return change({ remove: ids(gone) }, `removing ${count(gone.length, 'member')} without data`)
}

/** Stops as many surplus pods as it can while a majority of voters stays up. Undefined if none. */
function scaleDown(
  members: readonly Member[],
  needed: number,
  { name, pods: present }: Observation,
): Step | undefined {
  for (let pods = needed; pods < present; pods += 1) {
    if (hasMajority(members, pods))
      return { kind: 'scale', pods, text: `scaling down to ${count(pods)}` }
  }
  // A two-member cluster has one voter. Only draining it moves the vote to the other member.
  const [voter, ...others] = members.filter(({ isVoter }) => isVoter)
  if (others.length > 0 || voter?.pod !== present - 1 || !voter.isAlive) return undefined
  return change({ drain: [voter.id] }, `draining ${podNames(name, [voter])}, the only voter`)
}

function change(request: Omit<MembersRequest, 'acceptLoss'>, text: string): Step {
  return { kind: 'change', change: request, text }
}

function ids(members: readonly Member[]): string[] {
  return members.map(({ id }) => id)
}

function podNames(name: string, members: readonly Pick<Member, 'pod'>[]): string {
  const pods = [...new Set(members.map(({ pod }) => pod))].sort((a, b) => a - b)
  return pods.map((pod) => `${name}-${pod}`).join(', ')
}

function count(number: number, noun = 'pod'): string {
  return `${number} ${noun}${number === 1 ? '' : 's'}`
}
