import {
  type ClusterMap,
  decodeClusterMap,
  decodeMapChange,
  encodeClusterMap,
  encodeMapChange,
  encodeMapForClients,
  type MembersRequest,
} from '@cassiopeia/protocol'
import { holdsNothing, judgeDeparture } from '../../../src/cluster/members/departure'
import { planChange } from '../../../src/cluster/members/plan/plan'
import { afterLostVoters, applyChange } from '../../../src/cluster/topology/map-change'
import { arrive, factsOf, joined, makeMap, makeMember } from './support'

const idOf = (name: string) => makeMember(name).id

/** Returns node a's decision for its last map `own`, when the cluster has these members by now. */
function verdict(own: ClusterMap, names: string, now: Partial<ClusterMap> = {}, more = {}) {
  const { isMoving = false, hasHandedOver = false } = more as Record<string, boolean>
  const map = {
    ...makeMap(names, 1),
    clusterId: own.clusterId,
    epoch: 9,
    lossMark: 'a loss',
    ...now,
  }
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

describe('departure: other members have left since', () => {
  const five = makeMap('abcde')
  const old = { ...five, featureLevel: 9 }
  const raised = (map: ClusterMap) => applyChange(map, { epoch: map.epoch, featureLevel: 10 })
  const LOSS = { remove: ['a:1', 'b:1'], acceptLoss: true }

  function begun(map: ClusterMap, request: MembersRequest): ClusterMap {
    const { change } = planChange(map, request, factsOf(map, { down: request.remove ?? [] }))
    return applyChange(map, decodeMapChange(encodeMapChange(change), map))
  }
  const changed = (map: ClusterMap, request: MembersRequest) => arrive(begun(map, request))
  const inGoodOrder = (map: ClusterMap, leave: MembersRequest = { drain: ['b:1'] }) =>
    changed(changed(map, { remove: ['a:1'] }), leave)

  /** Node a reads its own map from disk, and gets the present one as a client. */
  function judge(own: ClusterMap, now: ClusterMap) {
    const map = decodeClusterMap(encodeClusterMap(own))
    const cluster = { map: decodeClusterMap(encodeMapForClients(now)), isMoving: false }
    return judgeDeparture({ nodeId: idOf('a'), map, hasHandedOver: false }, cluster).do
  }

  it('no loss was accepted: the data is deleted', () => {
    expect(judge(five, inGoodOrder(five))).toBe('erase')
    expect(judge(five, inGoodOrder(five, { remove: ['b:1'], acceptLoss: true }))).toBe('erase')
    expect(judge(raised(old), inGoodOrder(raised(old)))).toBe('erase')
  })

  it('a loss was accepted: the data stays, even if the last map has that change', () => {
    expect(judge(five, changed(five, LOSS))).toBe('refuse')
    expect(judge(begun(five, LOSS), changed(five, LOSS))).toBe('refuse')
  })

  it('a loss was accepted at a feature level that does not record it: the data stays', () => {
    const lost = changed(old, LOSS)
    expect(lost.lossMark).toBeUndefined()
    expect([judge(old, lost), judge(old, raised(lost))]).toEqual(['refuse', 'refuse'])
  })

  it('voters were lost: the data stays, even if both sides have recovered', () => {
    const recovered = (map: ClusterMap, voter: string) =>
      afterLostVoters(map, { epoch: map.epoch, voters: [idOf(voter)] })
    const now = inGoodOrder(recovered(five, 'c'))
    expect([judge(five, now), judge(recovered(five, 'a'), now)]).toEqual(['refuse', 'refuse'])
    expect(judge(raised(old), inGoodOrder(raised(recovered(old, 'c'))))).toBe('refuse')
    expect(judge(recovered(five, 'c'), now)).toBe('erase')
  })
})
