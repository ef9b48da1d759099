import { FEATURE_LEVEL_MAX } from '@cassiopeia/protocol'
import { MEMBERS_MAX } from '../../../src/base/common/members-max'
import { joinedMap } from '../../../src/cluster/members/join'
import { makeMap, makeMember } from './support'

test('join: the cluster has the most members: a newcomer is told the limit, a member may move', () => {
  const small = makeMap('abc')
  const mapOf = (count: number) => {
    const more = Array.from({ length: count - 3 }, (_, index) => makeMember(`${index}`))
    return { ...small, members: [...small.members, ...more] }
  }
  const join = (count: number, who = makeMember('new')) =>
    joinedMap(mapOf(count), { ...who, featureLevelMax: FEATURE_LEVEL_MAX }, () => false)
  expect(join(MEMBERS_MAX - 1)?.members).toHaveLength(MEMBERS_MAX)
  expect(() => join(MEMBERS_MAX)).toThrow('has 1000 members, and 1000 is the limit: remove one')
  expect(join(MEMBERS_MAX, makeMember('a', { address: 'a:2' }))?.members).toHaveLength(MEMBERS_MAX)
})
