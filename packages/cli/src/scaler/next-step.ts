import type { MemberRole, MembersRequest } from '@cassiopeia/protocol'

/** The scaler's input for one round. */
export interface Observation {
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
  readonly members: readonly ObservedMember[]
  readonly isMoving: boolean
}

export interface ObservedMember {
  readonly id: string
  readonly address: string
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

/**
 * Returns the first of these steps that applies, where N is `replicas`:
 *
 * 1. There are fewer pods than N, or than the members need: scale up.
 * 2. A node has joined at the address of a member, whose volume is therefore lost: replace it.
 * 3. A member without data has lost its pod or its volume: remove it.
 * 4. Nodes below N have no share, or are being drained: add them, all in one change.
 * 5. Members from N on have a share: drain them, unless N is below the replication factor.
 * 6. Pods from N on have no data: scale down, as far as a majority of the voters remains.
 *
 * No step depends on an earlier one, so the scaler may be killed at any moment, and N may change at
 * any moment. No step accepts a loss, and volumes are kept. So the worst result of an outdated
 * observation is a pod that stops too early, and step 1 starts it again.
 *
 * Rejected: Helm hooks, which time out and then block the upgrade that would mend a cluster; and
 * draining in `preStop`, which cannot tell a restart from a removal.
 */
export function nextStep(observation: Observation): Step {
  const { name, replicas, pods, cluster, unchangedMs } = observation
  const members = placeMembers(name, cluster?.members ?? [])
  const needed = Math.max(replicas, podsNeeded(members))
  if (pods < needed) return { kind: 'scale', pods: needed, text: `scaling up to ${count(needed)}` }
  const patience = unchangedMs < PATIENCE_MS ? 'wait' : 'blocked'
  if (cluster === undefined) {
    const text = 'the founders of the cluster do not answer'
    return { kind: patience, text: patience === 'wait' ? text : `${text}. ${RECOVER_ADVICE}` }
  }

  const own = members.filter(({ pod }) => pod !== FOREIGN)
  if (!hasMajority(members, Number.POSITIVE_INFINITY)) {
    const text = `most voters do not answer, so the members cannot change. ${RECOVER_ADVICE}`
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
  if (added.length > 0) return change({ add: ids(added) }, `adding ${podNames(name, added)}`)
  if (isWaiting) return waiting

  const surplus = current.filter(({ pod, role }) => pod >= replicas && role === 'normal')
  const { replicationFactor } = cluster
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
  if (cluster.isMoving) return { kind: 'wait', text: 'waiting for data to move' }
  if (pods > replicas) return { kind: patience, text: 'waiting for the voters to change' }
  return { kind: 'done', text: `the cluster has ${count(replicas, 'node')}, as wanted` }
}

/** The `pod` of a member outside the StatefulSet. The scaler never changes such a member. */
const FOREIGN = -1

interface Member extends ObservedMember {
  /** The number in the name of its pod. */
  readonly pod: number
  /** Whether another member answers at its address. A pod has one volume, so this one's is lost. */
  readonly isSucceeded: boolean
}

function placeMembers(name: string, members: readonly ObservedMember[]): Member[] {
  const answering = new Set(members.filter(({ isAlive }) => isAlive).map(({ address }) => address))
  return members.map((member) => {
    const [, set, number] = /^([^.:]+)-(0|[1-9]\d{0,3})[.:]/.exec(member.address) ?? []
    const isSucceeded = !member.isAlive && answering.has(member.address)
    return { ...member, isSucceeded, pod: set === name ? Number(number) : FOREIGN }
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
