import { describeHostMajorities } from '../../../../src/cluster/members/plan/host-majorities'
import { foundMap, joined, makeMember } from '../support'
import { begin, plan, settle, withKeyspace } from './plan-support'

/** One node for each of these hosts, all in one rack. */
const nodesOn = (hosts: string, datacenter = 'east') =>
  hosts
    .split(' ')
    .map((host, at) =>
      makeMember(`${datacenter[0]}${at}`, { address: `${host}:${at + 1}`, rack: 'r', datacenter }),
    )

describe('host majorities', () => {
  test.each([
    ['x y z', 3, undefined],
    ['x x x', 3, undefined],
    ['localhost 127.0.0.1 127.0.0.1 [::1]', 3, undefined],
    ['x x y', 1, undefined],
    ['x x y y z', 5, undefined],
    ['x X y', 3, 'x'],
    ['x x y', 2, 'x'],
    ['x x y y z z', 3, 'x, y, z'],
    ['127.0.0.2 127.0.0.2 127.0.0.3', 3, '127.0.0.2'],
  ])('nodes on %s at RF %i: names %s', (hosts, factor, named) => {
    const found = describeHostMajorities(foundMap(nodesOn(hosts), factor))
    expect(found?.message.split(': ')[1]).toBe(named)
  })

  test('only a keyspace with fewer replicas is affected: it is named', () => {
    const map = withKeyspace(foundMap(nodesOn('x x y y z'), 5), 'few', { replicationFactor: 3 })
    expect(describeHostMajorities(map)!.message).toMatch(/^\d+% of the keys of keyspace few have/)
  })

  test('a datacenter on one host: the plan warns, and so does the map afterwards', () => {
    const map = joined(foundMap(nodesOn('x y z'), 3), ...nodesOn('w w', 'west'))
    const change = { add: ['west'], factors: { west: 2 }, home: ['east'] }
    expect(describeHostMajorities(map)).toBeUndefined()
    expect(plan(map, change).plan.notes!.join()).toMatch('if it fails: w')
    expect(describeHostMajorities(settle(begin(map, change)))!.message).toMatch(/: w$/)
  })

  test('the advice is followed: the warning ends when the data has moved', () => {
    const map = foundMap(nodesOn('x x y y z z'), 3)
    const place = map.members.map(({ address }) => ({
      node: address,
      datacenter: 'east',
      rack: address[0]!,
    }))
    const moving = begin(map, { place })
    expect(describeHostMajorities(moving)).toBeDefined()
    expect(describeHostMajorities(settle(moving))).toBeUndefined()
  })
})
