import type { KeyedRandom } from '@cassiopeia/env'
import {
  type ClusterMap,
  type ClusterMember,
  ConsistencyLevel,
  decodeMapChange,
  encodeMapChange,
  type ReplicaRow,
  replicaBits,
  rowQuorum,
  type Sites,
} from '@cassiopeia/protocol'
import { workerOf } from '../../../../src/cluster/members/rebalance/handover'
import type { RebalancerFacts } from '../../../../src/cluster/members/rebalance/node-liveness'
import { Rebalancer } from '../../../../src/cluster/members/rebalance/rebalancer'
import { replicasOf } from '../../../../src/cluster/members/rebalance/row-moves'
import { sitesOf } from '../../../../src/cluster/topology/cluster-view'
import { GoalRows } from '../../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { comparisonSet } from '../../../../src/replication/streaming/comparison-set'
import { BITS } from '../support'

/** Only these rows move; the last is one of a keyspace. All others get their goal immediately. */
export const PARTITIONS = [0, 1, 2, 2 ** BITS]
export const DATACENTERS = ['east', 'north', 'west']
/** Older writes are forgotten: comparisons have spread them. */
const WRITES_MAX = 60
const { QUORUM, LOCAL_QUORUM, EACH_QUORUM } = ConsistencyLevel

/** A write that was acknowledged. Each has its own key. */
interface Write {
  readonly partition: number
  /** The clients that must see it: those at QUORUM, or at LOCAL_QUORUM in a datacenter. */
  readers: readonly string[]
  readonly seats: Set<number>
}

/**
 * Rows with schemes under the real `Rebalancer` and `comparisonSet`. Each write reaches as few
 * replicas as its level allows, nothing but comparisons spreads it, and a copy brings nothing.
 * After every change of a row, each majority that a client may read must have the client's writes.
 */
export class SchemeWorld implements RebalancerFacts {
  readonly down = new Set<number>()
  /** The kinds of steps that rows have taken. */
  readonly steps = new Set<string>()
  private rebalancer = new Rebalancer()
  private writes: Write[] = []

  constructor(
    public map: ClusterMap,
    private readonly random: KeyedRandom,
  ) {}

  isLive = (seat: number): boolean => this.isMember(seat) && !this.down.has(seat)

  silentMs(): number {
    return pick(this.random, [1, 1, 6_000, 11_000])
  }

  isMember = (seat: number): boolean => factsOf(this.map).isMember[seat]!

  rowOf(partition: number, map = this.map): ReplicaRow {
    return map.rows.get(partition) ?? factsOf(map).goal.rowOf(partition)
  }

  /** Uses a map with another target. */
  aim(map: ClusterMap): void {
    const goal = new GoalRows(map, map.seats)
    const others = [...map.rows.keys()].filter((partition) => !PARTITIONS.includes(partition))
    const rows = others.map((partition) => [partition, goal.rowOf(partition)] as const)
    this.map = applyChange(map, { epoch: map.epoch, rows })
  }

  /** Call it before a datacenter's members are removed: only others' writes must survive. */
  lose(datacenter: string, members: readonly ClusterMember[]): void {
    const isGone = (seat: number) => members.some(({ id }) => id === this.map.seats[seat])
    for (const write of this.writes) {
      const row = this.rowOf(write.partition)
      const isSafe = (reader: string) => reader !== datacenter && this.isIntact(row, reader, isGone)
      const local = (reader: string) =>
        row.scheme?.some((each) => each.datacenter === reader && !each.isHome)
      const wasLocal = write.readers.some((reader) => local(reader) && isSafe(reader))
      write.readers = write.readers.filter(isSafe)
      const home = row.scheme?.filter(({ isHome }) => isHome).map((each) => each.datacenter)
      if (wasLocal && home?.join() === datacenter) write.readers = [...write.readers, 'QUORUM']
    }
  }

  write(): void {
    const { random } = this
    const partition = pick(random, PARTITIONS)
    const row = this.rowOf(partition)
    const own = pick(random, DATACENTERS)
    const level = pick(random, [QUORUM, LOCAL_QUORUM, LOCAL_QUORUM, EACH_QUORUM])
    const replicas = replicasOf(row)
    const { joint } = rowQuorum(row, replicas, level, { ...factsOf(this.map).sites, own })
    const seats = new Set(replicas.filter(this.isLive))
    const isMet = () => joint.isMet(replicaBits(replicas, (seat) => seats.has(seat)))
    if (!isMet()) return
    for (let i = 0; i < 3 * replicas.length; i += 1) {
      const seat = pick(random, replicas)
      if (seats.delete(seat) && !isMet()) seats.add(seat)
    }
    const all = ['QUORUM', ...DATACENTERS]
    const readers = level === EACH_QUORUM ? all : [level === QUORUM ? 'QUORUM' : own]
    this.writes = [...this.writes.slice(-WRITES_MAX), { partition, readers, seats }]
  }

