import type { KeyedRandom } from '@cassiopeia/env'
import {
  type ClusterMap,
  decodeMapChange,
  encodeMapChange,
  type MapChange,
  quorum,
  type ReplicaRow,
} from '@cassiopeia/protocol'
import { workerOf } from '../../../../src/cluster/members/rebalance/handover'
import type { RebalancerFacts } from '../../../../src/cluster/members/rebalance/node-liveness'
import {
  Rebalancer,
  type RebalancerOptions,
} from '../../../../src/cluster/members/rebalance/rebalancer'
import { differenceOf, nextHolders } from '../../../../src/cluster/members/rebalance/row-moves'
import { GoalRows } from '../../../../src/cluster/topology/goal-rows'
import { allRows, applyChange } from '../../../../src/cluster/topology/map-change'
import { crowdedRack } from '../rack-check'

/** A cluster in which only the map is real: nodes are silent or not, and work is done by saying so. */
export class RebalancerWorld implements RebalancerFacts {
  rebalancer: Rebalancer
  /** Rows that came to rest among other holders. */
  arrived = 0
  isVoter = (_seat: number): boolean => false
  private readonly silences = new Map<number, number>()
  /** What was truly done: partition and version. */
  private readonly done = new Set<string>()
  private readonly rowsMovingMax: number

  constructor(
    public map: ClusterMap,
    private readonly options: RebalancerOptions = {},
  ) {
    this.rebalancer = new Rebalancer(options)
    this.rowsMovingMax = options.rowsMovingMax ?? 1_024
  }

  isLive = (seat: number): boolean => this.isMember(seat) && !this.silences.has(seat)

  silentMs(seat: number): number {
    return this.silences.get(seat) ?? 0
  }

  seat(name: string): number {
    return this.map.seats.indexOf(
      this.map.members.find(({ address }) => address === `${name}:1`)!.id,
    )
  }

  fail(seat: number): void {
    if (!this.silences.has(seat)) this.silences.set(seat, 0)
  }

  heal(seat?: number): void {
    if (seat === undefined) this.silences.clear()
    else this.silences.delete(seat)
  }

  wait(ms: number): void {
    for (const [seat, silence] of this.silences) this.silences.set(seat, silence + ms)
  }

  newLeader(isAnother: boolean): void {
    if (isAnother) this.rebalancer = new Rebalancer(this.options)
    else this.rebalancer.reset()
  }

  commit(change: MapChange): void {
    this.map = applyChange(this.map, change)
  }

  /** One decision, checked against the rules. */
  step(): MapChange | undefined {
    const decided = this.rebalancer.next(this.map, this)
    if (decided === undefined) return undefined
    const change = decodeMapChange(encodeMapChange(decided), this.map)
    for (const [partition, next] of change.rows ?? []) {
      const row = this.map.rows.get(partition)
      try {
        if (row === undefined) throw new Error('it was where it is to be')
        this.check(partition, row, next)
      } catch (cause) {
        const text = JSON.stringify([partition, row, next])
        throw new Error(`${(cause as Error).message}: ${text}`)
      }
    }
    const before = this.map
    this.commit(change)
    const crowded = crowdedRack(before, this.map)
    if (crowded !== undefined) throw new Error(crowded)
    if (change.members !== undefined) this.checkLeavers()
    const moving = [...this.map.rows.values()].filter(({ move }) => move !== undefined).length
    const blocks = 1 + (this.map.keyspaces?.length ?? 0)
    if (moving > blocks * this.rowsMovingMax) throw new Error(`${moving} rows move at a time`)
    return change
  }

  /** The reports of nodes that answer about rows that can go on; each row with a chance, when one is given. */
  work(random?: KeyedRandom, chance = 1): { seat: number; partition: number; version: number }[] {
    const reports = []
    for (const [partition, row] of this.map.rows) {
      const seat = workerOf(row, this.isLive)
      if (seat < 0 || !this.isLive(seat) || (random && !random.chance(chance))) continue
      const version = this.map.versions[partition]!
      this.done.add(`${partition} ${version}`)
      reports.push({ seat, partition, version })
    }
    return reports
  }

  report(reports: readonly { seat: number; partition: number; version: number }[]): void {
    for (const { seat, partition, version } of reports) {
      this.rebalancer.onReport(seat, { partitions: [partition], versions: [version] })
    }
  }

