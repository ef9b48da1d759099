import { sum } from '@cassiopeia/protocol'
import { fairShares, leastFor, mostFor, sharesOf } from './fair-share'
import { type Holdings, holds, newcomersTo } from './holdings'
import type { PlacementMember, PlacementOptions } from './member'
import type { PlacementTable } from './placement-table'
import { layoutOf } from './rack-rule'

export interface Balance {
  /** The highest ratio of any member's partitions to its fair share: 1 is perfect. */
  readonly fullest: number
  /** The lowest such ratio. */
  readonly emptiest: number
}

/**
 * How evenly a table loads its members, each compared with its fair share.
 * @param members The members of the table, in any order.
 * @throws RangeError if a member is missing in the table, or `members` are invalid.
 */
export function balance(table: PlacementTable, members: readonly PlacementMember[]): Balance {
  const shares = fairShares(members, table)
  const indexes = new Map(table.memberIds.map((id, i) => [id, i]))
  let fullest = 0
  let emptiest = Number.POSITIVE_INFINITY
  members.forEach(({ id }, i) => {
    const index = indexes.get(id)
    if (index === undefined) throw new RangeError(`the table has no member '${id}'`)
    const fullness = table.partitionsOf(index) / shares[i]!
    fullest = Math.max(fullest, fullness)
    emptiest = Math.min(emptiest, fullness)
  })
  return { fullest, emptiest }
}

/**
 * How much data a change moves, in partition replicas: the number of (partition, member) pairs that
 * are in the table after the change but not before it.
 * @param before `undefined` when the cluster is founded.
 */
export function movement(before: Holdings | undefined, after: PlacementTable): number {
  const toBefore = after.memberIds.map((id) => before?.memberIds.indexOf(id) ?? -1)
  let gained = 0
  for (let partition = 0; partition < after.partitionCount; partition++) {
    for (let slot = 0; slot < after.replicationFactor; slot++) {
      const member = after.replica(partition, slot)
      if (member < 0) continue
      const index = toBefore[member]!
      if (index < 0 || !holds(before!, partition, index)) gained += 1
    }
  }
  return gained
}

/**
 * A lower bound for `movement`. The bound is valid for every table that follows the rack rule
 * (`rack-rule.ts`), gives joining members their fair share (rounded down), and keeps all other
 * members within 3 % of their fair share (or within rounding).
 *
 * Three things force replicas to move. Each gives a count, and the bound is the largest count:
 *
 * - Members must receive what they lack: a joining member up to its fair share, any other member up
 *   to 0.97 times its share.
 * - All replicas need a member, but a member keeps at most what it has, and at most 1.03 times its
 *   fair share. The remaining replicas, such as those of leaving members, must move.
 * - A partition keeps no more replicas in a rack than the rack rule allows, and must replace the
 *   replicas that it loses.
 *
 * Where racks limit the choice, or in very small clusters, the true minimum may be higher than this
 * bound. `nextPlacement` can move slightly less than the bound, because the rack rule may leave a
 * joining member up to 3 % below its share.
 * @param before `undefined` when the cluster is founded.
 */
export function minimumMovement(
  before: Holdings | undefined,
  members: readonly PlacementMember[],
  options: PlacementOptions,
): number {
  const layout = layoutOf(members, options)
  const { partitionCount, rackOf, rackLeast, rackMost, replicas } = layout
  const total = partitionCount * replicas
  if (before === undefined) return total

  const shares = sharesOf(layout)
  const indexes = new Map(layout.members.map(({ id }, i) => [id, i]))
  const toLayout = before.memberIds.map((id) => indexes.get(id) ?? -1)
  const held: number[] = new Array(shares.length).fill(0)
  const counts = new Uint8Array(rackLeast.length)
  let displaced = 0
  for (let partition = 0; partition < partitionCount; partition++) {
    counts.fill(0)
    for (let slot = 0; slot < before.replicationFactor; slot++) {
      const index = before.replica(partition, slot)
      const member = index < 0 ? -1 : toLayout[index]!
      if (member < 0) continue
      held[member]! += 1
      counts[rackOf[member]!]! += 1
    }
    let mayStay = 0
    let lacking = 0
    for (let rack = 0; rack < counts.length; rack++) {
      mayStay += Math.min(counts[rack]!, rackMost[rack]!)
      lacking += Math.max(0, rackLeast[rack]! - counts[rack]!)
    }
    displaced += replicas - Math.min(mayStay, replicas - lacking)
  }

  const isNewcomer = newcomersTo(before)
  const lacks = (member: number) => {
    const share = shares[member]!
    const joins = isNewcomer(layout.members[member]!.id)
    return Math.max(0, (joins ? Math.floor(share) : leastFor(share)) - held[member]!)
  }
  const mustReceive = sum(shares.map((_, member) => lacks(member)))
  const mayKeep = sum(shares.map((share, member) => Math.min(mostFor(share), held[member]!)))
  return Math.max(mustReceive, total - mayKeep, displaced)
}
