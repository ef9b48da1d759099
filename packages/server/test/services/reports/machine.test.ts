import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { Machine } from '../../../src/services/reports/machine'
import { makeMap } from '../../cluster/members/support'

test.each([1, 2])('machine: a lane is two members, and seat %i runs: it is asked', async (live) => {
  const map = makeMap('abc')
  const first = map.seats[0]!
  const members = map.members.map((each) =>
    each.id === first ? each : { ...each, machine: first, lane: 1 },
  )
  const view = new ClusterView({ ...map, members }, first, new Map())
  jest.spyOn(view, 'isLive').mockImplementation((seat) => seat === live)
  const machine = new Machine({
    lane: { index: 0, cores: 2 },
    address: 'a:9001',
    calls: { call: async () => null },
    view: () => view,
    unreadiness: () => undefined,
    metrics: jest.fn(),
    repair: jest.fn(),
  })
  expect(await machine.unreadiness()).toBeUndefined()
})
