import { type ClusterMap, FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { MEMBERS_MAX } from '../../../src/base/common/members-max'
import { joinedMap } from '../../../src/cluster/members/join'
import { applyChange } from '../../../src/cluster/topology/map-change'
import { joined, makeMap, makeMember } from './support'

test('join: the cluster has the most members: a newcomer is told the limit, a member may move', () => {
  const small = makeMap('abc')
  const mapOf = (count: number) => {
    const more = Array.from({ length: count - 3 }, (_, index) => makeMember(`${index}`))
    return { ...small, members: [...small.members, ...more] }
  }
  const join = (count: number, who = makeMember('new')) =>
    joinedMap(mapOf(count), { ...who, featureLevelMax: FEATURE_LEVEL_MAX }, () => undefined)
  expect(join(MEMBERS_MAX - 1)?.members).toHaveLength(MEMBERS_MAX)
  expect(() => join(MEMBERS_MAX)).toThrow('has 1000 members, and 1000 is the limit: remove one')
  expect(join(MEMBERS_MAX, makeMember('a', { address: 'a:2' }))?.members).toHaveLength(MEMBERS_MAX)
})

describe('join: a member without a share has the address', () => {
  const at = (name: string) => makeMember(name, { address: 'c:1' })
  const map = joined(makeMap('abc'), at('x'))
  const [c, x, y] = [...'cxy'].map((name) => at(name).id)
  function idsAfter(before: ClusterMap, name: string, liveAt?: string) {
    const who = { ...at(name), featureLevelMax: FEATURE_LEVEL_MAX }
    const { members } = joinedMap(before, who, (id) => (id === x ? liveAt : undefined))!
    return members!.filter(({ address }) => address === 'c:1').map(({ id }) => id)
  }

  it('it is dead: a new node displaces it, but not the member with data', () => {
    expect(idsAfter(map, 'y')).toEqual([c, y])
  })

  it('it answers there: the new node must wait', () => {
    expect(() => idsAfter(map, 'y', 'c:1')).toThrow('which answers')
  })

  it('it has moved, or members have swapped addresses: it stays', () => {
    expect(idsAfter(map, 'y', 'x:1')).toContain(x)
    expect(idsAfter(map, 'a')).toContain(x)
  })

  it('it still holds a replica after a cancel: it stays', () => {
    const row = { holders: [0, 1, map.seats.indexOf(x!)], factor: 3 }
    expect(idsAfter(applyChange(map, { epoch: map.epoch, rows: [[0, row]] }), 'y')).toContain(x)
  })
})
