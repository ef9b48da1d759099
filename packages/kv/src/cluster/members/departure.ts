import {
  type ClusterMap,
  FeatureLevel,
  featureLevelOf,
  type ReplicaRow,
  replicaBits,
} from '@cassiopeia/protocol'
import { placementTableOf } from '../topology/goal-rows'
import { allRows } from '../topology/map-change'
import { hasLostQuorum } from './plan/losses'
import { datacentersBySeat } from './plan/replications'
import { majoritiesOf, nextHolders, replicasOf } from './rebalance/row-moves'

/**
 * The decision whether a node that has left its cluster may delete its data. It may if the cluster
 * has every write that this node acknowledged at QUORUM, which is so in two cases:
 *
 * 1. The node has handed its data over: in a committed map, it is a replica of no partition. A
 *    partition drops a replica that is still a member only after the new replicas have the data.
 *    The node gets no new data without a newer map.
 * 2. The node was removed as dead, but for each partition of its last map, the replicas that are
 *    still members intersect every quorum. So each acknowledged write was on one of these members.
 *    They may have lost their disks too, so the node also waits until the cluster has rebuilt the
 *    partitions from them.
 *
 * In case 2, the replicas that have left since that map count as members if the cluster has
 * accepted no loss since: see `hasLostNothingSince`. Each of them has then handed its data over, or
 * was removed while the other replicas intersected every quorum. The planner refuses any other
 * removal.
 *
 * The node may also delete its data if its whole datacenter was given up, as by `--lost`, and each
 * of its partitions survives in another datacenter. The operator has then accepted losing the last
 * writes.
 *
 * Otherwise the cluster may have gone on by `--accept-loss` or `--recover`, and the node may hold
 * the only copy of some writes. So the data is kept. Pure.
 */
export type Verdict =
  | { readonly do: 'erase' }
  /** The node is a member, and starts as usual. */
  | { readonly do: 'stay' }
  | { readonly do: 'wait' | 'refuse'; readonly reason: string }

export interface FormerMember {
  readonly nodeId: string
  /** The last map that the node has stored. */
  readonly map: ClusterMap
  /** Whether the node has seen a committed map that gives it no data (`holdsNothing`). */
  readonly hasHandedOver: boolean
}

/** The cluster's current state, as its Raft leader reports it. */
export interface ClusterNow {
  readonly map: Pick<
    ClusterMap,
    'clusterId' | 'epoch' | 'members' | 'placement' | 'tables' | 'lossMark'
  >
  readonly isMoving: boolean
}

export function judgeDeparture(own: FormerMember, { map, isMoving }: ClusterNow): Verdict {
  if (map.clusterId !== own.map.clusterId) {
    const reason = `it belongs to cluster ${own.map.clusterId}, and --join names ${map.clusterId}`
    return { do: 'refuse', reason }
  }
  if (map.members.some(({ id }) => id === own.nodeId)) return { do: 'stay' }
  // A map this old may be from before this node joined, so it proves no removal.
  if (map.epoch <= own.map.epoch) {
    return { do: 'wait', reason: `the cluster answers with the old epoch ${map.epoch}` }
  }
  if (own.hasHandedOver) return { do: 'erase' }
  const { members } = hasLostNothingSince(own.map, map) ? own.map : map
  const partitions = partitionsAtRisk(own, new Set(members.map(({ id }) => id)))
  if (partitions > 0) {
    const reason =
      `it may hold the only copy of writes in ${partitions} of ${own.map.versions.length} ` +
      'partitions, because most of their replicas have left the cluster'
    return { do: 'refuse', reason }
  }
  const tables = (map.tables ?? [map]).map(({ placement }) => placementTableOf(placement))
  if (isMoving || tables.some(({ memberIds }) => memberIds.includes(own.nodeId))) {
    return { do: 'wait', reason: 'the cluster has not rebuilt the replicas of this node yet' }
  }
  return { do: 'erase' }
}

/** Whether the node is neither a replica of any partition, nor about to become one. */
export function holdsNothing(map: ClusterMap, nodeId: string): boolean {
  const seat = map.seats.indexOf(nodeId)
  return ![...allRows(map).values()].some((row) => replicasOf(row).includes(seat))
}

/** A map below the feature level of the mark proves nothing, since losses left no trace then. */
function hasLostNothingSince(then: ClusterMap, now: ClusterNow['map']): boolean {
  return featureLevelOf(then) >= FeatureLevel.lossMark && then.lossMark === now.lossMark
}

/** Counts the node's partitions in which a quorum may consist of former members alone. */
function partitionsAtRisk({ map, nodeId }: FormerMember, members: ReadonlySet<string>): number {
  const ownSeat = map.seats.indexOf(nodeId)
  const sites = datacentersBySeat(map)
  const isGone = (seat: number) => seat === ownSeat || !members.has(map.seats[seat]!)
  let count = 0
  for (const row of allRows(map).values()) {
    const replicas = replicasOf(row)
    if (!replicas.includes(ownSeat)) continue
    if (row.scheme !== undefined || row.move?.scheme !== undefined) {
      if (isAtRiskByDatacenter(row, sites[ownSeat]!, isGone, sites)) count += 1
      continue
    }
    const left = replicaBits(replicas, (seat) => !isGone(seat))
    // The partition may have finished moving since. Later writes needed only the new replicas.
    const { present, next } = majoritiesOf(row)
    if (!present.isWitnessed(left) || !next.isWitnessed(left)) count += 1
  }
  return count
}

function isAtRiskByDatacenter(
  row: ReplicaRow,
  own: string,
  isGone: (seat: number) => boolean,
  sites: readonly string[],
): boolean {
  const isGivenUp = sites.every((name, seat) => name !== own || isGone(seat))
  const { holders, scheme = [], move } = row
  const isKeptIn = ({ datacenter, factor }: (typeof scheme)[number]) =>
    holders.filter((seat) => sites[seat] === datacenter && !isGone(seat)).length * 2 > factor
  if (isGivenUp && scheme.some(isKeptIn)) return false
  const next = move && { ...move, holders: nextHolders(row) }
  return [row, next ?? row].some((each) => hasLostQuorum(each, isGone, sites))
}
