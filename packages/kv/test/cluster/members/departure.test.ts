import type { ClusterMap } from '@cassiopeia/protocol'
import { holdsNothing, judgeDeparture } from '../../../src/cluster/members/departure'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { joined, makeMap, makeMember } from './support'

const idOf = (name: string) => makeMember(name).id

/** Returns node a's decision for its last map `own`, when the cluster has these members by now. */
function verdict(own: ClusterMap, names: string, now: Partial<ClusterMap> = {}, more = {}) {
  const { isMoving = false, hasHandedOver = false } = more as Record<string, boolean>
  const map = { ...makeMap(names, 1), clusterId: own.clusterId, epoch: 9, ...now }
  return judgeDeparture({ nodeId: idOf('a'), map: own, hasHandedOver }, { map, isMoving }).do
}

test('departure: data is deleted only if the cluster has all of it', () => {
  const own = makeMap('abcd')
  const handedOver = { hasHandedOver: true }
  expect({
    alone: verdict(own, 'bcd'),
    stillMember: verdict(own, 'abcd', {}, handedOver),
    oldAnswer: verdict(own, 'bcd', { epoch: 1 }, handedOver),
    otherCluster: verdict(own, 'bcd', { clusterId: 'other' }, handedOver),
    rebuilding: verdict(own, 'bcd', {}, { isMoving: true }),
    recovered: verdict(own, 'bcd', { placement: own.placement }),
    withAnother: verdict(own, 'cde'),
    drainedWithAnother: verdict(own, 'cde', {}, { ...handedOver, isMoving: true }),
    onlyReplica: verdict(makeMap('abcd', 1), 'bcd'),
    oneOfTwo: verdict(makeMap('abcd', 2), 'bcd'),
  }).toEqual({
    alone: 'erase',
    stillMember: 'stay',
    oldAnswer: 'wait',
    otherCluster: 'refuse',
    rebuilding: 'wait',
    recovered: 'wait',
    withAnother: 'refuse',
    drainedWithAnother: 'erase',
    onlyReplica: 'refuse',
    oneOfTwo: 'erase',
  })
})

test('departure: the node was joining a row: it counts as one of the next holders', () => {
  const idle = joined(makeMap('bcd'), makeMember('a'))
  const [a, b, c, d] = [...'abcd'].map((name) => idle.seats.indexOf(idOf(name)))
  const move = { stage: 'joining', joiner: a!, leaver: d!, factor: 3 } as const
  const row = { holders: [b!, c!, d!], factor: 3, move }
  const own = applyChange(idle, { epoch: idle.epoch, rows: [[0, row]] })
  expect([idle, own].map((map) => holdsNothing(map, idOf('a')))).toEqual([true, false])
  expect([verdict(own, 'bcd'), verdict(own, 'cde')]).toEqual(['erase', 'refuse'])
})
