import {
  type ClusterMap,
  isSameScheme,
  type MoveStep,
  type ReplicaRow,
  type Scheme,
} from '@cassiopeia/protocol'
import { GoalRows, isSameGoal } from '../../topology/goal-rows'
import { datacentersBySeat, datacentersOf } from './replications'

export interface PlanProgress {
  /**
   * How many replicas the current change of members moves in all, and how many have arrived. A
   * change of a partition's scheme (its replicas per datacenter) counts as one more move.
   */
  readonly total: number
  readonly done: number
  /** How many replicas each node still has to receive, by its seat (member number). */
  readonly waiting: ReadonlyMap<number, number>
  /** The steps that partitions are at in each datacenter. Absent without a scheme. */
  readonly steps?: readonly MoveStep[]
}

/** The steps of a partition's move in one datacenter. `MoveStep` explains them. */
const STEPS: readonly MoveStep['step'][] = ['fill', 'prove', 'count', 'home', 'remove']

/**
 * Counts how many replicas have moved since the last change of members. When the cluster map
 * changes, only the partitions that differ are counted again.
 */
export class PlanProgressCount {
  private map: ClusterMap | undefined
  private goal: GoalRows | undefined
  private before: GoalRows | undefined
  private total = 0
  private left = 0
  private waiting: number[] = []
  private sites: readonly string[] = []
  /** For each datacenter, how many partitions are at each of `STEPS`. */
  private steps = new Map<string, number[]>()

  of(map: ClusterMap): PlanProgress {
    this.follow(map)
    const { total, left } = this
    const waiting = new Map([...this.waiting.entries()].filter(([, replicas]) => replicas > 0))
    const steps = [...this.steps]
      .flatMap(([datacenter, counts]) =>
        STEPS.map((step, at) => ({ datacenter, step, partitions: counts[at]! })),
      )
      .filter(({ partitions }) => partitions > 0)
    return { total, done: total - left, waiting, ...(map.scheme && { steps }) }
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
    this.goal = new GoalRows(map, map.seats)
    this.before = map.before && new GoalRows(map.before, map.seats)
    this.total = 0
    this.left = 0
    this.waiting = map.seats.map(() => 0)
    this.sites = map.scheme === undefined ? [] : datacentersBySeat(map)
    const names = datacentersOf(this.sites.map((datacenter) => ({ datacenter })))
    this.steps = new Map(names.map((name) => [name, STEPS.map(() => 0)]))
  }

  /** Adds a partition to the counts. @param by -1 subtracts the partition again. */
  private count(map: ClusterMap, partition: number, by: 1 | -1): void {
    const { before, waiting } = this
    const row = map.rows.get(partition)
    if (before === undefined && row === undefined) return
    const goal = this.goal!.rowOf(partition)
    const wanted = goal.holders
    const holders = row?.holders ?? wanted
    const missing = without(wanted, holders)
    for (const seat of missing) waiting[seat]! += by
    const toDo = movesBetween(row ?? goal, goal)
    const had = before?.rowOf(partition) ?? goal
    // A keyspace that was created or purged during the change moves nothing.
    const isKept = had.holders.length > 0 && wanted.length > 0
    this.left += by * toDo
    this.total += by * Math.max(toDo, isKept ? movesBetween(had, goal) : 0)
    if (row === undefined) return
    for (const [name, counts] of this.steps) {
      const step = stepOf(row, goal, name, this.sites)
      if (step !== undefined) counts[STEPS.indexOf(step)]! += by
    }
  }
}

function movesBetween(row: ReplicaRow, goal: ReplicaRow): number {
  const [comes, goes] = [without(goal.holders, row.holders), without(row.holders, goal.holders)]
  return Math.max(comes.length, goes.length) + (isSameScheme(row.scheme, goal.scheme) ? 0 : 1)
}

/** The next step of a partition in one datacenter; undefined if it is done there. */
function stepOf(
  { holders, scheme, move }: ReplicaRow,
  goal: ReplicaRow,
  name: string,
  sites: readonly string[],
): MoveStep['step'] | undefined {
  const isHere = (seat: number) => sites[seat] === name
  const partIn = (parts: Scheme | undefined) => parts?.find((part) => part.datacenter === name)
  const [present, wanted] = [partIn(scheme), partIn(goal.scheme)]
  if (without(goal.holders, holders).some(isHere)) return 'fill'
  if (scheme !== undefined && (present?.isHome ?? false) !== (wanted?.isHome ?? false))
    return 'home'
  if (without(holders, goal.holders).some(isHere)) return 'remove'
  if (wanted === undefined || present !== undefined) return undefined
  // Without a scheme, all replicas already decide on QUORUM, as a home does. No step is needed.
  if (scheme === undefined && wanted.isHome) return undefined
  return move?.stage === 'joining' && partIn(move.scheme) !== undefined ? 'count' : 'prove'
}

/**
 * Whether two maps belong to the same change of members: both have the same placement before and
 * after it.
 */
export function isSameChange(a: ClusterMap, b: ClusterMap): boolean {
  return (
    a.clusterId === b.clusterId &&
    a.seats.length === b.seats.length &&
    isSameGoal(a, b) &&
    (a.before === b.before ||
      (a.before !== undefined && b.before !== undefined && isSameGoal(a.before, b.before)))
  )
}

function without(seats: readonly number[], others: readonly number[]): readonly number[] {
  return seats.filter((seat) => !others.includes(seat))
}
