import type { ClusterMap, MembersRequest } from '@cassiopeia/protocol'
import { deepTest } from '../../../../../test/tiers'
import { cancelChange, planChange } from '../../../src/cluster/members/plan/plan'
import { nextHolders } from '../../../src/cluster/members/rebalance/row-moves'
import { connectClient, withCluster } from '../../node/support'
import { RebalancerWorld } from './rebalance/rebalancer-world'
import { factsOf, foundMap, joined, makeMember } from './support'

/** The first letter of a name is the rack. */
const membersOf = (names: string) =>
  names.split(' ').map((name) => makeMember(name, { rack: name[0]! }))

function worldOf(founders: string, factor: number, newcomers: string): RebalancerWorld {
  return new RebalancerWorld(joined(foundMap(membersOf(founders), factor), ...membersOf(newcomers)))
}

function ask(world: RebalancerWorld, wish: MembersRequest, down: readonly string[] = []): void {
  world.commit(planChange(world.map, wish, factsOf(world.map, { down })).change)
}

/** The most replicas of one partition that one rack holds, now or after the moves under way. */
function fullest({ rows, members, seats }: ClusterMap): number {
  const racks = seats.map((id) => members.find((each) => each.id === id)?.rack)
  const sets = [...rows.values()].flatMap((row) => [row.holders, nextHolders(row)])
  const inRack = (set: readonly number[], seat: number) =>
    set.filter((each) => racks[each] === racks[seat]).length
  return Math.max(0, ...sets.flatMap((set) => set.map((seat) => inRack(set, seat))))
}

/** Makes steps until there are none. @returns the highest `fullest` on the way. */
function runWatching(world: RebalancerWorld, stepsMax = 100): number {
  let most = 0
  for (let step = 0; step < stepsMax; step += 1) {
    world.report(world.work())
    world.step()
    most = Math.max(most, fullest(world.map))
  }
  return most
}

const NEWCOMERS = ['a2:1', 'b2:1', 'c2:1']

describe('racks during moves', () => {
  it.each<[string, MembersRequest]>([
    ['a node is added to each rack', { add: NEWCOMERS }],
    ['all nodes are drained for others', { add: NEWCOMERS, drain: ['a1:1', 'b1:1', 'c1:1'] }],
    ['nodes are added, and the factor falls', { add: NEWCOMERS, replicationFactor: 2 }],
    [
      'nodes are added, and one weighs more',
      { add: NEWCOMERS, weights: [{ node: 'a1:1', weight: 3 }] },
    ],
  ])('%s: no rack ever holds two replicas', (_, wish) => {
    const world = worldOf('a1 b1 c1', 3, 'a2 b2 c2')
    ask(world, wish)
    expect(runWatching(world)).toBe(1)
    expect(world.map.rows.size).toBe(0)
  })

  it('a change is cancelled half way: no rack holds two replicas on the way back', () => {
    const world = worldOf('a1 b1 c1', 3, 'a2 b2 c2')
    ask(world, { add: NEWCOMERS })
    runWatching(world, 7)
    expect(world.arrived).toBeGreaterThan(0)
    world.commit(cancelChange(world.map)!)
    expect(runWatching(world)).toBe(1)
    expect(world.map.rows.size).toBe(0)
  })

  it('the replacement of a lost node is down: its rows wait, and use no other rack', () => {
    const world = worldOf('a1 b1 c1', 3, 'a2 b2')
    world.fail(world.seat('b1'))
    ask(world, { add: ['a2:1'], replace: [{ old: 'b1:1', by: 'b2:1' }] }, ['b1:1'])
    world.fail(world.seat('b2'))
    expect(runWatching(world, 30)).toBe(1)
    expect(world.map.rows.size).toBeGreaterThan(0)
    world.heal(world.seat('b2'))
    expect(runWatching(world, 30)).toBe(1)
    expect(world.map.rows.size).toBe(0)
  })

  it('a drained node dies while the factor falls: it leaves first, and blocks no row', () => {
    const world = worldOf('a1 b1 c1', 3, 'c2')
    ask(world, { add: ['c2:1'], drain: ['c1:1'], replicationFactor: 2 })
    world.fail(world.seat('c1'))
    expect(runWatching(world, 40)).toBe(1)
    expect(world.map.rows.size).toBe(0)
  })

  deepTest(
    'a rack loses power while a node is added to each rack: all keys can be read',
    async () => {
      let founded = 0
      const node = {
        partitionBits: 10,
        antiEntropy: false,
        get rack() {
          founded += 1
          return `rack-${(founded - 1) % 3}`
        },
      }
      await withCluster({ nodes: 3, node }, async (cluster) => {
        const racks = [0, 1, 2].map((index) => cluster.node(index).context.settings.rack)
        expect(new Set(racks).size).toBe(3)
        for (const rack of racks) await cluster.run(cluster.startNewcomer({ rack }))
        const client = await connectClient(cluster)
        const keys = Array.from({ length: 200 }, (_, index) => `key-${index}`)
        await cluster.run(client.setMany(keys.map((key) => [key, 'value'])))
        const add = cluster.contactPoints.slice(3)
        await cluster.run(client.members({ action: 'change', change: { add } }))
        const mapOf = () => cluster.node(1).coordinator.shared.view!.map
        const { epoch } = mapOf()
        await cluster.simulation.runUntil(() => mapOf().epoch > epoch + 8, 20_000)
        expect(fullest(mapOf())).toBe(1)

        for (const index of [0, 3]) cluster.powerCut(index)
        await cluster.advance(15_000)
        const values = await cluster.run(Promise.all(keys.map((key) => client.get(key))))
        expect(new Set(values)).toEqual(new Set(['value']))
      })
    },
  )
})
