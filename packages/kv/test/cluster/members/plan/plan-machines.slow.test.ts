import type { ClusterMap, MembersRequest } from '@cassiopeia/protocol'
import { replicaSettings } from '../../../../../tables/src/schema/keyspace-replicas'
import { isFulfilled } from '../../../../src/cluster/members/plan/fulfilled'
import { acceptLossCommand } from '../../../../src/cluster/members/plan/losses'
import { cancelChange, planChange } from '../../../../src/cluster/members/plan/plan'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { restarted, targetHosts, withLane } from '../machine-support'
import { factsOf, foundMap, joined, makeMap, makeMember } from '../support'
import { begin, holders, plan, settle, withKeyspace } from './plan-support'

/** Machine h has the address h:1, and its lanes h:2, h:3 and so on. */
function withCores(map: ClusterMap, hosts: string, cores: number): ClusterMap {
  return [...hosts].reduce((next, host) => restarted(next, makeMember(host).id, cores), map)
}

function clusterOf(hosts: string, factor = 3): ClusterMap {
  return settle(begin(withCores(makeMap(hosts, factor), hosts, 4), { add: [...hosts] }))
}

function phases({ members }: ClusterMap, host: string): string {
  const own = members.filter(({ address }) => address.startsWith(`${host}:`))
  own.sort((a, b) => a.address.localeCompare(b.address))
  return own.map(({ phase = 'share' }) => phase).join(' ')
}

/** Begins a change, and checks that a repeat of it would be recognised. */
function change(map: ClusterMap, request: MembersRequest, down: string[] = []): ClusterMap {
  const next = begin(map, request, down)
  const fulfilled = [map, next, settle(next)].map((each) => isFulfilled(each, request, map.epoch))
  expect(fulfilled).toEqual([false, true, true])
  return next
}

const at = (map: ClusterMap, address: string) => map.members.find((m) => m.address === address)!
const cancel = (map: ClusterMap) => applyChange(map, cancelChange(map))
const H_LANES = ['h:2', 'h:3', 'h:4', 'h:5']
const FOUR = clusterOf('hijk')

