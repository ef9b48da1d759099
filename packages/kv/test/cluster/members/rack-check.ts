import {
  type ClusterMap,
  type ClusterMember,
  keyspaceAt,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import { isLost, nextHolders } from '../../../src/cluster/members/rebalance/row-moves'
import { sitesOf } from '../../../src/cluster/topology/cluster-view'
import { GoalRows } from '../../../src/cluster/topology/goal-rows'

/**
 * Judges the rows that have changed from one epoch to the next. Neither their holders nor their
 * next holders may fill a rack beyond both the earlier row and the placement. Nor may they add a
 * replica to a rack while the placement wants one in an emptier rack.
 *
 * @returns the first violation in words; undefined if there is none.
 */
export function crowdedRack(before: ClusterMap, after: ClusterMap): string | undefined {
  const goal = new GoalRows(before, before.seats)
  // With a scheme, each datacenter has racks of its own.
  const rackOf = (member: ClusterMember | undefined) =>
    member && (before.scheme === undefined ? member.rack : `${member.datacenter}/${member.rack}`)
  const areNear = (a: string, b: string) =>
    before.scheme === undefined || a.split('/')[0] === b.split('/')[0]
  const racks = before.seats.map((id) => rackOf(before.members.find((each) => each.id === id)))
  const names = new Set(before.members.map((member) => rackOf(member)!))
  const count = (seats: readonly number[], rack: string) =>
    seats.filter((seat) => racks[seat] === rack).length
  for (const [partition, old] of before.rows) {
    // A row that has lost most of its holders keeps all that are left, wherever they are.
    const isMended = isLost(old, (seat) => racks[seat] === undefined, sitesOf(before).of)
    if (after.versions[partition] !== after.epoch || isMended) continue
    // The rows of a purged keyspace vanish, and do not reach their goal.
    const block = partition >>> before.partitionBits
    if (keyspaceAt(after, block)?.id !== keyspaceAt(before, block)?.id) continue
    const wanted = goal.rowOf(partition).holders
    const row: ReplicaRow = after.rows.get(partition) ?? goal.rowOf(partition)
    const next = nextHolders(row)
    for (const rack of names) {
      const had = count(old.holders, rack)
      if (count(next, rack) <= had) continue
      const isEmptier = (other: string) =>
        areNear(rack, other) && count(old.holders, other) < Math.min(had, count(wanted, other))
      if (count(next, rack) <= count(wanted, rack) && ![...names].some(isEmptier)) continue
      const [from, to, end] = [old.holders, next, wanted].map((seats) =>
        seats.map((seat) => racks[seat] ?? 'removed').join(' '),
      )
      return `at epoch ${after.epoch} partition ${partition} goes from ${from} by ${to} to ${end}`
    }
  }
  return undefined
}
