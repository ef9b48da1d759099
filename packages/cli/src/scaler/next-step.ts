import type { MemberRole, MembersRequest, Scheme } from '@cassiopeia/protocol'

/** The StatefulSet's part in a cluster with several datacenters. */
export interface Site {
  /** The DNS domain of the pods. It tells them from pods of the same name elsewhere. */
  readonly domain?: string | undefined
  /** The datacenter that the members of the pods should have. */
  readonly datacenter?: string | undefined
  /** Set if the pods join a cluster as a new datacenter: the replicas that it gets. */
  readonly factor?: number | undefined
  /** Whether the datacenter should give up its replicas, and then all pods. It needs `factor`. */
  readonly leave?: boolean | undefined
}

/** The scaler's input for one round. */
export interface Observation extends Site {
  /** The name of the StatefulSet. Its pods are NAME-0, NAME-1 and so on. */
  readonly name: string
  /** The number of nodes that the user wants. */
  readonly replicas: number
  /** The number of pods that the StatefulSet is set to. */
  readonly pods: number
  /** undefined if the cluster cannot be reached. The chart names its founders as contacts. */
  readonly cluster: ObservedCluster | undefined
  /** The time since the number of pods, the members or their liveness last changed. */
  readonly unchangedMs: number
}

export interface ObservedCluster {
  readonly replicationFactor: number
  readonly scheme?: Scheme | undefined
  readonly members: readonly ObservedMember[]
  readonly isMoving: boolean
}

export interface ObservedMember {
  readonly id: string
  readonly address: string
  readonly datacenter?: string
  readonly role: MemberRole
  readonly isAlive: boolean
  readonly isVoter: boolean
}

/** `text` describes the step for the log and for Kubernetes' events. */
export type Step = { readonly text: string } & (
  | { readonly kind: 'scale'; readonly pods: number }
  | { readonly kind: 'change'; readonly change: Omit<MembersRequest, 'acceptLoss'> }
  /** 'wait' ends by itself. 'blocked' probably needs an operator. */
  | { readonly kind: 'wait' | 'blocked' | 'done' }
)

/**
 * How long a pod may take to start before that is a warning. New pods then get their share without
 * it, as a pod that cannot be scheduled should not hold back those that run.
 */
export const PATIENCE_MS = 120_000

const RECOVER_ADVICE =
  'If their volumes are lost for good, another node has to take over with the setting recover'
const LINK_ADVICE = 'If the link to another datacenter is cut, wait for it'

/**
 * Returns the first of these steps that applies, where N is `replicas`:
 *
 * 1. There are fewer pods than N, or than the members need: scale up.
 * 2. A node has joined at the address of a member, whose volume is therefore lost: replace it.
 * 3. A member without data has lost its pod or its volume: remove it.
 * 4. Nodes below N have no share, or are being drained: add them, all in one change. The first
 *    nodes of a new datacenter bring its factor.
 * 5. Members from N on have a share: drain them, unless N is below their datacenter's factor. In a
 *    datacenter that leaves, N is 0, and the same change sets that factor to 0.
 * 6. Pods from N on have no data: scale down, as far as a majority of the voters remains.
 * 7. Members have another datacenter than the given one: rename it, while that is possible.
 *
 * No step depends on an earlier one, so the scaler may be killed at any moment, and N may change at
 * any moment. No step accepts a loss, and volumes are kept. So the worst result of an outdated
 * observation is a pod that stops too early, and step 1 starts it again.
 *
 * Rejected: Helm hooks, which time out and then block the upgrade that would mend a cluster; and
 * draining in `preStop`, which cannot tell a restart from a removal.
 */