  /** The worker of a row does its part, and reports. */
  work(partition: number): void {
    const sites = factsOf(this.map).sites
    const row = { ...this.rowOf(partition), sites }
    const worker = workerOf(row, this.isLive, sites.of)
    if (worker < 0 || !this.isLive(worker)) return
    if (row.move!.stage === 'joining') {
      const others = comparisonSet(row, worker, this.isLive, () => true, this.isMember)
      if (others === undefined) return
      const taking = [worker, ...others]
      for (const { seats } of this.writes.filter((each) => each.partition === partition)) {
        if (taking.some((seat) => seats.has(seat))) for (const seat of taking) seats.add(seat)
      }
    }
    const versions = [this.map.versions[partition]!]
    this.rebalancer.onReport(worker, { partitions: [partition], versions })
  }

  newLeader(): void {
    this.rebalancer = new Rebalancer()
  }

  /** One decision of the rebalancer. @throws Error if it breaks a promise. */
  step(): void {
    const decided = this.rebalancer.next(this.map, this)
    if (decided === undefined) return
    const before = this.map
    this.map = applyChange(before, decodeMapChange(encodeMapChange(decided), before))
    for (const [partition, row] of decided.rows ?? []) {
      const old = this.rowOf(partition, before)
      const fault = this.faultOf(partition, old, row)
      if (fault !== undefined) throw new Error(`${fault}: ${JSON.stringify([old, row])}`)
    }
  }

  private faultOf(partition: number, old: ReplicaRow, row: ReplicaRow): string | undefined {
    const isGone = (seat: number) => !this.isMember(seat)
    for (const datacenter of DATACENTERS) {
      const [was, is] = [old, row].map((each) => roleOf(each, datacenter))
      if (was === is) continue
      this.steps.add(`${was} to ${is}`)
      const isDirect = [was, is].sort().join() === 'home,local'
      if (isDirect && !old.holders.some(isGone)) return `${datacenter} goes from ${was} to ${is}`
    }
    for (const write of this.writes) {
      if (write.partition !== partition) continue
      for (const seat of write.seats) if (!replicasOf(row).includes(seat)) write.seats.delete(seat)
      const reader = write.readers.find((each) => !this.isSeen(write, row, each, isGone))
      if (reader !== undefined) return `${reader} misses a write on ${[...write.seats]}`
    }
    return undefined
  }

  /** Whether every majority of members that a reader may ask has the write. */
  private isSeen(write: Write, row: ReplicaRow, reader: string, isGone: (seat: number) => boolean) {
    const lacking = (seat: number) => !write.seats.has(seat) && !isGone(seat)
    return !this.groupOf(row, reader).isMet(replicaBits(replicasOf(row), lacking))
  }

  /** Whether the replicas that stay in a reader's group are sure to have its writes. */
  private isIntact(row: ReplicaRow, reader: string, isGone: (seat: number) => boolean) {
    const staying = (seat: number) => !isGone(seat) && this.isMember(seat)
    return this.groupOf(row, reader).isWitnessed(replicaBits(replicasOf(row), staying))
  }

  private groupOf(row: ReplicaRow, reader: string) {
    const level = reader === 'QUORUM' ? QUORUM : LOCAL_QUORUM
    return rowQuorum(row, replicasOf(row), level, { ...factsOf(this.map).sites, own: reader })
      .present
  }
}

const known = new WeakMap<ClusterMap, { goal: GoalRows; sites: Sites; isMember: boolean[] }>()

function factsOf(map: ClusterMap) {
  const facts = known.get(map) ?? {
    goal: new GoalRows(map, map.seats),
    sites: sitesOf(map),
    isMember: map.seats.map((id) => map.members.some((member) => member.id === id)),
  }
  known.set(map, facts)
  return facts
}

export function pick<Item>(random: KeyedRandom, items: readonly Item[]): Item {
  return items[random.below(items.length)]!
}

function roleOf({ scheme }: ReplicaRow, datacenter: string): string {
  if (scheme === undefined) return 'number'
  const share = scheme.find((each) => each.datacenter === datacenter)
  return share === undefined ? 'none' : share.isHome ? 'home' : 'local'
}
