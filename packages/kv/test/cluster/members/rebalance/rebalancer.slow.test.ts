import type { ClusterMap, MembersRequest } from '@cassiopeia/protocol'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { workerOf } from '../../../../src/cluster/members/rebalance/handover'
import type { RebalancerOptions } from '../../../../src/cluster/members/rebalance/rebalancer'
import { isLost, nextHolders } from '../../../../src/cluster/members/rebalance/row-moves'
import { factsOf, joined, makeMap, makeMember } from '../support'
import { RebalancerWorld } from './rebalancer-world'

function worldOf(
  map: ClusterMap,
  wish: MembersRequest,
  { down = [], ...options }: RebalancerOptions & { down?: readonly string[] } = {},
): RebalancerWorld {
  const world = new RebalancerWorld(map, options)
  for (const name of down) world.fail(world.seat(name))
  const facts = factsOf(map, { down: down.map((name) => `${name}:1`) })
  world.commit(planChange(map, wish, facts).change)
  return world
}

const stagesOf = ({ map }: RebalancerWorld) => {
  const counts = { copying: 0, joining: 0, resting: 0 }
  for (const { move } of map.rows.values()) counts[move?.stage ?? 'resting'] += 1
  return counts
}

const grown = joined(makeMap('abc'), makeMember('d'), makeMember('e'))

