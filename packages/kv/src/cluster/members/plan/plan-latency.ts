import {
  type ClusterMap,
  ConsistencyLevel,
  type ReplicaRow,
  replicaBits,
  rowQuorum,
  type SlowerLevel,
  type TargetPlacement,
} from '@cassiopeia/protocol'
import { GoalRows } from '../../topology/goal-rows'
import type { PlanFacts } from './plan-input'
import { datacentersBySeat, datacentersOf, sharingIn } from './replications'

const LEVELS = [
  'LOCAL_ONE',
  'LOCAL_QUORUM',
  'ONE',
  'TWO',
  'THREE',
  'QUORUM',
  'EACH_QUORUM',
  'ALL',
] as const

/** Latencies are averaged over this many partitions, as their replicas may lie differently. */
const SAMPLED_ROWS = 32
/** A consistency level counts as slower if its latency grows by this factor and this minimum. */
const SLOWER_FACTOR = 1.25
const SLOWER_MIN_MS = 2

/**
 * Estimates which consistency levels a change of members slows down in the default keyspace, for
 * clients in each datacenter. Latency is the round trip to the farthest replica needed. Pure.
 */
export function slowerLevels(
  map: ClusterMap,
  target: TargetPlacement,
  { roundTripMs }: Pick<PlanFacts, 'roundTripMs'>,
): SlowerLevel[] {
  if (roundTripMs === undefined) return []
  const names = datacentersBySeat(map)
  const samples = [map, target].map((each) => {
    const goal = new GoalRows(each, map.seats)
    return Array.from({ length: SAMPLED_ROWS }, (_, partition) => goal.rowOf(partition))
  })
  return datacentersOf(sharingIn(target.members, undefined)).flatMap((datacenter) => {
    const sites = { own: datacenter, of: (seat: number) => names[seat]! }
    const timeTo = (seat: number) => roundTripMs(datacenter, names[seat]!) ?? Number.NaN
    return LEVELS.flatMap((level) => {
      const timeOf = (row: ReplicaRow): number => {
        const { holders } = row
        const { present } = rowQuorum(row, holders, ConsistencyLevel[level], sites)
        const isEnough = (ms: number) =>
          present.isMet(replicaBits(holders, (seat) => timeTo(seat) <= ms))
        return Math.min(...holders.map(timeTo).filter(isEnough))
      }
      const [nowMs, thenMs] = samples.map((rows) => mean(rows.map(timeOf))) as [number, number]
      // The time is infinite if the level cannot be met, or a round trip is unknown.
      const isSlower =
        Number.isFinite(thenMs) && thenMs >= Math.max(nowMs * SLOWER_FACTOR, nowMs + SLOWER_MIN_MS)
      return isSlower ? [{ datacenter, level, nowMs, thenMs }] : []
    })
  })
}

/** Rounded to a tenth. */
function mean(numbers: readonly number[]): number {
  return Math.round((10 * numbers.reduce((sum, each) => sum + each, 0)) / numbers.length) / 10
}