  /** Decides and works until there is nothing to do. @returns in how many steps. */
  run(stepsMax = 10_000): number {
    for (let steps = 0; steps < stepsMax; steps += 1) {
      const change = this.step()
      const reports = this.work()
      if (change === undefined && reports.length === 0) return steps
      this.report(reports)
    }
    throw new Error(`no end in ${stepsMax} steps: ${this.describe()}`)
  }

  /** How many moves the rows need at least. */
  distance(): number {
    const goal = new GoalRows(this.map, this.map.seats)
    let sum = 0
    for (const [partition, row] of this.map.rows) {
      const { missing, surplus } = differenceOf(row, goal.rowOf(partition).holders)
      const distance = Math.max(missing.length, surplus.length)
      sum += distance
      // A lower factor was taken back during this move. The row now equals one whose damaged
      // replica is being taken out, which no leader may give up. The replica leaves and returns.
      const { move, holders } = row
      const losesOne = move !== undefined && move.joiner < 0 && move.factor === holders.length - 1
      if (losesOne && distance === 0) sum += 2
    }
    return sum
  }

  describe(): string {
    const { rows, members, seats, before, placement, replicationFactor } = this.map
    const goal = new GoalRows({ placement, replicationFactor }, seats)
    const first = [...rows][0]
    return JSON.stringify({
      rows: rows.size,
      first,
      goal: first && goal.rowOf(first[0]),
      members: members.map(({ id, phase }) => `${seats.indexOf(id)} ${phase ?? ''}`),
      isUnderWay: before !== undefined,
    })
  }

  private isMember(seat: number): boolean {
    return this.map.members.some(({ id }) => id === this.map.seats[seat])
  }

  private checkLeavers(): void {
    for (const { holders, move } of allRows(this.map).values()) {
      const isStranger = (seat: number) => !this.isMember(seat)
      // Dead ones may be holders still, and were taken out by the plan.
      const leaver = [...holders, ...(move && move.joiner >= 0 ? [move.joiner] : [])].find(
        isStranger,
      )
      const id = leaver === undefined ? undefined : this.map.seats[leaver]
      const removed = this.map.removed.find((each) => each.id === id)
      if (removed?.epoch === this.map.epoch) throw new Error('a member left with data')
    }
  }

  private check(partition: number, row: ReplicaRow, next: ReplicaRow): void {
    const { move } = row
    if (next.holders.length > next.factor) throw new Error('a factor below the number of replicas')
    const isLost =
      row.holders.filter(this.isMember, this).length <
      Math.max(1, row.holders.length - quorum(row.factor) + 1)
    if (isLost) {
      if (!next.holders.every(this.isMember, this)) throw new Error('the lost stay')
      return
    }
    const isDone = this.done.has(`${partition} ${this.map.versions[partition]}`)
    const isSettled = move?.stage === 'joining' && next.move === undefined && !hasSame(row, next)
    if (isSettled) {
      this.arrived += 1
      if (!isDone) throw new Error('settled before it was done')
      const isNext = `${nextHolders(row)} ${move.factor}` === `${next.holders} ${next.factor}`
      if (!isNext) throw new Error('settled among others')
      return
    }
    if (!hasSame(row, next)) {
      // Only where each quorum of either factor meets each of the other among the same holders.
      const isSafe =
        move === undefined &&
        next.move === undefined &&
        `${row.holders}` === `${next.holders}` &&
        quorum(row.factor) + quorum(next.factor) > row.holders.length
      if (!isSafe) throw new Error('neighbouring sets do not overlap')
      return
    }
    if (next.move === undefined) return
    const { stage, joiner, leaver, factor } = next.move
    if (nextHolders(next).length > factor) throw new Error('a next factor below the replicas')
    if (joiner < 0 && leaver < 0) throw new Error('a move of nobody')
    const isSameMove = move?.joiner === joiner && move.leaver === leaver && move.factor === factor
    if (move !== undefined && !isSameMove) throw new Error('another move without a rest')
    if (move === undefined && stage !== (joiner < 0 ? 'joining' : 'copying'))
      throw new Error('too soon')
    if (move === undefined && joiner >= 0 && !this.isLive(joiner))
      throw new Error('a silent joiner')
    if (move?.stage === 'copying' && (stage !== 'joining' || !isDone))
      throw new Error('joins too soon')
  }
}

function hasSame(row: ReplicaRow, next: ReplicaRow): boolean {
  return `${row.holders} ${row.factor}` === `${next.holders} ${next.factor}`
}
