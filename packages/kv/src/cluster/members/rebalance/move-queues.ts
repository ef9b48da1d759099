import { invariant, type RowMove } from '@cassiopeia/protocol'
import type { MisplacedRow, MisplacedRows } from './misplaced-rows'
import type { NodeLiveness } from './node-liveness'
import { RackSpread } from './rack-spread'
import { moveOf, type RowDifference } from './row-moves'

/** The next partition to move is the one with the least busy replicas among this many. */
const COMPARED = 8

/** One `pick` skips at most this many blocked partitions per priority; the next goes on. */
const STALLED_MAX = 1_024

/** How many partitions (rows of the cluster map) one call of `pick` may choose. */
export interface PickLimits {
  readonly rows: number
  /** A lower limit for rows that lack no live replica, because they are less urgent. */
  readonly wholeRows: number
}

/**
 * Chooses the next partitions (rows of the cluster map) to move. Those with the fewest live
 * replicas come first. Moves are spread, so that no node receives or sends much more than others.
 *
 * Rows are grouped by how many live replicas they lack. Each group has one queue for each *joiner*,
 * the node that is to receive the row. There may be tens of thousands of rows, so the queues are
 * kept between calls, until a node falls silent, runs out of space, or recovers.
 */
export class MoveQueues {
  private groups: Map<number, Queue>[] = []
  /** By seat (member number): how many rows were queued for the node. */
  private planned: number[] = []
  /** By partition: the joiner for which the row was queued last. */
  private readonly joiners = new Map<number, number>()
  /** Identifies the target placement and the states of the nodes for which the queues were built. */
  private madeFor = ''

  pick(misplaced: MisplacedRows, nodes: NodeLiveness, limits: PickLimits): Map<number, RowMove> {
    const { moving, waiting } = misplaced
    this.arrange(misplaced, nodes)
    const loads = new Loads(nodes.silences.length)
    for (const { row } of moving.values()) loads.add(row.holders, row.move!.joiner)
    const picked = new Map<number, RowMove>()
    for (let lost = this.groups.length - 1; lost >= 0; lost -= 1) {
      const limit = lost === 0 ? Math.min(limits.rows, limits.wholeRows) : limits.rows
      const queues = new Map(this.groups[lost])
      let stalled = 0
      while (picked.size < limit && queues.size > 0 && stalled < STALLED_MAX) {
        const joiner = leastOf(queues.keys(), loads.incoming)
        // A row that changed while queued may now have another joiner; its old entry is skipped.
        const partition = queues.get(joiner)!.take(
          (each) => !picked.has(each) && this.joiners.get(each) === joiner && waiting.has(each),
          (each) => loads.of(waiting.get(each)!.row.holders),
        )
        if (partition === undefined) {
          queues.delete(joiner)
          continue
        }
        const difference = waiting.get(partition)!
        const move = nextMove(difference, [joiner], nodes, loads.incoming)
        invariant(
          move !== undefined || difference.steps !== undefined,
          'a queued row can move to the node that it is queued for',
        )
        if (
          move === undefined ||
          nodes.stalledMs({ ...difference.row, move }) > 0 ||
          nodes.lacksSpace(partition, move)
        ) {
          stalled += 1
          continue
        }
        picked.set(partition, move)
        loads.add(difference.row.holders, joiner)
      }
      // The map change that starts these moves may never commit, so the rows stay in the queue.
      for (const queue of this.groups[lost]!.values()) queue.putBack()
    }
    return picked
  }

  private arrange(misplaced: MisplacedRows, nodes: NodeLiveness): void {
    const states = nodes.silences.map((_, seat) => +nodes.isLive(seat) + +nodes.takesData(seat))
    const madeFor = `${misplaced.goalsSeen} ${states.join('')}`
    const changed = misplaced.takeChanged()
    if (madeFor === this.madeFor) {
      for (const partition of changed) this.queue(misplaced, nodes, partition)
      return
    }
    this.madeFor = madeFor
    this.groups = []
    this.joiners.clear()
    this.planned = states.map(() => 0)
    for (const partition of misplaced.waiting.keys()) this.queue(misplaced, nodes, partition)
  }

  private queue({ waiting }: MisplacedRows, nodes: NodeLiveness, partition: number): void {
    this.joiners.delete(partition)
    const difference = waiting.get(partition)
    if (difference === undefined) return
    const { row, missing, wanted, steps } = difference
    const joiner = nextMove(difference, [-1, ...missing], nodes, this.planned)?.joiner
    if (joiner === undefined) return
    this.joiners.set(partition, joiner)
    if (joiner >= 0) this.planned[joiner]! += 1
    const isLive = (seat: number) => nodes.isLive(seat)
    const lost = steps?.lacking(isLive) ?? Math.max(0, wanted - row.holders.filter(isLive).length)
    while (this.groups.length <= lost) this.groups.push(new Map())
    const group = this.groups[lost]!
    if (!group.has(joiner)) group.set(joiner, new Queue())
    group.get(joiner)!.add(partition)
  }
}

/** The partitions that wait to move to one node. */
class Queue {
  private rows: number[] = []
  /** Partitions that were taken before. They are tried again when `rows` is empty. */
  private later: number[] = []
  private compared: number[] = []
  private taken: number[] = []

