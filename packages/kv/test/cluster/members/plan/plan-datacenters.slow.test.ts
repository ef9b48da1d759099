import { type ClusterMap, type MembersRequest, schemeOf } from '@cassiopeia/protocol'
import { judgeDeparture } from '../../../../src/cluster/members/departure'
import { isFulfilled } from '../../../../src/cluster/members/plan/fulfilled'
import { acceptLossCommand } from '../../../../src/cluster/members/plan/losses'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { PlanProgressCount } from '../../../../src/cluster/members/plan/plan-progress'
import { targetChange } from '../../../../src/cluster/members/plan/plan-target'
import { replicasOf } from '../../../../src/cluster/members/plan/replications'
import { GoalRows } from '../../../../src/cluster/topology/goal-rows'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { factsOf, foundMap, joined, makeMember } from '../support'
import {
  begin,
  holders,
  nodes,
  PARTITIONS,
  plan,
  schemes,
  settle,
  withKeyspace,
} from './plan-support'

const EAST = ['a:1', 'b:1', 'c:1', 'd:1']
const ADD_WEST = { add: ['west'], factors: { west: 3 }, home: ['east'] }

const one = joined(foundMap(nodes('abcd', 'east'), 3), ...nodes('wxyz', 'west'))
const two = settle(begin(one, ADD_WEST))
const onlyWest = replicasOf(schemeOf({ west: 2 }, ['west']))

describe('plan: datacenters', () => {
  it('one is added: the first stays as it is, and one copy crosses the link', () => {
    const planned = plan(one, ADD_WEST).plan
    expect(schemes(two)).toEqual(['east=3 (home), west=3'])
    expect(two.placement).toEqual(one.placement)
    expect(planned).toMatchObject({ replicas: 3 * PARTITIONS, leastReplicas: 3 * PARTITIONS })
    expect(planned.datacenters).toMatchObject([
      { datacenter: 'east', isHome: true, bytes: 0 },
      { datacenter: 'west', bytes: 12_000 * PARTITIONS, remoteBytes: 4_000 * PARTITIONS },
    ])
    expect(planned.slower).toEqual(
      ['EACH_QUORUM', 'ALL'].map((level) => ({
        datacenter: 'east',
        level,
        nowMs: 0.2,
        thenMs: 80,
      })),
    )
  })

  it('the home moves: no replica moves, and the plan lists what becomes slower', () => {
    const { change, plan: planned } = plan(two, { home: ['west'] })
    expect([planned.replicas, change.tables]).toEqual([0, undefined])
    expect(planned.slower).toMatchObject([{ datacenter: 'east', level: 'QUORUM' }])
  })

  it('a node of one is drained: the table of the other stays', () => {
    const next = begin(two, { drain: ['w:1'] })
    expect(next.tables![0]).toEqual(two.tables![0])
    expect(next.tables![1]).not.toEqual(two.tables![1])
  })

  it('one is drained: its table goes', () => {
    const requested = { drain: ['west'], factors: { west: 0 } }
    const draining = begin(two, requested)
    const left = settle(draining)
    expect(left.tables).toEqual(two.tables!.slice(0, 1))
    const results = [two, draining, left].map((map) => isFulfilled(map, requested, two.epoch))
    expect(results).toEqual([false, true, true])
  })

  it('data is spread already: the first scheme names all', () => {
    const spread = foundMap([...nodes('abc', 'east'), ...nodes('xy', 'west')], 3)
    expect(() => plan(spread, { factors: { west: 2 } })).toThrow('all that hold data, also east')
    const factors = { east: 3, west: 2 }
    expect(schemes(begin(spread, { factors }))).toEqual(['east=3 (home), west=2 (home)'])
    const begun = begin(spread, { factors, home: ['east'] })
    expect(new Set(holders(begun).map(String))).toEqual(new Set(['a:1,b:1,c:1,x:1,y:1']))
    expect(() => cancelChange(begun)).toThrow('cannot be undone')
  })

  it.each<[MembersRequest, string]>([
    [{ factors: { wset: 3 } }, 'Datacenters: east, north, west'],
    [{ home: ['West'] }, 'Datacenters: east, north, west'],
    [{ lost: ['__proto__'] }, 'Datacenters: east, north, west'],
    [{ drain: ['wset'] }, 'Datacenters: east, north, west'],
    [{ replicationFactor: 2 }, 'as in --rf east=2,west=2'],
    [
      { drain: ['west'] },
      'RF 3 needs 3 nodes in west, 0 would be left: add one, or give --rf west=0',
    ],
    [{ factors: { west: 5 } }, 'RF 5 needs 5 nodes in west, 4 would be left'],
    [{ factors: {} }, 'names no datacenter'],
    [{ factors: { west: 1.5 } }, 'a whole number from 0 to 31'],
    [{ factors: { west: 30 } }, 'up to 33 replicas'],
    [{ factors: { east: 0 } }, 'name one of west with --home'],
    [{ factors: { east: 0, west: 0 } }, 'no datacenter would have replicas'],
    [{ factors: { west: 0 }, home: ['west'] }, 'west has no replicas'],
    [{ factors: { west: 3 }, home: ['east'] }, 'nothing would change'],
    [{ add: ['north'] }, 'as in --rf north=1'],
    [{ add: ['n:1'] }, 'north is a new datacenter'],
    [{ replace: [{ old: 'a:1', by: 'n:1' }] }, 'n:1 is in north: it cannot replace a:1'],
    [{ place: [{ node: 'a:1', datacenter: 'west' }] }, 'permanent'],
    [{ lost: ['east'], home: ['west'], acceptLoss: true }, 'east still answers'],
    [{ factors: [3] } as never, "'factors' has the wrong type"],
  ])('%j: is refused', (requested, message) => {
    expect(() => plan(joined(two, ...nodes('n', 'north')), requested)).toThrow(message)
  })

  it('--place: corrects names, moves data only for racks, and can be cancelled', () => {
    const place = (rack?: string) =>
      ['a:1', 'b:1'].map((node) => ({ node, datacenter: 'north', ...(rack && { rack }) }))
    expect(plan(one, { place: place() }).plan.replicas).toBe(0)
    const placed = begin(one, { place: place('same') })
    expect(holders(placed).some((row) => row.includes('a:1') && row.includes('b:1'))).toBe(false)
    expect(isFulfilled(placed, { place: place('same') }, one.epoch)).toBe(true)
    const { members, placement } = applyChange(placed, cancelChange(placed))
    expect([members, placement]).toEqual([one.members, one.placement])
  })

  it('progress: is counted by datacenter and step, and includes schemes', () => {
    const begun = begin(one, ADD_WEST)
    const { holders: all, scheme } = new GoalRows(two, two.seats).rowOf(0)
    const filled = { holders: all, factor: 3, scheme: schemeOf({ east: 3 }, ['east']) }
    expect(
      new PlanProgressCount().of(applyChange(begun, { epoch: begun.epoch, rows: [[0, filled]] })),
    ).toMatchObject({
      total: 4 * PARTITIONS,
      done: 3,
      steps: [
        { datacenter: 'west', step: 'fill', partitions: PARTITIONS - 1 },
        { datacenter: 'west', step: 'prove', partitions: 1 },
      ],
    })
    const move = { stage: 'joining', joiner: -1, leaver: -1, factor: 3, scheme: scheme! } as const
    const counting = applyChange(begun, { epoch: begun.epoch, rows: [[0, { ...filled, move }]] })
    expect(new PlanProgressCount().of(counting).steps![1]).toMatchObject({
      step: 'count',
      partitions: 1,
    })
  })
})

