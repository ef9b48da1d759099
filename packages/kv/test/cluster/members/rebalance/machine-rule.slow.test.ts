import { KeyedRandom } from '@cassiopeia/env'
import {
  CassioError,
  type ClusterMap,
  ConsistencyLevel,
  LANE_COUNTS,
  type MapChange,
  type MembersRequest,
  machineAddress,
  machineOf,
  machinesOf,
  type ReplicaRow,
  replicaBits,
  rowQuorum,
} from '@cassiopeia/protocol'
import { amount, chooseSeed, replayCommand } from '../../../../../../test/seed'
import { byTier } from '../../../../../../test/tiers'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { replicasOf as replicationOf } from '../../../../src/cluster/members/plan/replications'
import { DamagedReplicas } from '../../../../src/cluster/members/rebalance/damaged-replicas'
import { workerOf } from '../../../../src/cluster/members/rebalance/handover'
import { MachineRule } from '../../../../src/cluster/members/rebalance/machine-rule'
import { Rebalancer } from '../../../../src/cluster/members/rebalance/rebalancer'
import { nextHolders, replicasOf } from '../../../../src/cluster/members/rebalance/row-moves'
import { sitesOf } from '../../../../src/cluster/topology/cluster-view'
import { GoalRows } from '../../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { restarted, targetHosts, withLane } from '../machine-support'
import { withKeyspace } from '../plan/plan-support'
import { crowdedRack } from '../rack-check'
import { BITS, factsOf, foundMap, joined, makeMember } from '../support'
import { pick } from './scheme-world'

const SEEDS = amount(byTier(4, 30))
const ROUNDS = 80
/** Only this many rows of each keyspace move step by step. The others get their goal immediately. */
const ROWS = 24
const { TWO, QUORUM, LOCAL_QUORUM } = ConsistencyLevel

describe('machine rule', () => {
  afterEach(() => jest.restoreAllMocks())

  it(`random overlapping changes: no machine counts twice, and all moves end (${SEEDS} seeds)`, () => {
    const first = chooseSeed()
    let exchanges = 0
    for (let seed = first; seed < first + SEEDS; seed += 1) {
      try {
        exchanges += new World(seed).live()
      } catch (cause) {
        throw new Error(`${replayCommand(seed)}: ${(cause as Error).message}`, { cause })
      }
    }
    expect(exchanges).toBeGreaterThan(0)
  })

  it('planted: a leaver may be on another machine: the assertion and the checker notice', () => {
    const run = () => [1, 2, 3, 4, 5].map((seed) => new World(seed).live())
    jest.spyOn(MachineRule.prototype, 'allows').mockReturnValue(undefined)
    expect(run).toThrow('no machine has two holders')
    jest.spyOn(MachineRule.prototype, 'areApart').mockReturnValue(true)
    expect(run).toThrow('two replicas on one machine')
  })

  it('most holders are lost while a machine changes its lane: only the former lane remains', () => {
    const members = [...'hij'].map((name) => makeMember(name))
    const map = restarted(foundMap(members, 3), members[0]!.id, 2)
    const move = { stage: 'joining', joiner: 3, leaver: 0, factor: 3 } as const
    const lost = applyChange(map, {
      epoch: map.epoch,
      members: map.members.filter(({ lane }) => lane !== undefined),
      rows: [[0, { holders: [0, 1, 2], factor: 3, move }]],
    })
    const change = new Rebalancer().next(lost, { isLive: () => true, silentMs: () => 0 })
    expect(change?.rows).toEqual([[0, { holders: [0], factor: 1 }]])
  })
})

/** The real planner, rebalancer and rebuilds of damaged replicas, on a map without nodes. */
class World {
  private map: ClusterMap
  private rebalancer!: Rebalancer
  private damaged!: DamagedReplicas
  private readonly random: KeyedRandom
  private readonly racks: number
  private readonly datacenters: readonly string[]
  private readonly hosts = [...'ghijklmnopqrstuvwxyz']
  private readonly down = new Set<string>()
  private exchanges = 0

