import { KeyedRandom } from '@cassiopeia/env'
import { fairShares, PlacementTable } from '@cassiopeia/placement'
import { CassioError, type ClusterMap, type MapChange } from '@cassiopeia/protocol'
import { amount, chooseSeed, replayCommand } from '../../../../../../test/seed'
import { byTier } from '../../../../../../test/tiers'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { PlanProgressCount } from '../../../../src/cluster/members/plan/plan-progress'
import { ClusterView } from '../../../../src/cluster/topology/cluster-view'
import { allRows } from '../../../../src/cluster/topology/map-change'
import { RebalancerWorld } from '../rebalance/rebalancer-world'
import { factsOf } from '../support'
import { drawCluster, drawJoins, drawRequest } from './plan-draw'

const SEEDS = 20
const STEPS = 8

interface Moved {
  replicas: number
  least: number
}

describe('plans for random changes', () => {
  it(`every target is valid, few replicas move, and all moves finish (${SEEDS} seeds)`, () => {
    const first = chooseSeed()
    const count = amount(byTier(3, SEEDS))
    const settled = { replicas: 0, least: 0 }
    const underWay = { replicas: 0, least: 0 }
    for (let seed = first; seed < first + count; seed += 1) {
      try {
        live(seed, settled, underWay)
      } catch (cause) {
        throw new Error(`seed ${seed}: ${replayCommand(seed)}\n${(cause as Error).stack}`)
      }
    }
    // A single life may need more than the bound tells.
    if (count < SEEDS) return
    expect(settled.least).toBeGreaterThan(count * 500)
    expect(settled.replicas / settled.least).toBeLessThan(1.03)
    // The least takes no account of copies that have begun, and are kept.
    expect(underWay.least).toBeGreaterThan(count * 500)
    expect(underWay.replicas / underWay.least).toBeLessThan(1.1)
  })
})

/** One cluster's life. */
function live(seed: number, settled: Moved, underWay: Moved): void {
  const random = new KeyedRandom(seed, 'plan')
  const { map: founded, drawn } = drawCluster(random)
  const world = new RebalancerWorld(founded)
  const follower = new Follower(random)
  for (let step = 0; step < STEPS; step += 1) {
    if (random.chance(0.5)) world.map = drawJoins(world.map, random, drawn)
    const { map } = world
    const change = random.chance(0.15)
      ? orRefused(() => cancelChange(map))
      : orRefused(() => {
          const { wish, down } = drawRequest(map, random)
          const planned = planChange(map, wish, factsOf(map, { down }))
          const moved = map.before === undefined ? settled : underWay
          moved.replicas += planned.plan.replicas
          moved.least += planned.plan.leastReplicas
          return planned.change
        })
    if (change !== undefined) {
      world.commit(change)
      checkCommit(map, world.map)
      checkGoal(world.map)
    }
    follower.check(world.map)
    if (random.chance(0.3)) world.run()
    for (let work = random.below(8); work > 0; work -= 1) {
      world.step()
      follower.check(world.map)
      world.report(world.work(random, 0.5))
    }
  }
  world.run()
  const { map } = world
  expect([map.rows.size, map.before]).toEqual([0, undefined])
  expect(new PlanProgressCount().of(map)).toEqual({ total: 0, done: 0, waiting: new Map() })
}

/** What a node works out from one map to the next must be what it would see in the latest alone. */
class Follower {
  private readonly progress = new PlanProgressCount()
  private view: ClusterView | undefined

  constructor(private readonly random: KeyedRandom) {}

  check(map: ClusterMap): void {
    expect(this.progress.of(map)).toEqual(new PlanProgressCount().of(map))
    const own = this.view === undefined ? map.members[0]!.id : map.seats[this.view.ownIndex]!
    const isMember = map.members.some(({ id }) => id === own)
    this.view = isMember ? new ClusterView(map, own, new Map(), this.view) : undefined
    if (this.view === undefined) return
    const fresh = new ClusterView(map, own, new Map())
    for (let i = 0; i < 10; i += 1) {
      const partition = this.random.below(map.versions.length)
      const wanted = fresh.rowOf(partition)
      // Each view has a function of its own.
      const sites = { ...wanted.sites, of: expect.any(Function) }
      expect(this.view.rowOf(partition)).toEqual({ ...wanted, sites })
    }
  }
}

function orRefused(plan: () => MapChange): MapChange | undefined {
  try {
    return plan()
  } catch (error) {
    if (error instanceof CassioError && error.code === 'CASSIO_REFUSED') return undefined
    throw error
  }
}

/** A new goal moves nothing by itself. */
function checkCommit(before: ClusterMap, after: ClusterMap): void {
  expect(after.epoch).toBe(before.epoch + 1)
  expect(after.versions).toEqual(before.versions)
  const rows = allRows(before)
  for (const [partition, row] of allRows(after)) {
    const had = rows.get(partition)!
    // In a row that is as the goal has it the order may be another.
    const isSame = `${[...row.holders].sort()}` === `${[...had.holders].sort()}`
    if (!isSame || row.factor !== had.factor || row.move !== had.move) {
      throw new Error(`partition ${partition} changed: ${JSON.stringify([had, row])}`)
    }
  }
}

function checkGoal(map: ClusterMap): void {
  const table = PlacementTable.fromBytes(map.placement)
  const sharing = map.members.filter(({ phase }) => phase === undefined)
  expect([...table.memberIds].sort()).toEqual(sharing.map(({ id }) => id))
  const replicas = Math.min(map.replicationFactor, sharing.length)
  const racks = new Map<string, string[]>()
  for (const { id, rack } of sharing) racks.set(rack, [...(racks.get(rack) ?? []), id])
  for (let partition = 0; partition < table.partitionCount; partition += 1) {
    const holders = new Set(table.replicaIds(partition))
    const counts = [...racks.values()].map((ids) => ({
      held: ids.filter((id) => holders.has(id)).length,
      size: ids.length,
    }))
    const most = Math.max(...counts.map(({ held }) => held))
    const isEven = counts.every(({ held, size }) => held === size || held >= most - 1)
    if (holders.size === replicas && isEven) continue
    throw new Error(`partition ${partition}: ${holders.size} of ${replicas} holders, uneven racks?`)
  }
  fairShares(sharing, table).forEach((share, at) => {
    const held = table.partitionsOf(table.memberIds.indexOf(sharing[at]!.id))
    expect(held).toBeLessThanOrEqual(Math.max(Math.ceil(share), share * 1.03))
  })
}