describe('plan: keyspaces', () => {
  const narrow = withKeyspace(one, 'cache', { replicationFactor: 1 })
  const mixed = withKeyspace(narrow, 'wide', { replicationFactor: 4 })

  it('a wider and a narrower one are created and purged: no other moves', () => {
    expect([narrow.rows.size, mixed.rows.size]).toEqual([0, 0])
    expect(holders(mixed)).toEqual(holders(one))
    const purged = applyChange(mixed, {
      epoch: mixed.epoch,
      ...targetChange(mixed, { keyspaces: [] }),
    })
    expect([purged.rows.size, holders(purged)]).toEqual([0, holders(one)])
  })

  it('--rf: moves only keyspace 0', () => {
    const next = begin(mixed, { replicationFactor: 2 })
    expect(Math.max(...next.rows.keys())).toBe(PARTITIONS - 1)
  })

  it('their sizes are known: an empty one adds no bytes to the figures', () => {
    const facts = { ...factsOf(mixed, { cellBytes: 3_000 }), keyspaceBytes: new Map([[0, 77]]) }
    expect(planChange(mixed, { replicationFactor: 4 }, facts).plan.bytes).toBe(4_000)
  })

  it('a node is replaced: its heir gets its partitions in each, and nothing else moves', () => {
    const grown = joined(mixed, makeMember('e', { datacenter: 'east', rack: 'a' }))
    const begun = begin(grown, { replace: [{ old: 'a:1', by: 'e:1' }] })
    for (const name of ['cache', 'default', 'wide']) {
      const wanted = holders(mixed, name).map((row) => row.map((n) => n.replace('a', 'e')).sort())
      expect(holders(begun, name)).toEqual(wanted)
    }
  })

  it('a node is added: each gets its share, and cancelling restores the table', () => {
    const grown = joined(mixed, ...nodes('e', 'east'))
    const begun = begin(grown, { add: ['e:1'] })
    const shares = ['cache', 'default', 'wide'].map(
      (name) => holders(begun, name).filter((row) => row.includes('e:1')).length / PARTITIONS,
    )
    expect(shares.map((share) => share.toFixed(1))).toEqual(['0.2', '0.6', '0.8'])
    const created = withKeyspace(begun, 'later', { replicationFactor: 2 })
    const back = applyChange(created, cancelChange(created))
    for (const name of ['cache', 'default', 'wide']) {
      expect(holders(back, name)).toEqual(holders(mixed, name))
    }
    expect(holders(back, 'later').flat()).not.toContain('e:1')
  })

  it('too few nodes would be left for one: the refusal names it', () => {
    expect(() => plan(mixed, { drain: ['a:1'] })).toThrow(
      'keyspace wide needs 4 nodes, 3 would be left: add nodes, or first type: cassio keyspace wide --rf 3',
    )
    expect(() => plan(narrow, { remove: ['a:1'] }, ['a:1'])).toThrow('0 of 1 replica left')
  })

  it('the first scheme: all get one, and cancelling leaves them in the first datacenter', () => {
    const begun = begin(mixed, ADD_WEST)
    expect(schemes(begun)).toEqual([
      'east=3 (home), west=3',
      'east=1 (home), west=1',
      'east=4 (home), west=3',
    ])
    expect(plan(mixed, ADD_WEST).plan.notes).toContain('keyspace cache gets east=1 (home), west=1')
    const back = applyChange(begun, cancelChange(begun))
    expect(schemes(back)).toEqual(['east=3 (home)', 'east=1 (home)', 'east=4 (home)'])
    expect(back.placement).toEqual(mixed.placement)
    expect(() => cancelChange(back)).toThrow('being cancelled already')
  })

  it('one still uses a datacenter: that cannot be drained', () => {
    const requested = { drain: ['west'], factors: { west: 0 } }
    expect(() => plan(withKeyspace(two, 'local', onlyWest), requested)).toThrow(
      'first type: cassio keyspace local --rf west=0',
    )
    expect(() =>
      plan(withKeyspace(two, 'old', { ...onlyWest, isDropped: true }), requested),
    ).toThrow('cassio keyspace old --purge')
  })
})