  constructor(seed: number) {
    const random = new KeyedRandom(seed, 'machines')
    this.random = random
    this.racks = 1 + random.below(4)
    this.datacenters = random.chance(0.4) ? ['east', 'west'] : ['east']
    const founders = Array.from({ length: 3 + random.below(5) }, () => this.newMember())
    this.map = foundMap(founders, pick(random, [1, 2, 3, 3, 3]))
    this.newLeader()
  }

  /** @returns how many steps belonged to an exchange between two lanes of a machine. */
  live(): number {
    const { random } = this
    for (let round = 0; round < ROUNDS; round += 1) {
      try {
        if (random.chance(0.5)) this.operate()
      } catch (error) {
        if (!(error instanceof CassioError) || error.code !== 'CASSIO_REFUSED') throw error
      }
      if (random.chance(0.15)) this.down.add(pick(random, this.map.members).id)
      if (random.chance(0.15)) this.down.clear()
      if (random.chance(0.05)) this.newLeader()
      if (random.chance(0.3)) this.damage()
      this.step(0.6)
    }
    this.down.clear()
    for (let steps = 0; this.map.rows.size > 0 || this.map.before !== undefined; steps += 1) {
      if (steps > 200) throw new Error(`stands still: ${JSON.stringify([...this.map.rows][0])}`)
      this.step(1)
    }
    return this.exchanges
  }

  isLive = (seat: number): boolean => {
    const id = this.map.seats[seat]!
    return !this.down.has(id) && this.map.members.some((member) => member.id === id)
  }

  silentMs(): number {
    return pick(this.random, [1, 1, 6_000, 11_000])
  }

  private operate(): void {
    const { random, datacenters } = this
    const member = pick(random, this.map.members)
    const name = pick(random, [member.id, member.address, machineAddress(member)])
    const factor = 1 + random.below(4)
    const stop = () => {
      for (const { id } of machinesOf(this.map.members).get(machineOf(member))!) this.down.add(id)
    }
    const switchCores = () => {
      const hosts = targetHosts(this.map).join(' ')
      this.map = restarted(this.map, machineOf(member), pick(random, [1, 2, 4, 8]))
      this.request({ add: [machineAddress(member)] })
      if (member.phase === undefined) expect(targetHosts(this.map).join(' ')).toBe(hosts)
    }
    pick(random, [
      switchCores,
      switchCores,
      switchCores,
      () => this.aim(applyChange(this.map, cancelChange(this.map))),
      () => this.request({ add: [this.joinMachine()] }),
      () => this.request({ drain: [name] }),
      () => this.request({ weights: [{ node: name, weight: factor }] }),
      () => {
        if (random.chance(0.8)) stop()
        this.request({ remove: [name] })
      },
      () => {
        if (random.chance(0.5)) stop()
        this.request({ replace: [{ old: name, by: this.joinMachine() }] })
      },
      () => {
        if (member.lane === undefined) return
        this.map = withLane(this.map, member, member.lane)
        this.request({ replace: [{ old: name, by: member.address }] })
      },
      () => {
        const factors = Object.fromEntries(datacenters.map((each) => [each, 1 + random.below(3)]))
        const home = [pick(random, datacenters)]
        this.request(datacenters.length > 1 ? { factors, home } : { replicationFactor: factor })
      },
      () => {
        const { scheme, keyspaces } = this.map
        const replicas = scheme
          ? replicationOf([{ ...scheme[0]!, factor, isHome: true }])
          : { replicationFactor: factor }
        if (keyspaces === undefined) this.aim(withKeyspace(this.map, 'other', replicas))
      },
    ])()
  }

  private newMember() {
    const { random } = this
    const place = {
      rack: `r${random.below(this.racks)}`,
      datacenter: pick(random, this.datacenters),
    }
    return makeMember(this.hosts.pop() ?? `z${this.map.seats.length}`, place)
  }

  private joinMachine(): string {
    const member = this.newMember()
    this.map = restarted(joined(this.map, member), member.id, pick(this.random, [1, 2, 4]))
    return member.address
  }

