import {
  type ClusterMap,
  type DatacenterFactors,
  decodeClusterMap,
  encodeClusterMap,
  schemeOf,
} from '@cassiopeia/protocol'
import { findKeyspaceProblems } from '../../../../src/cluster/health/keyspace-problems'
import { editKeyspaces } from '../../../../src/cluster/members/edit-keyspaces'
import { describeKeyspaces } from '../../../../src/cluster/members/keyspace-forms'
import { cancelChange } from '../../../../src/cluster/members/plan/plan'
import { replicasOf } from '../../../../src/cluster/members/plan/replications'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { foundMap, joined } from '../support'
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

const EAST = ['a:1', 'b:1']
const LOST = { lost: ['east'], home: ['west'], acceptLoss: true }

const founded = joined(foundMap(nodes('ab', 'east'), 2), ...nodes('xy', 'west'))
const two = settle(begin(founded, { add: ['west'], factors: { west: 2 }, home: ['east'] }))
const shop = withKeyspace(two, 'shop', replicasOf(schemeOf({ east: 2, west: 1 }, ['east'])))
const whole = withKeyspace(shop, 'local', replicasOf(schemeOf({ west: 1 }, ['west'])))
const lost = decodeClusterMap(encodeClusterMap(settle(begin(whole, LOST, EAST))))

function add(map: ClusterMap, names: string, datacenter = 'east'): ClusterMap {
  const requested = { add: [datacenter], factors: { [datacenter]: 1 }, home: ['west'] }
  return begin(joined(map, ...nodes(names, datacenter)), requested)
}

function withFactors(map: ClusterMap, factors: DatacenterFactors): ClusterMap {
  return applyChange(map, editKeyspaces(map, { action: 'change', name: 'shop', factors }).change!)
}

const lostFactorsOf = (map: ClusterMap) => describeKeyspaces(map)[1]!.lostFactors
const problemsOf = (map: ClusterMap) =>
  findKeyspaceProblems(map).map(({ message, advice }) => `${message}. ${advice}`)

describe('lost replicas', () => {
  test('the datacenter returns: only keyspaces that had replicas there get them back', () => {
    expect([lostFactorsOf(lost), problemsOf(lost)]).toEqual([{ east: 2 }, []])
    const back = add(lost, 'cd')
    expect(schemes(back).slice(1)).toEqual(['east=2, west=1 (home)', 'west=1 (home)'])
    expect([lostFactorsOf(back), problemsOf(back)]).toEqual([undefined, []])
  })

  test('it returns without --home: it decides at QUORUM again, in each of its keyspaces', () => {
    const back = begin(joined(lost, ...nodes('cd', 'east')), {
      add: ['east'],
      factors: { east: 2 },
    })
    expect(schemes(back)).toEqual([
      'east=2 (home), west=2 (home)',
      'east=2 (home), west=1 (home)',
      'west=1 (home)',
    ])
  })

  test('the return is cancelled: the keyspace waits for the next one', () => {
    const back = add(lost, 'cd')
    const cancelled = settle(applyChange(back, cancelChange(back)))
    expect([schemes(cancelled), lostFactorsOf(cancelled)]).toEqual([schemes(lost), { east: 2 }])
  })

  test('it is added without a factor: is refused, or the default keyspace would stay out', () => {
    expect(() => plan(joined(lost, ...nodes('cd', 'east')), { add: ['east'] })).toThrow(
      'as in --rf east=2',
    )
  })

  test('too few nodes return: a problem until the others follow, also after a second loss', () => {
    const half = settle(add(lost, 'c'))
    expect(problemsOf(half)).toEqual([expect.stringContaining('only 1 of its 2 replicas in east')])
    expect(problemsOf(withFactors(half, { east: 1 }))).toEqual([])
    expect(schemes(add(half, 'd'))[1]).toBe('east=2, west=1 (home)')
    expect(lostFactorsOf(begin(half, LOST, ['c:1']))).toEqual({ east: 2 })
  })

  test('a single number for --rf: ends the wait only where the keyspace has replicas', () => {
    const edit = { action: 'change', name: 'shop', replicationFactor: 1 } as const
    expect(editKeyspaces(lost, edit).change).toBeUndefined()
    const half = settle(add(lost, 'c'))
    const { change } = editKeyspaces(half, edit)
    const chosen = change ? applyChange(half, change) : half
    expect([problemsOf(chosen), schemes(add(chosen, 'd'))[1]]).toEqual([
      [],
      'east=1, west=1 (home)',
    ])
  })

  test('a datacenter of another name takes its place: a problem, which both commands end', () => {
    const north = settle(add(lost, 'mn', 'north'))
    expect(problemsOf(north)).toEqual([
      'keyspace shop has lost its replicas in east, and has none in north. ' +
        'Type: cassio keyspace shop --rf north=2. ' +
        'To leave it as it is: cassio keyspace shop --rf east=0.',
    ])
    expect(problemsOf(withFactors(north, { north: 2 }))).toEqual([])
    expect(problemsOf(withFactors(north, { east: 0 }))).toEqual([])
  })

  test('the keyspace changes meanwhile: only a factor for the lost datacenter ends the wait', () => {
    expect(lostFactorsOf(withFactors(lost, { west: 2 }))).toEqual({ east: 2 })
    expect(schemes(add(withFactors(lost, { east: 0 }), 'cd'))[1]).toBe('west=1 (home)')
    expect(() => withFactors(lost, { east: 1 })).toThrow("there is no datacenter 'east'")
    expect(() => withFactors(lost, { esat: 0 })).toThrow("there is no datacenter 'esat'")
  })
})

describe('plan: losses by keyspace', () => {
  test('a datacenter had all replicas of some: plan and refusal name them', () => {
    const old = { ...replicasOf(schemeOf({ west: 1 }, ['west'])), isDropped: true } as const
    const losing = (acceptLoss: boolean) =>
      plan(withKeyspace(whole, 'old', old), { lost: ['west'], acceptLoss }, ['x:1', 'y:1']).plan
    const emptied = 'all keys of keyspaces local, old (dropped) are lost'
    expect(() => losing(false)).toThrow(emptied)
    const planned = losing(true)
    expect(planned.lost).toContain(emptied)
    expect(planned.notes).toContainEqual(
      expect.stringContaining('keyspace local starts again empty, with east=1 (home)'),
    )
  })

  test('a node had the only replica of some keys: their share is that of their keyspace', () => {
    const three = foundMap(nodes('abcd', 'east'), 3)
    const map = withKeyspace(three, 'cache', { replicationFactor: 1 })
    const held = holders(map, 'cache').filter(([node]) => node === 'a:1').length
    expect(plan(map, { remove: ['a:1'], acceptLoss: true }, ['a:1']).plan.lost).toBe(
      `${Math.round((100 * held) / PARTITIONS)}% of the keys of keyspace cache are lost, ` +
        'as no replica of them is left',
    )
  })
})
