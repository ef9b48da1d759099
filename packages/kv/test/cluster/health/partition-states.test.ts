import { PartitionWatch } from '../../../src/cluster/health/partition-states'
import { ClusterView } from '../../../src/cluster/topology/cluster-view'
import { withKeyspace } from '../members/plan/plan-support'
import { makeMap } from '../members/support'

describe('partition states', () => {
  it('partition states: a node dies: they are recounted once, until the next change', () => {
    const map = makeMap('abcd')
    const live = new Set([0, 1, 2, 3])
    const view = new ClusterView(map, map.seats[0]!, new Map())
    jest.spyOn(view, 'isLive').mockImplementation((seat) => live.has(seat))
    const rowOf = jest.spyOn(view, 'rowOf')
    const watch = new PartitionWatch()
    const partitions = map.versions.length
    expect(watch.statesOf(view)).toEqual({ whole: partitions, degraded: 0, unavailable: 0 })
    live.delete(3)
    const { whole, degraded } = watch.statesOf(view)
    expect([whole > 0, degraded > 0, whole + degraded]).toEqual([true, true, partitions])
    rowOf.mockClear()
    expect(watch.statesOf(view)).toEqual({ whole, degraded, unavailable: 0 })
    expect(rowOf).not.toHaveBeenCalled()
    live.delete(2)
    expect(watch.statesOf(view).unavailable).toBeGreaterThan(0)
    expect(watch.unavailableKeysOf(view)).toMatch(/^\d+% of the keys$/)
  })

  it('partition states: only a keyspace with one replica is unavailable: it is named', () => {
    const map = withKeyspace(makeMap('abcd'), 'cache', { replicationFactor: 1 })
    const view = new ClusterView(map, map.seats[0]!, new Map())
    jest.spyOn(view, 'isLive').mockImplementation((seat) => seat !== 3)
    expect(new PartitionWatch().unavailableKeysOf(view)).toBe('25% of the keys of keyspace cache')
  })
})