  private newLeader(): void {
    this.rebalancer = new Rebalancer()
    this.damaged = new DamagedReplicas(this.rebalancer.exclusions, this.rebalancer.evictions)
  }

  private damage(): void {
    const { map, random } = this
    const partition = random.below(ROWS)
    const { holders } = map.rows.get(partition) ?? new GoalRows(map, map.seats).rowOf(partition)
    const seat = pick(random, holders)
    if (holders.length === 1 || !this.isLive(seat)) return
    this.damaged.onReport(seat, { partitions: [partition], versions: [map.versions[partition]!] })
  }

  private request(request: MembersRequest): void {
    const { map, isLive } = this
    const acceptLoss = this.random.chance(0.5)
    const { change } = planChange(map, { ...request, acceptLoss }, { ...factsOf(map), isLive })
    this.aim(applyChange(map, change))
  }

  /** Uses a map with another target. */
  private aim(map: ClusterMap): void {
    for (const lanes of machinesOf(map.members.filter(({ phase }) => !phase)).values()) {
      expect(LANE_COUNTS).toContain(lanes.length)
      expect(lanes.map(({ lane = 0 }) => lane)).toEqual([...lanes.keys()])
    }
    const goal = new GoalRows(map, map.seats)
    const others = [...map.rows.keys()].filter((partition) => partition % 2 ** BITS >= ROWS)
    const rows = others.map((partition) => [partition, goal.rowOf(partition)] as const)
    this.map = applyChange(map, { epoch: map.epoch, rows })
  }

  /** One decision of the leader. Then each row's worker reports, with this chance. */
  private step(chance: number): void {
    const change = this.damaged.next(this.map, this.isLive) ?? this.rebalancer.next(this.map, this)
    if (change !== undefined) this.commit(change)
    const { map } = this
    const sites = sitesOf(map)
    for (const [partition, row] of map.rows) {
      const seat = workerOf(row, this.isLive, sites.of)
      if (!this.isLive(seat) || !this.random.chance(chance)) continue
      this.rebalancer.onReport(seat, {
        partitions: [partition],
        versions: [map.versions[partition]!],
      })
    }
  }

  private commit(change: MapChange): void {
    const before = this.map
    this.map = applyChange(before, change)
    const machines = before.seats.map((id) => {
      const member = before.members.find((each) => each.id === id)
      return member === undefined ? `removed ${id}` : machineOf(member)
    })
    const siteOf = sitesOf(before).of
    for (const [, row] of change.rows ?? []) {
      const fault = faultOf(row, machines, siteOf)
      if (fault !== undefined) throw new Error(`${fault}: ${JSON.stringify(row)}`)
      const { joiner = -1, leaver = -1 } = row.move ?? {}
      if (joiner >= 0 && machines[joiner] === machines[leaver]) this.exchanges += 1
    }
    expect(crowdedRack(before, this.map)).toBeUndefined()
  }
}

/** Says how the loss of one machine would harm a row more than that of one replica. */
function faultOf(
  row: ReplicaRow,
  machines: readonly string[],
  of: (seat: number) => string | undefined,
) {
  for (const seats of [row.holders, nextHolders(row)]) {
    if (new Set(seats.map((seat) => machines[seat])).size < seats.length)
      return 'two replicas on one machine'
  }
  const replicas = replicasOf(row)
  for (const level of [TWO, QUORUM, LOCAL_QUORUM]) {
    const { joint } = rowQuorum(row, replicas, level, { own: 'west', of })
    const needsTwo = joint.groups.some(({ required }) => required > 1)
    const sparesOne = replicas.every((_, at) => joint.isMet(~(1 << at)))
    for (const seat of replicas) {
      const lanes = replicaBits(replicas, (other) => machines[other] === machines[seat])
      if (needsTwo && joint.isMet(lanes)) return 'one machine can acknowledge a write'
      if (sparesOne && !joint.isMet(~lanes)) return 'a quorum depends on one machine'
    }
  }
  return undefined
}
