/** The rules that the autopilot and the Kubernetes scaler share. Pure. */
import {
  type MemberRole,
  type MembersRequest,
  machineAddress,
  machinesOf,
} from '@cassiopeia/protocol'

/**
 * How long new nodes wait for another one that is still starting. They are then added without it,
 * so that a node that cannot start does not hold back those that run.
 */
export const PATIENCE_MS = 120_000

export interface ObservedMember {
  readonly id: string
  readonly address: string
  readonly datacenter?: string
  readonly role: MemberRole
  readonly isAlive: boolean
  readonly isVoter: boolean
  readonly machine?: string
  readonly lane?: number
  readonly cores?: number
}

/** The members in one data directory, taken as one. It is alive if any of them is. */
export interface ObservedMachine extends ObservedMember {
  readonly isVoterAlive: boolean
  /** Whether another machine answers at its address, so this one's data is lost. */
  readonly isSucceeded: boolean
  /** The lanes that have lost their directories, each with the member that runs in its place. */
  readonly lostLanes: readonly { readonly old: string; readonly by: string }[]
  /** Whether a lane that its `cores` asks for has not joined, or does not answer. */
  readonly lacksLanes: boolean
  /** Whether exactly those lanes have a share, and all others are leaving. */
  readonly followsCores: boolean
}

export function asMachines(members: readonly ObservedMember[]): ObservedMachine[] {
  const answering = new Set(members.filter(({ isAlive }) => isAlive).map(machineAddress))
  return Array.from(machinesOf(members).values(), (lanes) => {
    const withRole = (role: MemberRole) => lanes.find((each) => each.role === role)
    // In a change, the id of a lane without a share may stand for that lane alone.
    const main = withRole('normal') ?? withRole('draining') ?? lanes[0]!
    const alive = lanes.filter(({ isAlive }) => isAlive)
    const { cores = 1, lane: first } = alive[0] ?? main
    const wanted = alive.filter(({ lane = 0 }) => lane < cores)
    const isPlain = first === undefined && lanes.length === 1
    const roleFor = (lane: ObservedMember) => (wanted.includes(lane) ? 'normal' : 'draining')
    const lostLanes = lanes.flatMap(({ id, lane = 0, role, isAlive }) => {
      const heir = alive.find((each) => each.lane === lane)
      return isAlive || role === 'joined' || heir === undefined ? [] : { old: id, by: heir.id }
    })
    return {
      ...main,
      cores,
      lostLanes,
      address: machineAddress(main),
      isAlive: alive.length > 0,
      isSucceeded: alive.length === 0 && answering.has(machineAddress(main)),
      isVoter: lanes.some(({ isVoter }) => isVoter),
      isVoterAlive: alive.some(({ isVoter }) => isVoter),
      lacksLanes: !isPlain && new Set(wanted.map(({ lane }) => lane)).size < cores,
      followsCores: isPlain || lanes.every((lane) => lane.role === roleFor(lane)),
    }
  })
}

/** Whether a machine has no share, and cannot get one yet. */
export function isAwaited({ role, isAlive, lacksLanes }: ObservedMachine): boolean {
  return (role !== 'normal' && lacksLanes) || (role === 'joined' && !isAlive)
}

export interface Replacement<Machine> {
  /** The machines that have lost all their data, or that of some lanes. */
  readonly lost: readonly Machine[]
  /** The successors that are still starting. The request must wait for them. */
  readonly awaited: readonly Machine[]
  readonly request: Pick<MembersRequest, 'replace' | 'remove'>
}

/**
 * Replaces all machines and lanes that have returned empty, in one change. The planner then sees the
 * whole loss, and refuses the change if acknowledged writes may have existed only there.
 */
export function replacementOf<Machine extends ObservedMachine>(
  machines: readonly Machine[],
): Replacement<Machine> {
  const wiped = machines.filter(({ isSucceeded, role }) => isSucceeded && role !== 'joined')
  const damaged = machines.filter(({ lostLanes }) => lostLanes.length > 0)
  const replace = damaged.flatMap(({ lostLanes }) => lostLanes)
  const remove: string[] = []
  const awaited: Machine[] = []
  for (const { id, address } of wiped) {
    const heir = machines.find((each) => each.address === address && each.isAlive)!
    if (isAwaited(heir)) awaited.push(heir)
    const isFree = heir.role === 'joined' && replace.every(({ by }) => by !== heir.id)
    if (isFree) replace.push({ old: id, by: heir.id })
    else remove.push(id)
  }
  const request = { ...(replace.length > 0 && { replace }), ...(remove.length > 0 && { remove }) }
  return { lost: [...wiped, ...damaged], awaited, request }
}
