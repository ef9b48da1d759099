import { type ClusterMap, invariant, type ReplicaRow } from '@cassiopeia/protocol'
import { sitesOf } from '../../topology/cluster-view'
import { GoalRows, isSameGoal } from '../../topology/goal-rows'
import { differenceOf, isLost, type RowDifference, withoutDatacenter } from './row-moves'
import type { SchemeRow, SchemeSteps, SeatFacts } from './scheme-steps'

/** A partition whose row (its present replicas) does not match the target placement. */
export interface MisplacedRow extends RowDifference {
  readonly goal: ReplicaRow
  /** Set if the row has a scheme (replicas by datacenter). */
  readonly steps?: SchemeSteps
  /** Set if the row has lost so many replicas that no move is safe. */
  readonly isLost?: boolean
  /** The row's next state, if it can change without a move. */
  readonly corrected?: ReplicaRow | undefined
}

/** Temporarily takes a damaged replica's datacenter out of a row. See `DamagedReplicas`. */
export interface DatacenterExclusion {
  readonly seat: number
  /** The last version of the row before the exclusion. */
  readonly version: number
}

/** Tracks the partitions whose replicas differ from the target placement, from map to map. */
export class MisplacedRows {
  /** By partition: the misplaced rows that have a move under way. */
  readonly moving = new Map<number, MisplacedRow>()
  /** Rows that need a move and have none yet. */
  readonly waiting = new Map<number, MisplacedRow>()
  /**
   * Rows whose correction needs no move, because they already have the right replicas or have lost
   * too many. A row with a move under way is also in `moving`.
   */
  readonly mending = new Map<number, MisplacedRow>()
  /**
   * By partition. During an exclusion, the row's goal omits the damaged replica's datacenter. This
   * applies from the row's next change until the damaged replica has left the row.
   */
  readonly exclusions = new Map<number, DatacenterExclusion>()
  /** Rises whenever all rows are compared with the placement anew. */
  goalsSeen = 0
  /** By seat (member number): in how many misplaced rows the node has or gets a replica. */
  private uses: number[] = []
  private map: ClusterMap | undefined
  private goal: GoalRows | undefined
  private changed: number[] = []
  private seats: SeatFacts = { siteOf: () => '', isMember: () => false }

  follow(map: ClusterMap): void {
    const { map: last } = this
    if (last === map) return
    this.map = map
    if (last === undefined || this.goal === undefined || !isFollowable(last, map)) {
      this.begin(map)
      return
    }
    const { epoch } = last
    const { versions } = map
    // A partition that neither map lists was in its place, and still is.
    const changed = new Set<number>()
    for (const listed of [last.rows, map.rows, this.exclusions]) {
      for (const partition of listed.keys())
        if (versions[partition]! > epoch) changed.add(partition)
    }
    for (const partition of Uint32Array.from(changed).sort()) this.renew(map, this.goal, partition)
  }

  /** Ends all exclusions, so that all rows head for the target placement again. */
  forgetExclusions(): void {
    if (this.exclusions.size > 0) this.map = undefined
    this.exclusions.clear()
  }

  /** Whether the node holds a partition, or the target placement gives it one. */
  isInUse(seat: number): boolean {
    return this.uses[seat]! > 0 || this.goal!.memberIds.includes(this.map!.seats[seat]!)
  }

  /** Partitions whose differences have changed since the last call. */
  takeChanged(): readonly number[] {
    const { changed } = this
    this.changed = []
    return changed
  }

  private begin(map: ClusterMap): void {
    this.goalsSeen += 1
    this.changed = []
    this.goal = new GoalRows(map, map.seats)
    this.moving.clear()
    this.waiting.clear()
    this.mending.clear()
    this.uses = map.seats.map(() => 0)
    const members = new Set(map.members.map(({ id }) => id))
    const isMember = map.seats.map((id) => members.has(id))
    const sites = sitesOf(map)
    this.seats = { siteOf: (seat) => sites.of(seat)!, isMember: (seat) => isMember[seat]! }
    for (const partition of this.exclusions.keys()) {
      if (!map.rows.has(partition)) this.exclusions.delete(partition)
    }
    for (const partition of map.rows.keys()) this.renew(map, this.goal, partition)
  }

  private renew(map: ClusterMap, goal: GoalRows, partition: number): void {
    const { moving, waiting, mending } = this
    const old = moving.get(partition) ?? waiting.get(partition) ?? mending.get(partition)
    if (old !== undefined) this.count(old, -1)
    for (const rows of [moving, waiting, mending]) rows.delete(partition)
    const row = map.rows.get(partition)
    const damaged = this.exclusions.get(partition)?.seat ?? -1
    const isExcluding = row?.holders.includes(damaged) === true && this.seats.isMember(damaged)
    if (!isExcluding) this.exclusions.delete(partition)
    if (row === undefined) return
    const { siteOf } = this.seats
    const placed = goal.rowOf(partition)
    const wanted = isExcluding ? withoutDatacenter(placed, siteOf(damaged), siteOf) : placed
    const difference = this.compare(row, wanted)
    this.count(difference, 1)
    const isResting = row.move === undefined
    const isMending = difference.isLost === true || difference.corrected !== undefined
    if (isMending) mending.set(partition, difference)
    if (!isResting) moving.set(partition, difference)
    else if (!isMending) waiting.set(partition, difference)
    this.changed.push(partition)
  }

  private compare(row: ReplicaRow, goal: ReplicaRow): MisplacedRow {
    const { seats } = this
    const difference = { ...differenceOf(row, goal.holders), goal }
    if (row.scheme !== undefined) {
      invariant(goal.scheme !== undefined, 'a cluster with schemes keeps them')
      const steps = new (loadSchemeSteps().SchemeSteps)(row as SchemeRow, goal as SchemeRow, seats)
      return { ...difference, steps, isLost: steps.hasNoHeir, corrected: steps.corrected() }
    }
    if (isLost(row, (seat) => !seats.isMember(seat))) return { ...difference, isLost: true }
    if (goal.scheme !== undefined) {
      return { ...difference, corrected: loadSchemeSteps().withScheme(row, seats.siteOf) }
    }
    const { missing, surplus } = difference
    if (row.move !== undefined || missing.length + surplus.length > 0) return difference
    // The replicas are right, and only the factor changes. This happens when there are fewer nodes
    // than both the old and the new factor.
    return { ...difference, corrected: { holders: row.holders, factor: goal.factor } }
  }

  private count({ row: { holders, move } }: RowDifference, by: number): void {
    for (const seat of holders) {
      this.uses[seat]! += by
      invariant(this.uses[seat]! >= 0, 'a node gives up no more rows than it holds')
    }
    if (move !== undefined && move.joiner >= 0) this.uses[move.joiner]! += by
  }
}

/** Whether `map` can be handled incrementally, by looking only at rows with a newer version. */
function isFollowable(last: ClusterMap, map: ClusterMap): boolean {
  return (
    last.clusterId === map.clusterId &&
    last.epoch <= map.epoch &&
    last.seats.length === map.seats.length &&
    last.removed.length === map.removed.length &&
    isSameGoal(last, map)
  )
}

/** Loads the code for datacenters, which most clusters never need. */
export function loadSchemeSteps(): typeof import('./scheme-steps') {
  return require('./scheme-steps')
}
