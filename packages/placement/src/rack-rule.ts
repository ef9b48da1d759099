import { sum } from '@cassiopeia/protocol'
import { checkMembers, type PlacementMember, type PlacementOptions } from './member'

/**
 * The members of a placement sorted by id, and how many replicas of a partition each rack may and
 * must hold.
 *
 * The rack rule: the replicas of a partition are in as many racks as possible, and spread evenly.
 * If there are at least as many racks as replicas, each rack holds at most one replica. Otherwise
 * all racks are filled up to the same level `L`, or completely if they have fewer members: a rack
 * with `n` members holds at least `min(L − 1, n)` and at most `min(L, n)` replicas.
 */
export interface Layout {
  readonly members: readonly PlacementMember[]
  readonly partitionCount: number
  readonly partitionBits: number
  readonly replicationFactor: number
  /** The replicas per partition: the replication factor, or the member count if that is less. */
  readonly replicas: number
  /** The rack of each member, as an index into the arrays below. */
  readonly rackOf: readonly number[]
  /** The members of each rack. */
  readonly racks: readonly (readonly number[])[]
  /** How many replicas of a partition each rack must hold at least. */
  readonly rackLeast: readonly number[]
  /** The sum of `rackLeast`; 0 if there are at least as many racks as replicas. */
  readonly rackLeastSum: number
  /** How many replicas of a partition each rack may hold at most. */
  readonly rackMost: readonly number[]
}

/** @throws RangeError for options outside their limits, and for invalid, repeated or no members. */
export function layoutOf(unordered: readonly PlacementMember[], options: PlacementOptions): Layout {
  checkMembers(unordered, options)
  const members = [...unordered].sort((a, b) => (a.id < b.id ? -1 : 1))
  const replicas = Math.min(options.replicationFactor, members.length)

  // Racks are numbered in the order in which they occur among the sorted members.
  const rackIndexes = new Map<string, number>()
  const racks: number[][] = []
  const rackOf = members.map(({ rack }, member) => {
    const index = rackIndexes.get(rack) ?? racks.length
    rackIndexes.set(rack, index)
    racks[index] ??= []
    racks[index].push(member)
    return index
  })

  let level = 1
  while (sum(racks.map((rack) => Math.min(level, rack.length))) < replicas) level += 1
  const rackLeast = racks.map((rack) => Math.min(level - 1, rack.length))
  return {
    members,
    partitionBits: options.partitionBits,
    partitionCount: 1 << options.partitionBits,
    replicationFactor: options.replicationFactor,
    replicas,
    rackOf,
    racks,
    rackLeast,
    rackLeastSum: sum(rackLeast),
    rackMost: racks.map((rack) => Math.min(level, rack.length)),
  }
}
