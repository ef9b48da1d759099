import { type ClusterMap, type ClusterMember, machinesOf, type Scheme } from '@cassiopeia/protocol'

/** The first voters (the Raft group) of a cluster. All founding members compute the same ones. */
export function foundingVoters(map: ClusterMap): string[] {
  return chooseVoters(
    map.members,
    [],
    () => true,
    () => true,
    map.scheme,
  )
}

/** The ids of the voters, which decide on changes of the map. */
export function votersOf(map: ClusterMap): readonly string[] {
  return map.voters.length > 0 ? map.voters : foundingVoters(map)
}

export function isOnlyVoter(map: ClusterMap, nodeId: string): boolean {
  return votersOf(map).every((id) => id === nodeId)
}

/**
 * Chooses the voters: one for up to 2 machines, three for up to 4, otherwise five. They are spread
 * over racks. With a `scheme` (replicas per datacenter), they are first divided among datacenters.
 * Present voters are preferred, so that as few as possible change.
 *
 * @param isFit Whether a member answers, or has been silent only for a short time.
 * @param isLive Whether the member answers now. When the number of voters falls, live ones stay.
 */
export function chooseVoters(
  all: readonly ClusterMember[],
  present: readonly string[],
  isFit: (id: string) => boolean,
  isLive: (id: string) => boolean,
  scheme?: Scheme,
): string[] {
  // A new voter must first receive the log, so a silent one would hold up every change of voters.
  const mayVote = ({ id }: ClusterMember) => present.includes(id) || isFit(id)
  const members = oneForEachMachine(all, present, isLive).filter(mayVote)
  const staying = members.filter(({ phase }) => phase !== 'draining')
  const fit = staying.filter(({ id }) => isFit(id))
  const isSpread = staying.some(({ datacenter }) => datacenter !== fit[0]?.datacenter)
  // A member that is down does not raise the count: a container that keeps crashing leaves one at
  // each start. Long silent voters lower it, but not below three, since one survives no failure.
  // One of them still counts: four of five survive a failure as three of three do, and recover from
  // a second failure when the silent one returns.
  const usable = fit.filter(({ id }) => isLive(id) || present.includes(id)).length
  const silent = staying.length - fit.length
  const counted = Math.max(usable + Math.min(silent, 1), present.length - silent)
  const machines = Math.max(counted, Math.min(present.length, 3))
  const most = voterCount(Math.min(machines, staying.length))
  if (scheme === undefined || fit.length === 0 || !isSpread) {
    const candidates = staying.length > 0 ? staying : members
    return overRacks(candidates, most, { present, isFit, isLive })
  }
  const chosen = votesByDatacenter(fit, present, scheme, most).flatMap(({ candidates, votes }) =>
    overRacks(candidates, votes, { present, isFit, isLive }),
  )
  // Voters in three datacenters recover when a silent one returns. A single voter, once lost, would
  // need `--recover`.
  const kept = staying.filter(({ id }) => present.includes(id))
  const areInThree = new Set(kept.map(({ datacenter }) => datacenter)).size >= 3
  return chosen.length === 1 && areInThree ? kept.map(({ id }) => id) : chosen
}

/**
 * Returns lane 0 of each machine. A machine has two of them from the loss of that lane's directory
 * until its replacement. Other lanes vote only if `--recover` has left no lane 0.
 */
function oneForEachMachine(
  members: readonly ClusterMember[],
  present: readonly string[],
  isLive: (id: string) => boolean,
): ClusterMember[] {
  const firsts = members.filter(({ lane }) => !lane)
  const rank = ({ id }: ClusterMember) => (isLive(id) ? 0 : 2) + (present.includes(id) ? 0 : 1)
  return [...machinesOf(firsts.length > 0 ? firsts : members).values()].map((lanes) =>
    lanes.reduce((one, other) => (rank(other) < rank(one) ? other : one)),
  )
}

interface Location {
  readonly candidates: readonly ClusterMember[]
  votes: number
}

/**
 * Divides the voters among the datacenters as evenly as possible. With three or more datacenters,
 * none gets a majority, so Raft survives the loss of any one. With two, the home datacenter (which
 * decides on QUORUM) gets the majority. If there are too few members for that, fewer voters are
 * chosen. Datacenters without data get votes too, so one small node in a third can break ties.
 */
function votesByDatacenter(
  members: readonly ClusterMember[],
  present: readonly string[],
  scheme: Scheme,
  most: number,
): Location[] {
  const ranked = [...new Set(members.map(({ datacenter }) => datacenter))].sort().map((name) => {
    const candidates = members.filter(({ datacenter }) => datacenter === name)
    const part = scheme.find(({ datacenter }) => datacenter === name)
    const role = part === undefined ? 0 : part.isHome ? 2 : 1
    return { candidates, role, voters: candidates.filter(({ id }) => present.includes(id)).length }
  })
  // Earlier datacenters get the leftover votes, so the home comes first, then those with data.
  ranked.sort((a, b) => b.role - a.role || b.voters - a.voters)
  for (let count = Math.min(most, voterCount(members.length)); ; count -= 2) {
    const locations = ranked.map(({ candidates }): Location => ({ candidates, votes: 0 }))
    for (let given = 0; given < count; given += 1) {
      const open = locations.filter(({ candidates, votes }) => votes < candidates.length)
      open.reduce((one, other) => (other.votes < one.votes ? other : one)).votes += 1
    }
    const majority = locations.findIndex(({ votes }) => votes * 2 > count)
    if (count === 1 || majority === (locations.length > 2 ? -1 : 0)) return locations
  }
}

interface Preferences {
  readonly present: readonly string[]
  readonly isFit: (id: string) => boolean
  readonly isLive: (id: string) => boolean
}

function overRacks(
  candidates: readonly ClusterMember[],
  wanted: number,
  { present, isFit, isLive }: Preferences,
): string[] {
  const chosen: ClusterMember[] = []
  const racks = new Map<string, number>()
  const rackOf = ({ datacenter, rack }: ClusterMember) => JSON.stringify([datacenter, rack])
  while (chosen.length < wanted && chosen.length < candidates.length) {
    const rest = candidates.filter((member) => !chosen.includes(member))
    const rank = (member: ClusterMember): number =>
      (isFit(member.id) ? 0 : 1_000) +
      // A new voter that is down would hold up the change, so it comes after those in any rack.
      (present.includes(member.id) || isLive(member.id) ? 0 : 500) +
      (racks.get(rackOf(member)) ?? 0) * 4 +
      (present.includes(member.id) ? Number(!isLive(member.id)) : 2) +
      (member.phase === 'joined' ? 1 : 0)
    const best = rest.reduce((one, other) => (rank(other) < rank(one) ? other : one))
    chosen.push(best)
    racks.set(rackOf(best), (racks.get(rackOf(best)) ?? 0) + 1)
  }
  return chosen.map(({ id }) => id)
}

function voterCount(members: number): number {
  if (members <= 2) return 1
  return members <= 4 ? 3 : 5
}
