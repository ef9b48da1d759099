import { type MemberRole, machineAddress, machinesOf } from '@cassiopeia/protocol'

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

/** The members on one volume of a pod, taken as one. It is alive if any of them is. */
export interface ObservedMachine extends ObservedMember {
  readonly isVoterAlive: boolean
  /** The lanes that have lost their directories, each with the member that runs in its place. */
  readonly lostLanes: readonly { readonly old: string; readonly by: string }[]
  /** Whether a lane that its `cores` asks for has not joined, or does not answer. */
  readonly lacksLanes: boolean
  /** Whether exactly those lanes have a share, and all others are leaving. */
  readonly followsCores: boolean
}

/** Pure. */
export function asMachines(members: readonly ObservedMember[]): ObservedMachine[] {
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
      isVoter: lanes.some(({ isVoter }) => isVoter),
      isVoterAlive: alive.some(({ isVoter }) => isVoter),
      lacksLanes: !isPlain && new Set(wanted.map(({ lane }) => lane)).size < cores,
      followsCores: isPlain || lanes.every((lane) => lane.role === roleFor(lane)),
    }
  })
}
