import type { ClusterMap, TargetPlacement } from '@cassiopeia/protocol'
import { GoalRows } from '../topology/goal-rows'

export interface PlanProgress {
  /** How many replicas the current change moves in all, and how many have arrived. */
  readonly total: number
  readonly done: number
  /** By seat: how many replicas the node still has to receive. */
  readonly waiting: ReadonlyMap<number, number>
}

/**
 * Counts how many replicas have moved since the last change of members. For a new map it looks only
 * at the rows that have changed.
 */
export class PlanProgressCount {
  private map: ClusterMap | undefined
  private goal: GoalRows | undefined
  private before: GoalRows | undefined
  private total = 0
  private left = 0
  private waiting: number[] = []

  of(map: ClusterMap): PlanProgress {
    this.follow(map)
    const { total, left } = this
    const waiting = new Map([...this.waiting.entries()].filter(([, replicas]) => replicas > 0))
    return { total, done: total - left, waiting }
  }

  private follow(map: ClusterMap): void {
    const { map: last } = this
    if (last === map) return
    this.map = map
    const isNew = last === undefined || last.epoch > map.epoch || !isSameChange(last, map)
    if (isNew) this.begin(map)
    for (let partition = 0; partition < map.versions.length; partition += 1) {
      if (isNew) this.count(map, partition, 1)
      else if (map.versions[partition] !== last.versions[partition]) {
        this.count(last, partition, -1)
        this.count(map, partition, 1)
      }
    }
  }

  private begin(map: ClusterMap): void {
    this.goal = rowsOf(map, map)
    this.before = map.before && rowsOf(map.before, map)
    this.total = 0
    this.left = 0
    this.waiting = map.seats.map(() => 0)
  }

  /** @param by -1 subtracts what was counted for the partition. */
  private count(map: ClusterMap, partition: number, by: 1 | -1): void {
    const { before, waiting } = this
    const row = map.rows.get(partition)
    if (before === undefined && row === undefined) return
    const wanted = this.goal!.rowOf(partition).holders
    const holders = row?.holders ?? wanted
    const missing = without(wanted, holders)
    for (const seat of missing) waiting[seat]! += by
    const toDo = Math.max(missing.length, without(holders, wanted).length)
    const had = before?.rowOf(partition).holders ?? wanted
    this.left += by * toDo
    this.total += by * Math.max(toDo, without(wanted, had).length, without(had, wanted).length)
  }
}

export function planProgress(map: ClusterMap): PlanProgress {
  return new PlanProgressCount().of(map)
}

/**
 * Whether two maps belong to the same change of members: both have the same placement before and
 * after it.
 */
export function isSameChange(a: ClusterMap, b: ClusterMap): boolean {
  return (
    a.clusterId === b.clusterId &&
    a.replicationFactor === b.replicationFactor &&
    a.seats.length === b.seats.length &&
    isSameTable(a, b) &&
    (a.before === b.before ||
      (a.before !== undefined && b.before !== undefined && isSameTable(a.before, b.before)))
  )
}

function isSameTable(
  a: Pick<TargetPlacement, 'placement'>,
  b: Pick<TargetPlacement, 'placement'>,
): boolean {
  return a.placement === b.placement || a.placement.equals(b.placement)
}

function rowsOf(goal: Omit<TargetPlacement, 'members'>, { seats }: ClusterMap): GoalRows {
  return new GoalRows(goal, seats)
}

function without(seats: readonly number[], others: readonly number[]): readonly number[] {
  return seats.filter((seat) => !others.includes(seat))
}
