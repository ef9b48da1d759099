import { fold, type Holdings, minimumMovement } from '@cassiopeia/placement'
import {
  type ClusterMap,
  type ClusterMember,
  type MembersPlan,
  machineOf,
  machinesOf,
  type PlannedDatacenter,
  type PlannedMember,
  sum,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { GoalRows } from '../../topology/goal-rows'
import type { PlanFacts } from './plan-input'
import { holdingsOf, machineLookup } from './plan-tables'
import {
  datacentersOf,
  factorIn,
  firstPartitionOf,
  machinesIn,
  type Replication,
  replicationsOf,
  sitesOf,
} from './replications'

/** Time estimates assume that at most this many replicas move per second, even empty ones. */
const REPLICAS_PER_SECOND = 400

/** Counts of partitions or of bytes for each node, indexed by its seat (member number). */
interface Moves {
  readonly held: number[]
  readonly incoming: number[]
  readonly outgoing: number[]
  /** The part of `incoming` that comes from another datacenter. */
  readonly remote: number[]
  /** The part of `incoming` that another lane of the same machine has held. */
  readonly inside: number[]
}

/**
 * Estimates how much data a change will move, in bytes on disk, as if all partitions of a keyspace
 * had the same size.
 */
export function planFigures(
  map: ClusterMap,
  target: TargetPlacement,
  facts: PlanFacts,
): MembersPlan {
  const bytes = noMoves(map)
  const counted = countKeyspaces(map, target)
  const replicas = sum(counted.map(({ moves }) => sum(moves.incoming)))
  const sizes = partitionSizes(map, counted, facts)
  counted.forEach(({ moves }, at) => {
    for (const figure of ['held', 'incoming', 'outgoing', 'remote'] as const) {
      moves[figure].forEach((partitions, seat) => {
        bytes[figure][seat]! += partitions * sizes[at]!
      })
    }
  })
  const members = plannedMembers(map, target, bytes, facts)
  // Cells cross the network without compression.
  const sentBytes = sum(map.members.map(({ id }) => facts.load(id)?.cellBytes ?? 0))
  const storedBytes = sum(map.members.map(({ id }) => diskBytesOf(facts, id) ?? 0))
  const expansion = storedBytes === 0 ? 1 : sentBytes / storedBytes
  const most = expansion * Math.max(...members.map((member) => member.in))
  const mostRemote =
    (expansion * Math.max(...bytes.remote)) / (facts.remoteBytesPerSecondMax ?? Infinity)
  return {
    members,
    replicas,
    leastReplicas: sum(counted.map(({ least }) => least)),
    bytes: sum(members.map((member) => member.in)),
    seconds: Math.ceil(
      Math.max(most / facts.bytesPerSecondMax, mostRemote, replicas / REPLICAS_PER_SECOND),
    ),
    ...(target.scheme && { datacenters: plannedDatacenters(map, target, bytes) }),
  }
}

interface Counted {
  readonly keyspace: Replication
  readonly moves: Moves
  /** A lower bound on the number of replicas that must move. */
  readonly least: number
}

/**
 * Counts the moves of each keyspace. Unless data is moving already, keyspaces that have the same
 * replication before and after the change share one count.
 */
function countKeyspaces(map: ClusterMap, target: TargetPlacement): Counted[] {
  const goal = new GoalRows(target, map.seats)
  const known = new Map<string, Omit<Counted, 'keyspace'>>()
  const before = replicationsOf(map)
  return replicationsOf(target).map((keyspace, at) => {
    const kinds = [before[at]!, keyspace].map((each) => each.scheme ?? each.replicationFactor)
    const kind = JSON.stringify(map.rows.size === 0 ? kinds : keyspace.id)
    if (!known.has(kind)) {
      const present = holdingsOf(map, [keyspace])
      const moves = countMoves(map, present, goal, firstPartitionOf(keyspace, map.partitionBits))
      const moved = sum(moves.incoming)
      const between = moved && leastMoves(fold(present, machineLookup(map)), target, keyspace)
      known.set(kind, { moves, least: Math.min(moved, between + sum(moves.inside)) })
    }
    return { keyspace, ...known.get(kind)! }
  })
}

function plannedMembers(
  map: ClusterMap,
  target: TargetPlacement,
  { held, incoming, outgoing }: Moves,
  facts: PlanFacts,
): PlannedMember[] {
  const next = new Map(target.members.map((member) => [member.id, member]))
  const machines = machinesOf(map.members)
  const bytesOf = ({ id }: ClusterMember) => {
    const seat = map.seats.indexOf(id)
    const now = diskBytesOf(facts, id) ?? Math.round(held[seat]!)
    const goes = held[seat] === 0 ? 0 : Math.round((now * outgoing[seat]!) / held[seat]!)
    return { now, comes: Math.round(incoming[seat]!), goes }
  }
  return map.members.map((member) => {
    const { id, address, datacenter } = member
    const { now, comes, goes } = bytesOf(member)
    const lanes = machines.get(machineOf(member))!
    const free = freeBytesOf(lanes, facts)
    const growth = sum(lanes.map(bytesOf).map((each) => each.comes - each.goes))
    return {
      id,
      address,
      ...(target.scheme && { datacenter }),
      now,
      // biome-ignore lint/suspicious/noThenProperty: it is a number, not a method
      then: now + comes - goes,
      in: comes,
      out: goes,
      freeThen: free === undefined ? null : Math.max(0, free - growth),
      isMember: next.has(id) && next.get(id)!.phase !== 'draining',
    }
  })
}

function diskBytesOf(facts: PlanFacts, id: string): number | undefined {
  const load = facts.load(id)
  return load?.diskBytes ?? load?.cellBytes
}

/** The free space of a machine's disk, which each of its lanes reports in full. */
export function freeBytesOf(
  lanes: readonly ClusterMember[],
  facts: Pick<PlanFacts, 'load'>,
): number | undefined {
  const reported = lanes.flatMap(({ id }) => facts.load(id)?.freeBytes ?? [])
  return reported.length === 0 ? undefined : Math.min(...reported)
}

function plannedDatacenters(
  map: ClusterMap,
  { scheme }: TargetPlacement,
  { incoming, remote }: Moves,
): PlannedDatacenter[] {
  return datacentersOf(map.members).map((name) => {
    const part = scheme!.find(({ datacenter }) => datacenter === name)
    const members = map.members.filter(({ datacenter }) => datacenter === name)
    const total = (bySeat: readonly number[]) =>
      sum(members.map(({ id }) => Math.round(bySeat[map.seats.indexOf(id)]!)))
    return {
      datacenter: name,
      factor: part?.factor ?? 0,
      isHome: part?.isHome ?? false,
      bytes: total(incoming),
      remoteBytes: total(remote),
    }
  })
}

function noMoves({ seats }: ClusterMap): Moves {
  const counts = () => seats.map(() => 0)
  return {
    held: counts(),
    incoming: counts(),
    outgoing: counts(),
    remote: counts(),
    inside: counts(),
  }
}

/** Counts the moves of one keyspace, whose partitions begin at `first`. */
function countMoves(map: ClusterMap, present: Holdings, goal: GoalRows, first: number): Moves {
  const moves = noMoves(map)
  const sites = map.seats.map((id) => map.members.find((each) => each.id === id)?.datacenter)
  const machines = map.seats.map(machineLookup(map))
  for (let position = 0; position < 2 ** map.partitionBits; position += 1) {
    const holders = replicasIn(present, position)
    const wanted = goal.rowOf(first + position).holders
    for (const seat of holders) {
      moves.held[seat]! += 1
      if (!wanted.includes(seat)) moves.outgoing[seat]! += 1
    }
    for (const seat of wanted) {
      if (holders.includes(seat)) continue
      moves.incoming[seat]! += 1
      if (holders.some((each) => machines[each] === machines[seat])) moves.inside[seat]! += 1
      // Only the first copy into a datacenter is remote. Further replicas there copy from it.
      if (!holders.some((each) => sites[each] === sites[seat])) moves.remote[seat]! += 1
      holders.push(seat)
    }
  }
  return moves
}

function leastMoves(present: Holdings, target: TargetPlacement, keyspace: Replication): number {
  const { partitionBits } = present
  return sum(
    sitesOf(target).map((site) => {
      const replicationFactor = factorIn(keyspace, site)
      const sharing = machinesIn(target.members, site)
      if (replicationFactor === 0 || sharing.length === 0) return 0
      return minimumMovement(present, sharing, { replicationFactor, partitionBits })
    }),
  )
}

function replicasIn(holdings: Holdings, partition: number): number[] {
  const replicas: number[] = []
  for (let slot = 0; slot < holdings.replicationFactor; slot += 1) {
    const index = holdings.replica(partition, slot)
    if (index >= 0) replicas.push(index)
  }
  return replicas
}

/**
 * Estimates the bytes of one partition, for each keyspace. The bytes that the members report are
 * divided among their partitions, weighted by the size of each partition's keyspace.
 */
function partitionSizes(map: ClusterMap, counted: readonly Counted[], facts: PlanFacts): number[] {
  const measured = counted.map(({ keyspace }) => facts.keyspaceBytes?.get(keyspace.id) ?? 0)
  const weights = sum(measured) > 0 ? measured : counted.map(() => 1)
  let bytes = 0
  let weighed = 0
  for (const { id } of map.members) {
    const own = diskBytesOf(facts, id)
    const seat = map.seats.indexOf(id)
    const held = sum(counted.map(({ moves }, at) => moves.held[seat]! * weights[at]!))
    if (own === undefined || held === 0) continue
    bytes += own
    weighed += held
  }
  return weights.map((weight) => (weighed === 0 ? 0 : (bytes * weight) / weighed))
}
