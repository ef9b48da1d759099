import {
  type ClusterMap,
  type ClusterMember,
  homeFactor,
  invariant,
  isSameScheme,
  type MapChange,
  type MoveReport,
  machineOf,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import { changedGroups } from './handover'
import {
  type DatacenterExclusion,
  loadSchemeSteps,
  type MisplacedRow,
  MisplacedRows,
} from './misplaced-rows'
import { MoveQueues } from './move-queues'
import { NodeLiveness, type RebalancerFacts } from './node-liveness'
import { RackSpread } from './rack-spread'
import { afterMove, atRest, isForDamage, isSchemeMove, leadsToGoal, replicasOf } from './row-moves'

export interface RebalancerOptions {
  /** At most this many partitions (rows of the map) move at a time, but see `SCALE_MAX`. */
  readonly rowsMovingMax?: number
  /** A move that is blocked this long goes back a stage. After twice as long it is given up. */
  readonly silenceMaxMs?: number
}

type ChangedRow = readonly [partition: number, row: ReplicaRow]

/**
 * Nodes report when rows are ready for the next stage of their move. A report changes the map
 * immediately only if at least this share of the moving rows can advance. Otherwise the change
 * waits, which keeps the number of maps small.
 */
const REPORTED_SHARE_MIN = 1 / 8

/** The default of `rowsMovingMax`. Each moving row is a task for a node, and a part of the map. */
export const ROWS_MOVING_MAX = 1_024

/** At most this many rows begin to move in one change, which keeps changes small. */
const OPENED_MAX = 256

/**
 * Each change of the map costs every node time in proportion to the number of misplaced rows. With
 * many such rows, changes should be fewer and larger. So `rowsMovingMax` and `OPENED_MAX` are
 * multiplied by (misplaced rows / partitions per keyspace), but at most by this factor.
 */
const SCALE_MAX = 8

/**
 * Moves the replicas of all partitions to the nodes of the target placement. A *row* is a
 * partition's entry in the cluster map: its *holders* (the present replicas) and its move, if any.
 * Each call of `next` returns one change of the cluster map, made in these steps:
 *
 * 1. Advance: a row goes to the next stage of its move once the node that carries out the move has
 *    reported. If too many of the row's replicas are silent, or the joining node's disk has no
 *    space for it, the row goes back.
 * 2. Mend: a row that has lost most of its holders for good continues with those that are left. A
 *    row that already has the right holders gets the new replication factor.
 * 3. Open: other rows begin to move, those with the fewest live replicas first.
 * 4. Finish: when no row can change, drained nodes leave the cluster. When all rows match the
 *    placement, the operator can no longer cancel the change of members.
 *
 * The stages of one row; from each stage it can go back to its present holders:
 *
 *   no move ──> copying ──> joining ──> no move, with the next holders
 *      └─ no node joins ───────^
 *
 * While copying, the new node gets writes but is in no quorum. While joining, a request needs a
 * quorum of both the present and the next holders.
 *
 * `SchemeSteps` finds the moves of rows with a scheme (replicas by datacenter). Some of these moves
 * change only the scheme; their first stage compares the replicas instead of copying. A node that
 * joins in a datacenter outside the scheme needs no joining stage.
 *
 * Invariants:
 *
 * - Two successive versions of a row both require a majority of the same set. That set is the
 *   present holders up to the joining stage, and the next holders from then on. Two such majorities
 *   share a replica, so later requests see what earlier ones wrote.
 * - A row advances only after a report about this very version of the row.
 * - No machine has two holders of a row: see `MachineRule`.
 * - No step crowds replicas into one rack: see `RackSpread`.
 * - All progress is in the cluster map. The state of this class only saves time.
 *
 * Rejected: keeping progress in the leader's memory, because the next leader would have to begin
 * again. Also rejected: one change for each report, because every node receives every change.
 *
 * Pure. `MisplacedRows` knows the stage of each row, `MoveQueues` chooses the rows to open.
 */
export class Rebalancer {
  /**
   * By partition: the row version in which a damaged replica leaves, because it has blocked a move.
   * `DamagedReplicas` fills it. A new leader may move the row back until the next report.
   */
  readonly evictions = new Map<number, number>()
  /**
   * By partition: the row version in which a rebuild waits, because a second replica is damaged.
   * `DamagedReplicas` fills it. These rows take no slot from other moves.
   */
  readonly stalled = new Map<number, number>()
  private readonly rowsMovingMax: number
  private readonly silenceMaxMs: number
  private readonly misplaced = new MisplacedRows()
  private readonly queues = new MoveQueues()
  private hasNewReports = false
  /** By seat (member number), then by partition: the row version that the node has reported. */
  private readonly reports = new Map<number, Map<number, number>>()

  constructor({ rowsMovingMax = ROWS_MOVING_MAX, silenceMaxMs = 5_000 }: RebalancerOptions = {}) {
    this.rowsMovingMax = rowsMovingMax
    this.silenceMaxMs = silenceMaxMs
  }

  /** The node with this seat reports that rows are ready for their next stage. */
  onReport(seat: number, { partitions, versions }: MoveReport): void {
    this.hasNewReports = true
    const reported = this.reports.get(seat) ?? new Map<number, number>()
    this.reports.set(seat, reported)
    partitions.forEach((partition, at) => {
      const version = versions[at]
      // Reports may arrive out of order.
      if (version === undefined || version < (reported.get(partition) ?? 0)) return
      reported.set(partition, version)
    })
  }

  /**
   * Returns the next change of the map; undefined while there is nothing to do. Call it after each
   * new map and each report. Also call it every second, to notice silent nodes, and to act on
   * reports that were too few to cause a change immediately.
   */
  next(map: ClusterMap, facts: RebalancerFacts): MapChange | undefined {
    const isReport = this.hasNewReports
    this.hasNewReports = false
    this.misplaced.follow(map)
    this.forgetReports(map)
    if (isReport && this.awaitsReports) return undefined
    const nodes = new NodeLiveness(map, facts)
    const rows = this.advance(map, nodes)
    const scale = Math.min(SCALE_MAX, Math.ceil(map.rows.size / 2 ** map.partitionBits))
    rows.push(...this.mend(nodes, scale))
    rows.push(...this.open(nodes, rows, scale))
    if (rows.length === 0) return this.finish(map, facts)
    checkRows(rows, nodes)
    if (isReport && rows.length < this.misplaced.moving.size * REPORTED_SHARE_MIN) return undefined
    return { epoch: map.epoch, rows }
  }

  /** Datacenters that are taken out of a row for now, because of a damaged replica. */
  get exclusions(): Map<number, DatacenterExclusion> {
    return this.misplaced.exclusions
  }

  /** Forgets all reports. Nodes repeat them to a new leader, and in each new term. */
  reset(): void {
    this.reports.clear()
    this.evictions.clear()
    this.misplaced.forgetExclusions()
  }

  /** Whether to wait for more reports. Examining all moving rows per report is too slow. */
  private get awaitsReports(): boolean {
    const { size } = this.misplaced.moving
    const reported = [...this.reports.values()].reduce((sum, each) => sum + each.size, 0)
    return size > this.rowsMovingMax && reported < size * REPORTED_SHARE_MIN
  }

  private advance(map: ClusterMap, nodes: NodeLiveness): ChangedRow[] {
    const rows: ChangedRow[] = []
    for (const [partition, difference] of this.misplaced.moving) {
      if (this.misplaced.mending.has(partition)) continue
      const { row } = difference
      const isEviction = this.evictions.get(partition) === map.versions[partition]
      const isReported = this.isReported(map, partition, row)
      const fits = isReported || !nodes.lacksSpace(partition, row.move!)
      const goesOn = fits && isWanted(difference, nodes, isEviction)
      const next = goesOn ? this.stepOf(row, nodes, isReported) : atRest(row)
      if (next !== undefined) rows.push([partition, next])
    }
    return rows
  }

  /** The next stage of a row that moves; undefined if it stays in its present one. */
  private stepOf(
    row: ReplicaRow,
    nodes: NodeLiveness,
    isReported: boolean,
  ): ReplicaRow | undefined {
    const { stage, joiner } = row.move!
    const back = atRest(row)
    const stalledMs = nodes.stalledMs(row)
    if (stalledMs === 0) {
      if (!isReported) return undefined
      const isDone = stage === 'joining' || changedGroups(row, nodes.siteOf).length === 0
      return isDone ? afterMove(row) : { ...row, move: { ...row.move!, stage: 'joining' } }
    }
    // The move is kept for a while, because the copied data is still useful if the node comes back
    // soon. Then it is given up, so that another row can move.
    if (stalledMs >= 2 * this.silenceMaxMs) return back
    if (stage === 'copying' || stalledMs < this.silenceMaxMs) return undefined
    return joiner < 0 ? back : { ...row, move: { ...row.move!, stage: 'copying' } }
  }

  /** Corrects rows that need no move, or have lost too many holders for one. */
  private mend(nodes: NodeLiveness, scale: number): ChangedRow[] {
    const rows: ChangedRow[] = []
    for (const [partition, difference] of this.misplaced.mending) {
      if (rows.length >= scale * this.rowsMovingMax) break
      const next = difference.isLost ? remainsOf(difference, nodes) : difference.corrected
      if (next !== undefined) rows.push([partition, next])
    }
    return rows
  }

  /** Begins to move rows, many in one change, because every node receives each change. */
  private open(nodes: NodeLiveness, changed: readonly ChangedRow[], scale: number): ChangedRow[] {
    const { moving, waiting } = this.misplaced
    const settled = changed.filter(([partition, { move }]) => !move && moving.has(partition)).length
    const [movingMax, openedMax] = [scale * this.rowsMovingMax, scale * OPENED_MAX]
    const free = movingMax - moving.size + settled + this.stalled.size
    if (waiting.size === 0 || free <= 0) return []
    // A quarter of the slots is reserved for rows that lack a replica, so they need not wait.
    const quarter = Math.floor(movingMax / 4)
    const moves = this.queues.pick(this.misplaced, nodes, {
      rows: Math.min(free, openedMax),
      wholeRows: free < 2 * quarter ? 0 : Math.min(free - quarter, openedMax),
    })
    return [...moves].map(([partition, move]) => [
      partition,
      { ...waiting.get(partition)!.row, move },
    ])
  }

  /** Once no row can change, removes drained members and the undo target (`before`). */
  private finish(map: ClusterMap, facts: RebalancerFacts): MapChange | undefined {
    const isNeeded = ({ id, phase }: ClusterMember) => {
      const seat = map.seats.indexOf(id)
      return (
        phase === 'draining' && (this.misplaced.isInUse(seat) || facts.isVoter?.(seat) === true)
      )
    }
    // The drained lanes of a machine leave together, so that `--cancel` finds all of them or none.
    const needed = new Set(map.members.filter(isNeeded).map(machineOf))
    const members = map.members.filter(
      (each) => each.phase !== 'draining' || needed.has(machineOf(each)),
    )
    const hasArrived = map.rows.size === 0 && members.every(({ phase }) => phase !== 'draining')
    const change = {
      ...(members.length < map.members.length ? { members } : {}),
      ...(hasArrived && map.before !== undefined ? { before: null } : {}),
    }
    return Object.keys(change).length === 0 ? undefined : { epoch: map.epoch, ...change }
  }

  private isReported(map: ClusterMap, partition: number, row: ReplicaRow): boolean {
    const { joiner } = row.move!
    const workers = joiner < 0 ? afterMove(row).holders : [joiner]
    const version = map.versions[partition]
    return workers.some((seat) => this.reports.get(seat)?.get(partition) === version)
  }

  /** Drops outdated reports. Those of newer versions stay: that map may not have arrived yet. */
  private forgetReports(map: ClusterMap): void {
    for (const reported of this.reports.values()) {
      for (const [partition, version] of reported) {
        const isMoving = this.misplaced.moving.has(partition)
        const oldest = isMoving ? map.versions[partition]! : map.epoch + 1
        if (version < oldest || partition >= map.versions.length) reported.delete(partition)
      }
    }
  }
}

/** Whether a row's move may continue. It may have begun under another placement. */
function isWanted(misplaced: MisplacedRow, nodes: NodeLiveness, isEviction: boolean): boolean {
  const { row, steps } = misplaced
  const { joiner, leaver } = row.move!
  if (isSchemeMove(row.move)) return steps?.isSchemeMoveDue === true
  const part = steps === undefined ? misplaced : steps.movingPart
  if (part === undefined) return false
  if (isEviction && joiner < 0) return true
  if (!leadsToGoal(part)) return false
  if (isForDamage(part)) return true
  return (
    nodes.machines.allows(part, joiner, leaver) ??
    new RackSpread(part, nodes.racks).allows(joiner, leaver)
  )
}

function checkRows(rows: readonly ChangedRow[], nodes: NodeLiveness): void {
  invariant(new Map(rows).size === rows.length, 'a change has one row for a partition')
  for (const [, row] of rows) {
    checkHolders(row, nodes)
    const { holders, scheme, move } = row
    if (move === undefined) continue
    invariant(!holders.includes(move.joiner), 'a joiner is no holder yet')
    invariant(move.leaver < 0 || holders.includes(move.leaver), 'a leaver is a holder')
    invariant(
      move.joiner >= 0 || move.leaver >= 0 || !isSameScheme(scheme, move.scheme),
      'a move changes the holders or the scheme',
    )
    checkHolders(afterMove(row), nodes)
  }
}

function checkHolders(
  { holders, factor, scheme }: ReplicaRow,
  { siteOf, machines }: NodeLiveness,
): void {
  invariant(holders.length > 0, 'a row has a holder')
  invariant(new Set(holders).size === holders.length, 'no holder is counted twice')
  invariant(machines.areApart(holders), 'no machine has two holders of a row')
  const overlap =
    scheme?.every(
      (each) => each.factor >= holders.filter((seat) => siteOf(seat) === each.datacenter).length,
    ) ?? factor >= holders.length
  invariant(overlap, 'any two quorums of a group share a replica')
  invariant(factor > 0 && (!scheme || factor === homeFactor(scheme)), 'a scheme has a home')
}

/**
 * Returns the row without the holders that were removed from the cluster. A node that was joining
 * counts as a holder, because it may have the only copy of some writes. If no holder is left, the
 * partition starts again empty on another node.
 *
 * A joiner is dropped if the leaver is on its machine. The two have the same peers in their groups,
 * so every write that needed the joiner's answer needed the leaver's too.
 *
 * @returns undefined while no node can take the partition over.
 */
function remainsOf({ row, missing }: MisplacedRow, nodes: NodeLiveness): ReplicaRow | undefined {
  const { holders, move } = row
  const keepsJoiner = move?.stage === 'joining' && nodes.machines.areApart(replicasOf(row))
  const known = keepsJoiner ? replicasOf(row) : holders
  const members = known.filter((seat) => nodes.isMember(seat))
  const heirs = move === undefined ? missing : [move.joiner, ...missing]
  const left = members.length > 0 ? members : heirs.filter((seat) => nodes.isLive(seat)).slice(0, 1)
  if (left.length === 0) return undefined
  const remains = { holders: left, factor: left.length }
  if (row.scheme === undefined) return remains
  return loadSchemeSteps().withScheme(remains, (seat) => nodes.siteOf(seat)!)
}