describe('rebalancer', () => {
  it('nothing differs: nothing to do', () => {
    expect(new RebalancerWorld(makeMap('abc')).step()).toBeUndefined()
    expect(new RebalancerWorld(grown).step()).toBeUndefined()
  })

  it('a node added: rows copy, join and settle as the newcomer reports, and the change ends', () => {
    const world = worldOf(grown, { add: ['d:1'] })
    expect(world.step()!.rows).toHaveLength(256)
    expect(stagesOf(world)).toEqual({ copying: 256, joining: 0, resting: 512 })
    world.report(world.work())
    world.step()
    expect(stagesOf(world)).toEqual({ copying: 256, joining: 256, resting: 256 })
    world.run()
    expect([world.arrived, world.map.rows.size, world.map.before]).toEqual([768, 0, undefined])
    expect(world.step()).toBeUndefined()
  })

  it('reports of others, or about another version: no effect', () => {
    const world = worldOf(grown, { add: ['d:1'] }, { rowsMovingMax: 1 })
    world.step()
    const [report] = world.work()
    const { seat, partition, version } = report!
    world.report([
      { seat: seat + 1, partition, version },
      { seat, partition: partition + 1, version },
      { seat, partition, version: version - 1 },
    ])
    expect(world.step()).toBeUndefined()
    world.report([report!, { ...report!, version: version - 1 }])
    expect(world.step()!.rows).toHaveLength(1)
    expect(world.step()).toBeUndefined()
  })

  it('another term: reports are forgotten, and count when repeated', () => {
    const world = worldOf(grown, { add: ['d:1'] }, { rowsMovingMax: 4 })
    while (world.step() !== undefined);
    const reports = world.work()
    world.report(reports)
    world.newLeader(false)
    expect(world.step()).toBeUndefined()
    world.report(reports)
    expect(world.step()!.rows).toHaveLength(3)
  })

  it('reports arrive one by one: are batched until all have come, or the next check', () => {
    const world = worldOf(grown, { add: ['d:1'] })
    while (world.step() !== undefined);
    expect(stagesOf(world).copying).toBe(768)
    const reports = world.work()
    world.report(reports.slice(0, 95))
    expect(world.step()).toBeUndefined()
    world.report(reports.slice(95, 96))
    expect(world.step()!.rows).toHaveLength(96)
    world.report(reports.slice(96, 97))
    expect(world.step()).toBeUndefined()
    expect(world.step()!.rows).toHaveLength(1)
  })

  it('blocked rows: do not count against the limit of concurrent moves', () => {
    const world = worldOf(makeMap('abcd', 2), { drain: ['a:1'] }, { rowsMovingMax: 8 })
    const b = world.seat('b')
    world.fail(b)
    while (world.step() !== undefined);
    const moving = [...world.map.rows.values()].filter(({ move }) => move !== undefined)
    expect(moving).toHaveLength(6)
    expect(moving.some((row) => nextHolders(row).includes(b))).toBe(false)
  })

  it('several newcomers: each gets the same share of the rows that move', () => {
    const world = worldOf(grown, { add: ['d:1', 'e:1'] })
    world.step()
    const joiners = [...world.map.rows.values()].flatMap(({ move }) => move?.joiner ?? [])
    const counts = [3, 4].map((seat) => joiners.filter((joiner) => joiner === seat).length)
    expect(counts).toEqual([128, 128])
  })

  it('a node drained: it is taken out once it holds nothing', () => {
    const world = worldOf(grown, { add: ['d:1'], drain: ['a:1'] })
    world.run()
    expect(world.map.members.map(({ address }) => address)).toEqual(['b:1', 'c:1', 'd:1', 'e:1'])
    expect([world.map.removed.length, world.map.before, world.arrived]).toEqual([
      1,
      undefined,
      1_024,
    ])
  })

  it('a voter drained: it stays a member until another has taken its place', () => {
    const world = worldOf(grown, { add: ['d:1'], drain: ['a:1'] })
    const a = world.seat('a')
    world.isVoter = (seat) => seat === a
    world.run()
    expect([world.map.rows.size, world.map.members.length]).toEqual([0, 5])
    world.isVoter = () => false
    world.run()
    expect([world.map.before, world.map.members.length]).toEqual([undefined, 4])
  })

  it('a dead node replaced: its rows move without it', () => {
    const world = worldOf(grown, { replace: [{ old: 'b:1', by: 'd:1' }] }, { down: ['b'] })
    world.run()
    expect([world.arrived, world.map.rows.size]).toEqual([1_024, 0])
  })

  it('a replica is lost while others move: its row goes first, even at the limit', () => {
    const five = joined(makeMap('abcde'), makeMember('f'), makeMember('g'))
    const world = worldOf(five, { add: ['f:1'] }, { rowsMovingMax: 16 })
    while (world.step() !== undefined);
    expect(stagesOf(world).copying).toBe(12)
    const a = world.seat('a')
    world.fail(a)
    const rows = world.step()!.rows!
    expect(rows).toHaveLength(4)
    expect(rows.every(([, { holders }]) => holders.includes(a))).toBe(true)
  })

  it('a newcomer falls silent: its rows return to copying, and resume when it is back', () => {
    const world = worldOf(grown, { add: ['d:1'] }, { rowsMovingMax: 128 })
    while (world.step() !== undefined);
    world.report(world.work())
    world.step()
    expect(stagesOf(world).joining).toBe(96)
    world.fail(world.seat('d'))
    world.wait(4_999)
    expect(world.step()).toBeUndefined()
    world.wait(1)
    world.step()
    expect(stagesOf(world)).toMatchObject({ copying: 96, joining: 0 })
    expect(world.step()).toBeUndefined()
    world.wait(5_000)
    world.step()
    expect(stagesOf(world)).toMatchObject({ copying: 0, joining: 0 })
    expect(world.step()).toBeUndefined()
    world.heal()
    world.run()
    expect(world.map.rows.size).toBe(0)
  })

  it('cancelled: running moves are reverted immediately, and finished ones move back', () => {
    const world = worldOf(grown, { add: ['d:1'] }, { rowsMovingMax: 64 })
    while (world.arrived < 100) {
      world.step()
      world.report(world.work())
    }
    const arrived = world.arrived
    world.commit(cancelChange(world.map))
    world.step()
    expect(world.map.rows.size).toBe(arrived)
    world.run()
    expect([world.arrived, world.map.rows.size, world.map.before]).toEqual([
      2 * arrived,
      0,
      undefined,
    ])
  })

  it.each([
    [1, 3],
    [3, 2],
    [3, 1],
    [2, 4],
  ])('replication factor %d to %d: one replica at a time', (from, to) => {
    const world = worldOf(makeMap('abcde', from), { replicationFactor: to })
    const least = world.distance()
    expect(least).toBeGreaterThanOrEqual(Math.abs(to - from) * 1_024)
    world.run()
    expect([world.arrived, world.map.rows.size]).toEqual([least, 0])
  })

  it('fewer nodes than replicas: another factor needs no move', () => {
    const world = worldOf(makeMap('ab', 3), { replicationFactor: 2 })
    world.run()
    expect([world.arrived, world.map.rows.size]).toEqual([0, 0])
  })

  it('two of three replicas are given up: the row restarts from the remaining one', () => {
    const wish = { remove: ['a:1', 'b:1'], add: ['d:1', 'e:1'], acceptLoss: true }
    const world = worldOf(grown, wish, { down: ['a', 'b'] })
    world.step()
    expect(new Set([...world.map.rows.values()].map(({ holders }) => `${holders}`))).toEqual(
      new Set(['2']),
    )
    world.run()
    expect(world.map.rows.size).toBe(0)
  })

  it('most holders are given up while one was leaving: only members are left in the row', () => {
    const world = worldOf(grown, { replicationFactor: 2 })
    world.step()
    for (const name of ['a', 'b']) world.fail(world.seat(name))
    const wish = { remove: ['a:1', 'b:1'], add: ['d:1'], acceptLoss: true }
    world.commit(planChange(world.map, wish, factsOf(world.map, { down: wish.remove })).change)
    world.run()
    expect(world.map.rows.size).toBe(0)
  })

  it('the node that moves a row: the joiner, else the first next holder that answers', () => {
    const move = { stage: 'joining', joiner: 5, leaver: 0, factor: 3 } as const
    const row = { holders: [0, 1, 2], factor: 3 }
    expect(workerOf({ ...row, move }, () => false)).toBe(5)
    expect(workerOf({ ...row, move: { ...move, joiner: -1 } }, () => true)).toBe(1)
    expect(workerOf({ ...row, move: { ...move, joiner: -1 } }, (seat) => seat !== 1)).toBe(2)
    expect(workerOf(row, () => true)).toBe(-1)
  })

  it('a row is lost once a majority of its holders may be gone with a write', () => {
    const lostFrom = [1, 2, 3, 4, 5].map((factor) => {
      const holders = Array.from({ length: factor }, (_, seat) => seat)
      return [...holders, factor].findIndex((gone) =>
        isLost({ holders, factor }, (seat) => seat < gone),
      )
    })
    expect(lostFrom).toEqual([1, 2, 2, 3, 3])
  })
})