export function nextStep(observation: Observation): Step {
  const { name, pods, cluster, unchangedMs, datacenter, factor, leave } = observation
  const replicas = leave ? 0 : observation.replicas
  const members = placeMembers(observation, cluster?.members ?? [])
  const needed = Math.max(replicas, podsNeeded(members))
  if (pods < needed) return { kind: 'scale', pods: needed, text: `scaling up to ${count(needed)}` }
  const patience = unchangedMs < PATIENCE_MS ? 'wait' : 'blocked'
  if (cluster === undefined && factor !== undefined) {
    const text = 'no node of the cluster answers'
    const advice = 'Check the addresses in join, the link to them, and the secret'
    return { kind: patience, text: patience === 'wait' ? text : `${text}. ${advice}` }
  }
  if (cluster === undefined) {
    const text = 'the founders of the cluster do not answer'
    return { kind: patience, text: patience === 'wait' ? text : `${text}. ${RECOVER_ADVICE}` }
  }

  const own = members.filter(({ pod }) => pod !== FOREIGN)
  if (!hasMajority(members, Number.POSITIVE_INFINITY)) {
    const advice = cluster.scheme ? `${LINK_ADVICE}. ${RECOVER_ADVICE}` : RECOVER_ADVICE
    const text = `most voters do not answer, so the members cannot change. ${advice}`
    return { kind: patience, text }
  }
  const mending = replaceLost(own, name) ?? removeGone(own, pods)
  if (mending !== undefined) return mending

  const current = own.filter(({ isSucceeded }) => !isSucceeded)
  const wanted = current.filter(({ pod }) => pod < replicas)
  const absent = Array.from({ length: replicas }, (_, pod) => ({ pod })).filter(({ pod }) =>
    wanted.every((each) => each.pod !== pod || (each.role === 'joined' && !each.isAlive)),
  )
  const waiting: Step = { kind: patience, text: `waiting for ${podNames(name, absent)} to join` }
  const isWaiting = absent.length > 0 && patience === 'wait'
  // A drain is called off immediately, as it moves data in the wrong direction.
  const added = wanted.filter(
    ({ role, isAlive }) => role === 'draining' || (role === 'joined' && isAlive && !isWaiting),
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
  if (absent.length > 0) return waiting
  const silent = current.filter(({ isAlive }) => !isAlive)
  if (silent.length > 0)
    return { kind: patience, text: `waiting for ${podNames(name, silent)} to answer` }
  const renaming = rename(current, observation)
  if (renaming !== undefined) return renaming
  if (cluster.isMoving) return { kind: 'wait', text: 'waiting for data to move' }
  if (pods > replicas) return { kind: patience, text: 'waiting for the voters to change' }
  // The release may be uninstalled after 'done', and its last members would then stay for ever.
  if (leave && own.length > 0) return { kind: patience, text: 'waiting for the pods to stop' }
  const subject = cluster.scheme && datacenter ? datacenter : 'the cluster'
  return { kind: 'done', text: `${subject} has ${count(replicas, 'node')}, as wanted` }
}

/** The replicas that the StatefulSet's own members have to hold. */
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

/** The `pod` of a member outside the StatefulSet. The scaler never changes such a member. */
const FOREIGN = -1

interface Member extends ObservedMember {
  /** The number in the name of its pod. */
  readonly pod: number
  /** Whether another member answers at its address. A pod has one volume, so this one's is lost. */
  readonly isSucceeded: boolean
}

function placeMembers({ name, domain }: Observation, members: readonly ObservedMember[]): Member[] {
  const answering = new Set(members.filter(({ isAlive }) => isAlive).map(({ address }) => address))
  return members.map((member) => {
    const [, set, number] = /^([^.:]+)-(0|[1-9]\d{0,3})[.:]/.exec(member.address) ?? []
    const isSucceeded = !member.isAlive && answering.has(member.address)
    const isNear = domain === undefined || member.address.startsWith(`${name}-${number}.${domain}:`)
    return { ...member, isSucceeded, pod: set === name && isNear ? Number(number) : FOREIGN }
  })
}

/**
 * Members with data need their pods. Voters without data need theirs only while no majority
 * answers: a drained node that joins again may become a voter just before its pod stops.
 */
function podsNeeded(members: readonly Member[]): number {
  const needsVoters = !hasMajority(members, Number.POSITIVE_INFINITY)
  const needing = members.filter(
    ({ role, isVoter, isSucceeded }) =>
      role !== 'joined' || (needsVoters && isVoter && !isSucceeded),
  )
  return Math.max(0, ...needing.map(({ pod }) => pod + 1))
}

/** Whether most voters answer, and would go on with this number of pods. */
function hasMajority(members: readonly Member[], pods: number): boolean {
  const voters = members.filter(({ isVoter }) => isVoter)
  return 2 * voters.filter(({ isAlive, pod }) => isAlive && pod < pods).length > voters.length
}

/**
 * All lost members go into one change. The nodes then see the whole loss, and refuse the change if
 * acknowledged writes may have been only on these volumes.
 */
function replaceLost(members: readonly Member[], name: string): Step | undefined {
  const lost = members.filter(({ isSucceeded, role }) => isSucceeded && role !== 'joined')
  if (lost.length === 0) return undefined
  const replace: { old: string; by: string }[] = []
  const remove: string[] = []
  for (const { id, address } of lost) {
    const heir = members.find((each) => each.address === address && each.isAlive)!
    const isFree = heir.role === 'joined' && replace.every(({ by }) => by !== heir.id)
    if (isFree) replace.push({ old: id, by: heir.id })
    else remove.push(id)
  }
  return change(
    { ...(replace.length > 0 && { replace }), ...(remove.length > 0 && { remove }) },
    `replacing the lost data of ${podNames(name, lost)}`,
  )
}

function removeGone(members: readonly Member[], pods: number): Step | undefined {
  const gone = members.filter(
    ({ role, isAlive, isSucceeded, pod }) =>
      role === 'joined' && !isAlive && (isSucceeded || pod >= pods),
  )
  if (gone.length === 0) return undefined
  return change({ remove: ids(gone) }, `removing ${count(gone.length, 'member')} without data`)
}

/** @returns undefined while the last pod has to stay. */
function scaleDown(
  members: readonly Member[],
  needed: number,
  { name, pods: present }: Observation,
): Step | undefined {
  for (let pods = needed; pods < present; pods += 1) {
    if (hasMajority(members, pods))
      return { kind: 'scale', pods, text: `scaling down to ${count(pods)}` }
  }
  // A cluster of two members has one voter. Only a drain makes it hand its vote over.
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