describe('plans with machines', () => {
  it('replace: a lane has joined the lost machine at the same address: says how to free it', () => {
    const before = withCores(makeMap('hij'), 'h', 2)
    const [old, stray] = [at(before, 'h:2').id, at(before, 'h:3').id]
    const heir = { ...makeMember('z'), address: 'h:2', lane: 0, cores: 2 }
    const [map, request] = [joined(before, heir), { replace: [{ old, by: heir.id }] }]
    expect(() => plan(map, request)).toThrow(`--drain ${stray.slice(0, 8)}`)
    const rejoined = withLane(settle(begin(map, { drain: [stray] })), heir, 1)
    expect(phases(begin(rejoined, request), 'h')).toBe('share share')
  })

  it('add: more or fewer cores: data moves only between the lanes of a machine', () => {
    const plain = withKeyspace(makeMap('hijkl'), 'cache', { replicationFactor: 1 })
    const ready = withCores(plain, 'hi', 4)
    const figures = plan(ready, { add: ['h:1', 'i'] }).plan
    expect(figures.leastReplicas).toBe(figures.replicas)
    const up = settle(change(ready, { add: ['h:1', 'i'] }))
    expect(targetHosts(up)).toEqual(targetHosts(plain))
    expect(() => plan(up, { add: ['h'] })).toThrow('h:1 has its share already')
    const down = change(withCores(up, 'hi', 1), { add: ['h', 'i'] })
    expect(phases(down, 'h')).toBe('share draining draining draining')
    expect(down.placement).toEqual(plain.placement)
    expect(cancel(down).placement).toEqual(up.placement)
    expect(isFulfilled(settle(down), { drain: ['h:1'] }, up.epoch)).toBe(false)
  })

  it('add: a lane has not joined: refused', () => {
    const map = withCores(makeMap('hij'), 'h', 4)
    const members = map.members.filter(({ lane }) => lane !== 2)
    expect(() => plan({ ...map, members }, { add: ['h'] })).toThrow('lane 2 of h:1 has not joined')
  })

  it.each([[['h']], [['H:1']], [['h:4']], [H_LANES], [[at(FOUR, 'h:3').id]]])(
    'drain and remove: %j means the whole machine',
    (names) => {
      expect(phases(change(FOUR, { drain: names }), 'h')).toBe(
        'draining draining draining draining',
      )
      expect(phases(change(FOUR, { remove: names }, H_LANES), 'h')).toBe('')
    },
  )

  it('drain: a host with several nodes: all of them leave', () => {
    const twin = makeMember('x', { address: 'h:2' })
    const map = foundMap([...makeMap('hijk').members, twin], 3)
    expect(phases(change(map, { drain: ['h'] }), 'h')).toBe('draining draining')
    expect(() => plan(map, { weights: [{ node: 'h', weight: 2 }] })).toThrow('give its address')
  })

  it('remove: one lane of a running machine: only if it has no share', () => {
    expect(() => plan(FOUR, { remove: ['h:3'] }, ['h:3'])).toThrow(
      'is a lane of h:1, which answers',
    )
    const map = withCores(makeMap('hij'), 'h', 2)
    expect(phases(change(map, { remove: ['h:3'] }, ['h:3']), 'h')).toBe('share')
  })

  it.each([1, 4, 8])(
    'replace: by a machine with %i cores: it gets the same partitions',
    (cores) => {
      const map = withCores(joined(FOUR, makeMember('g')), 'g', cores)
      for (const down of [[], H_LANES]) {
        const next = change(map, { replace: [{ old: 'h', by: 'g:1' }] }, down)
        expect(targetHosts(next)).toEqual(targetHosts(map).map((row) => row.replace('h', 'g')))
      }
    },
  )

  it('replace: a wiped machine is back with other cores: its address names both', () => {
    const map = withCores(joined(FOUR, makeMember('x', { address: 'h:1' })), 'x', 2)
    const next = change(map, { replace: [{ old: 'h:1', by: 'h:1' }] }, H_LANES)
    expect(phases(next, 'h')).toBe('share share')
    expect(targetHosts(next)).toEqual(targetHosts(FOUR))
  })

  it.each(['h:2', 'h:4'])(
    'replace: the lane at %s has lost its directory: nothing else moves',
    (by) => {
      const old = at(FOUR, by)
      const map = withLane(FOUR, old, old.lane!)
      for (const request of [{ replace: [{ old: old.id, by }] }, { add: ['h'] }]) {
        expect(() => plan(map, request, [by])).toThrow('does not answer')
        const next = change(map, request)
        expect(phases(change(next, { drain: [makeMember('h').id] }), 'h')).not.toContain('share')
        expect(next.removed.map(({ id }) => id)).toEqual([old.id])
        expect(holders(next)).toEqual(holders(FOUR))
        expect(() => cancel(next)).toThrow('lanes that have left cannot come back')
        expect(holders(cancel(begin(next, { drain: ['i'] })))).toEqual(holders(FOUR))
      }
    },
  )

  it('weight: one lane is named: all lanes get it', () => {
    const next = change(FOUR, { weights: [{ node: 'h:3', weight: 2 }] })
    expect(H_LANES.map((address) => at(next, address).weight)).toEqual([2, 2, 2, 2])
  })

  it('factors: enough members but too few machines: refused', () => {
    const hint = 'the lanes of a machine count as one node'
    expect(() => plan(FOUR, { drain: ['h', 'i'] })).toThrow('RF 3 needs 3 nodes, 2 would be left')
    expect(() => plan(FOUR, { replicationFactor: 5 })).toThrow(hint)
    expect(() => plan(FOUR, { factors: { d: 5 } })).toThrow(hint)
    expect(() => withKeyspace(FOUR, 'wide', { replicationFactor: 5 })).toThrow(hint)
    expect(() => clusterOf('h', 3)).toThrow(hint)
  })

  it('CREATE KEYSPACE: a single machine: the factor is lowered as on a single node', () => {
    const replication = { factor: 3, factors: new Map(), isByDatacenter: false }
    const settings = replicaSettings(clusterOf('h', 1), replication, undefined, () => {})
    expect(settings).toEqual({ replicationFactor: 1 })
  })

  it('recover: one machine is left for a keyspace with RF 3: the advised command works', () => {
    const map = withKeyspace(clusterOf('hij'), 'shop', { replicationFactor: 3 })
    const members = H_LANES.map((address) => at(map, address))
    const recovered = applyChange(map, { epoch: map.epoch, members })
    expect(acceptLossCommand(recovered)).toBe('cassio members --rf 1 --accept-loss')
    const next = begin(recovered, { replicationFactor: 1, acceptLoss: true })
    expect(holders(next, 'shop')).toEqual(holders(map).map((row) => row.slice(0, 1)))
  })

  it('recover: a machine has lost lane 0: its other lanes keep their partitions', () => {
    const members = FOUR.members.filter(({ address }) => address !== 'h:2')
    const next = begin(applyChange(FOUR, { epoch: FOUR.epoch, members }), { acceptLoss: true })
    expect(holders(next).join()).toBe(holders(FOUR).join().replaceAll('h:2', 'h:3'))
  })

  it('recover: the lanes of the survivor have no share yet: they are not to be added', () => {
    const map = withCores(makeMap('hij'), 'h', 4)
    const members = H_LANES.map((address) => at(map, address))
    expect(acceptLossCommand({ ...map, members })).toBe('cassio members --rf 1 --accept-loss')
  })

  it('free space: enough for each lane but not for all: the plan says so', () => {
    const map = withCores(makeMap('hij'), 'h', 4)
    const planWith = (freeBytes: number) =>
      planChange(
        map,
        { add: ['h'] },
        { ...factsOf(map, { cellBytes: 2 ** 30, freeBytes }), diskReserveBytes: 2 ** 25 },
      ).plan
    expect(planWith(2 ** 29).notes![0]).toMatch(/^h:1 would need .* and has 512.0 MiB free/)
    expect(planWith(2 ** 30).members.every(({ freeThen }) => freeThen === 2 ** 30)).toBe(true)
  })
})
