/** Decides which lanes of a machine have a share of the data. Pure. */
import {
  type ClusterMap,
  type ClusterMember,
  LANE_COUNTS,
  machineOf,
  machinesOf,
} from '@cassiopeia/protocol'

/**
 * The member that runs as each lane of a machine, by the lane's number. If a lane has lost its
 * directory and joined again, that is the later member. The array has gaps for missing lanes.
 */
export function currentLanes(
  { seats }: ClusterMap,
  lanes: readonly ClusterMember[],
): (ClusterMember | undefined)[] {
  const current: ClusterMember[] = []
  const bySeat = lanes.toSorted((a, b) => seats.indexOf(a.id) - seats.indexOf(b.id))
  for (const member of bySeat) current[member.lane ?? 0] = member
  return current
}

/** The lanes that a machine's `--cores` asks for; undefined for those that have not joined. */
export function wantedLanes(
  map: ClusterMap,
  lanes: readonly ClusterMember[],
): (ClusterMember | undefined)[] {
  const current = currentLanes(map, lanes)
  const { cores = 1 } = current[0] ?? lanes[0]!
  return Array.from({ length: cores }, (_, lane) => current[lane])
}

/** Whether exactly the wanted lanes of a machine have a share, and all others are leaving. */
export function followsCores(map: ClusterMap, lanes: readonly ClusterMember[]): boolean {
  const wanted = wantedLanes(map, lanes)
  return (
    !wanted.includes(undefined) &&
    lanes.every((member) => member.phase === (wanted.includes(member) ? undefined : 'draining'))
  )
}

/**
 * The ids of a machine's lanes that have a share, by their numbers. If `--recover` has removed one
 * of them, the first takes its part.
 */
export function laneIdsOf(sharing: readonly ClusterMember[]): string[] {
  const count = LANE_COUNTS.find((each) => sharing.every(({ lane = 0 }) => lane < each))!
  const ids = new Array<string>(count).fill(sharing[0]!.id)
  for (const { id, lane = 0 } of sharing) ids[lane] = id
  return ids
}

/** A machine's weight and place. A lane that has just joined may still have others. */
export function settingsOf(
  lanes: readonly ClusterMember[],
): Pick<ClusterMember, 'weight' | 'datacenter' | 'rack'> {
  const { weight, datacenter, rack } = lanes.find(({ phase }) => phase !== 'joined') ?? lanes[0]!
  return { weight, datacenter, rack }
}

/**
 * A member's entry in the target that `--cancel` restores. A removed lane cannot come back, so the
 * member that runs in its place inherits its entry.
 */
export function entryBefore(map: ClusterMap, member: ClusterMember): ClusterMember | undefined {
  const isSameLane = (other: ClusterMember) =>
    machineOf(other) === machineOf(member) && (other.lane ?? 0) === (member.lane ?? 0)
  const earlier = map.before!.members.filter(isSameLane)
  const present = map.members.filter(isSameLane)
  const sharer = earlier.find(({ phase }) => phase === undefined)
  const isGone = sharer !== undefined && !present.some(({ id }) => id === sharer.id)
  if (isGone && currentLanes(map, present).includes(member)) return sharer
  return earlier.find(({ id }) => id === member.id)
}

/**
 * Makes whole machines of the members that `--cancel` restores. If lanes have left meanwhile, a
 * machine gets back the largest number of lanes that it still has without a gap.
 */
export function asWholeMachines(
  map: ClusterMap,
  members: readonly ClusterMember[],
): ClusterMember[] {
  const idle = new Set(map.members.filter(({ phase }) => phase !== undefined).map(({ id }) => id))
  const machines = machinesOf(members)
  return members.map((member) => {
    const lanes = machines.get(machineOf(member))!
    const sharing = lanes.filter(({ phase }) => phase === undefined).map(({ lane = 0 }) => lane)
    const count = LANE_COUNTS.findLast((each) => sharing[each - 1] === each - 1) ?? 0
    const isBeyond =
      member.phase === undefined && idle.has(member.id) && (member.lane ?? 0) >= count
    return { ...member, ...settingsOf(lanes), ...(isBeyond && { phase: 'draining' as const }) }
  })
}
