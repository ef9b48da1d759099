import { KeyedRandom } from '@cassiopeia/env'
import { describeScheme, type MapChange } from '@cassiopeia/protocol'
import { DamagedReplicas } from '../../../../src/cluster/members/rebalance/damaged-replicas'
import { applyChange } from '../../../../src/cluster/topology/map-change'
import { begin, nodes, settle } from '../plan/plan-support'
import { foundMap, joined, makeMap } from '../support'
import { SchemeWorld } from './scheme-world'

it('damaged replicas: two of one partition: the second is not refilled until the first is', () => {
  const founded = makeMap('abc')
  const damaged = new DamagedReplicas()
  const report = (map: typeof founded, seat: number): MapChange | undefined => {
    damaged.onReport(seat, { partitions: [7], versions: [map.versions[7]!] })
    return damaged.next(map, () => true)
  }
  const lacking = applyChange(founded, report(founded, 0)!)
  expect(lacking.rows.get(7)).toMatchObject({ factor: 3, move: { leaver: 0, factor: 2 } })
  // What was acknowledged by seats 0 and 1 only would be gone.
  expect(report(lacking, 1)).toBeUndefined()
})

it('damaged replicas: in a datacenter: it leaves its own group, and is refilled', () => {
  const founded = joined(foundMap(nodes('abc', 'east'), 3), ...nodes('xyz', 'west'))
  const map = settle(
    begin(founded, { add: ['west'], factors: { east: 3, west: 3 }, home: ['east'] }),
  )
  const damaged = new DamagedReplicas()
  damaged.onReport(4, { partitions: [1], versions: [map.versions[1]!] })
  // A node that is down in the home does not matter to west.
  const lacking = applyChange(map, damaged.next(map, (seat) => seat !== 0)!)
  const world = new SchemeWorld(lacking, new KeyedRandom(1, 'damage'))
  const seen: string[] = []
  for (let step = 0; step < 5; step += 1) {
    world.write()
    world.work(1)
    world.step()
    seen.push(describeScheme(world.rowOf(1).scheme!))
  }
  expect([...new Set(seen)]).toEqual(['east=3 (home), west=2', 'east=3 (home), west=3'])
  expect(world.map.rows.size).toBe(0)
})