  add(partition: number): void {
    this.rows.push(partition)
  }

  take(
    isReady: (partition: number) => boolean,
    loadOf: (partition: number) => number,
  ): number | undefined {
    if (this.rows.length === 0) {
      this.rows = this.later
      this.later = []
    }
    const { rows, compared, taken } = this
    while (compared.length < COMPARED && rows.length > 0) {
      const partition = rows.pop()!
      if (isReady(partition) && !compared.includes(partition)) compared.push(partition)
    }
    if (compared.length === 0) return undefined
    const loads = compared.map(loadOf)
    const [partition] = compared.splice(loads.indexOf(Math.min(...loads)), 1)
    taken.push(partition!)
    return partition
  }

  putBack(): void {
    this.rows.push(...this.compared)
    this.later.push(...this.taken)
    this.compared = []
    this.taken = []
  }
}

/** By seat: how many of the current moves involve each node. */
class Loads {
  readonly incoming: number[]
  private readonly outgoing: number[]

  constructor(seats: number) {
    this.incoming = new Array(seats).fill(0)
    this.outgoing = new Array(seats).fill(0)
  }

  add(holders: readonly number[], joiner: number): void {
    if (joiner >= 0) this.incoming[joiner]! += 1
    for (const seat of holders) this.outgoing[seat]! += 1
  }

  of(holders: readonly number[]): number {
    let load = 0
    for (const seat of holders) load += this.outgoing[seat]!
    return load
  }
}

/** Returns the seat with the least load; -1 when there is none. */
function leastOf(seats: Iterable<number>, loads: readonly number[]): number {
  let best = -1
  let least = Number.POSITIVE_INFINITY
  for (const seat of seats) {
    const load = seat < 0 ? 0 : loads[seat]!
    if (load >= least) continue
    best = seat
    least = load
  }
  return best
}

/**
 * Chooses the next move of a row; undefined if it has to wait. A datacenter whose nodes are silent
 * does not hold up the others. The parameters are those of `nextExchange`.
 */
function nextMove(
  misplaced: MisplacedRow,
  joiners: readonly number[],
  nodes: NodeLiveness,
  loads: readonly number[],
): RowMove | undefined {
  const { row, goal, steps } = misplaced
  if (steps === undefined) {
    const seats = nextExchange(misplaced, joiners, nodes, loads)
    return seats && moveOf(misplaced, { ...seats, factor: goal.factor })
  }
  const canRun = (move: RowMove | undefined) => move && nodes.stalledMs({ ...row, move }) === 0
  const schemeMove = joiners.includes(-1) ? steps.schemeMove() : undefined
  if (canRun(schemeMove)) return schemeMove
  for (const datacenter of steps.datacenters) {
    const seats = nextExchange(steps.partIn(datacenter), joiners, nodes, loads)
    const move = seats && steps.moveIn(datacenter, seats)
    if (canRun(move)) return move
  }
  return undefined
}

/** The nodes of one move, by seat; -1 if no node joins, or none leaves. */
interface MoveSeats {
  readonly joiner: number
  readonly leaver: number
}

/**
 * Chooses the node that joins a row next (joiner), and the node that leaves it (leaver). Among the
 * moves that keep the replicas on different machines and racks, it prefers, in this order:
 *
 * 1. a leaver that was removed or is silent, the longest silence first;
 * 2. the move that leaves the smallest share of the replicas in one rack;
 * 3. a move without a joiner, which copies nothing;
 * 4. a leaver that is being drained, then any leaver;
 * 5. the joiner with the least load.
 *
 * @param joiners The candidates; those that take no data are skipped. -1 stands for no joiner.
 * @param loads By seat.
 * @returns undefined if the row has to wait.
 */
function nextExchange(
  difference: RowDifference,
  joiners: readonly number[],
  nodes: NodeLiveness,
  loads: readonly number[],
): MoveSeats | undefined {
  const { missing, surplus } = difference
  const spread = new RackSpread(difference, nodes.racks)
  const leavers = missing.length > surplus.length ? [...surplus, -1] : surplus
  let best: MoveSeats | undefined
  let bestCosts: readonly number[] = []
  for (const joiner of joiners) {
    const isPossible =
      joiner < 0
        ? surplus.length > missing.length
        : missing.includes(joiner) && nodes.takesData(joiner)
    if (!isPossible) continue
    for (const leaver of leavers) {
      const isAllowed =
        nodes.machines.allows(difference, joiner, leaver) ?? spread.allows(joiner, leaver)
      if (!isAllowed) continue
      const costs = [
        leaver < 0 ? 0 : -nodes.silences[leaver]!,
        spread.crowding(joiner, leaver),
        joiner < 0 ? 0 : 1,
        leaver < 0 ? 2 : nodes.isDraining[leaver] ? 0 : 1,
        joiner < 0 ? 0 : loads[joiner]!,
      ]
      if (best !== undefined && !isLower(costs, bestCosts)) continue
      best = { joiner, leaver }
      bestCosts = costs
    }
  }
  return best
}

/** The first cost that differs decides. */
function isLower(costs: readonly number[], others: readonly number[]): boolean {
  const at = costs.findIndex((cost, index) => cost !== others[index])
  return at >= 0 && costs[at]! < others[at]!
}