describe('plan: a lost datacenter', () => {
  const requested = { lost: ['east'], home: ['west'], acceptLoss: true }
  const verdict = (map: ClusterMap, now: ClusterMap) =>
    judgeDeparture(
      { nodeId: makeMember('a').id, map, hasHandedOver: false },
      { map: now, isMoving: false },
    ).do

  it('--recover has removed its nodes: they keep their data until the loss is accepted', () => {
    const westHome = settle(begin(two, { home: ['west'] }))
    const members = westHome.members.filter(({ datacenter }) => datacenter === 'west')
    expect(verdict(westHome, applyChange(westHome, { epoch: westHome.epoch, members }))).toBe(
      'wait',
    )
  })

  it('the loss is not accepted: the refusal says since when, and to stop its nodes', () => {
    expect(() => plan(two, { ...requested, acceptLoss: false }, EAST)).toThrow(
      /nothing has arrived from east for 1m 30s.*nodes are stopped.*--accept-loss/,
    )
    expect(() => plan(two, { lost: ['west'] }, ['w:1', 'x:1', 'y:1', 'z:1'])).toThrow(
      '--accept-loss',
    )
  })

  it('it was the home: every keyspace gets another, and there is no way back', () => {
    const both = withKeyspace(two, 'both', replicasOf(schemeOf({ east: 3, west: 1 }, ['east'])))
    const map = withKeyspace(both, 'only', replicasOf(schemeOf({ east: 2 }, ['east'])))
    const begun = begin(map, requested, EAST)
    expect(schemes(begun)).toEqual(['west=3 (home)', 'west=1 (home)', 'west=2 (home)'])
    expect(plan(map, requested, EAST).plan.lost).toMatch(
      /^all keys of keyspace only are lost.*; all keys of keyspaces default, both may lack/,
    )
    expect([map, begun].map((each) => isFulfilled(each, requested, 1))).toEqual([false, true])
    expect(() => cancelChange(begun)).toThrow('the nodes of east have left')
    // Only these nodes have the keyspace `only`.
    expect(verdict(map, settle(begun))).toBe('refuse')
  })

  it('a node of it returns: its data may be deleted', () => {
    expect(verdict(two, settle(begin(two, requested, EAST)))).toBe('erase')
  })

  it('--recover has removed some or all of it: the advice is a change that is accepted', () => {
    for (const gone of [EAST.slice(1), EAST]) {
      const members = two.members.filter(({ address }) => !gone.includes(address))
      const recovered = applyChange(two, { epoch: two.epoch, members })
      const isWhole = gone === EAST
      expect(acceptLossCommand(recovered)).toContain(
        isWhole ? '--lost east --home west' : '--rf east=1,west=3',
      )
      expect(() => withKeyspace(recovered, 'new', onlyWest)).toThrow('first type: cassio members')
      const advised = isWhole ? requested : { factors: { east: 1, west: 3 }, acceptLoss: true }
      expect(plan(recovered, advised).plan.lost).toBeDefined()
    }
  })
})
