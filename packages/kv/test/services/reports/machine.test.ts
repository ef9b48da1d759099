import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { Machine } from '../../../src/services/reports/machine'
import { makeMap } from '../../cluster/members/support'

function machineOf(view: ClusterView, time = { nowMs: 0 }): Machine {
  return new Machine({
    lane: { index: 0, cores: 2 },
    address: 'a:9001',
    calls: { call: async () => null },
    time,
    view: () => view,
    unreadiness: () => undefined,
    metrics: jest.fn(),
    repair: jest.fn(),
  })
}

test.each([1, 2])('machine: a lane is two members, and seat %i runs: it is asked', async (live) => {
  const map = makeMap('abc')
  const first = map.seats[0]!
  const members = map.members.map((each) =>
    each.id === first ? each : { ...each, machine: first, lane: 1 },
  )
  const view = new ClusterView({ ...map, members }, first, new Map())
  jest.spyOn(view, 'isLive').mockImplementation((seat) => seat === live)
  expect(await machineOf(view).unreadiness()).toBeUndefined()
})

test('machine: a lane has not joined: it is unready, but not for ever', async () => {
  const map = makeMap('abc')
  const time = { nowMs: 5_000 }
  const machine = machineOf(new ClusterView(map, map.seats[0]!, new Map()), time)
  time.nowMs += 29_000
  expect(await machine.unreadiness()).toBe('lane 1: it has not joined yet')
  time.nowMs += 1_000
  expect(await machine.unreadiness()).toBeUndefined()
})
