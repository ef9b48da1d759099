import type { ClusterMap, ClusterMember } from '@cassiopeia/protocol'
import { planLanes, type StoredLane } from '../../../src/cluster/members/plan-lanes'
import { joined, makeMap, makeMember } from './support'

const [machine, second] = [makeMember('a').id, makeMember('d').id]

/** Makes `a` and `d` the lanes of one machine. */
function withLanes(map: ClusterMap, first: Partial<ClusterMember> = {}): ClusterMap {
  const fields = { [machine]: { lane: 0, ...first }, [second]: { lane: 1, machine } }
  const members = map.members.map((member) => ({ ...member, ...fields[member.id] }))
  return { ...map, members, clusterId: 'one' }
}

const before = withLanes(makeMap('abc'))
const after = { ...before, epoch: 9 }
const removed = { ...after, removed: [{ ...makeMember('d'), epoch: 9 }] }
const shared = withLanes(makeMap('abcd', 1))
const emptied = withLanes(joined(makeMap('abc'), makeMember('d')))
const zero = (map: ClusterMap) => ({ nodeId: machine, map })
const one = (map?: ClusterMap) => ({ nodeId: second, map })

test.each<[string, number, (StoredLane | undefined)[], object]>([
  ['a new machine', 4, [], { machine: undefined }],
  ['more cores', 4, [zero(shared), one(shared)], { start: [0, 1], join: [2, 3] }],
  ['fewer cores', 1, [zero(shared), one(shared)], { start: [0, 1] }],
  ['a damaged lane', 1, [zero(shared), {}], { start: [0, 1] }],
  ['lane 0 has an old map', 1, [zero(before), one(emptied)], { start: [0, 1] }],
  ['lane 0 is lost', 2, [undefined, one(shared)], { start: [0, 1] }],
  ['lane 1 is lost', 1, [zero(shared)], { join: [1] }],
  ['lane 1 has no map yet', 2, [zero(before), one()], { join: [1] }],
  ['lane 1 was drained', 2, [zero(after), one(emptied)], { erase: [1] }],
  ['lane 1 was removed with the only copy', 2, [zero(after), one(shared)], { kept: [1] }],
  ['another cluster', 2, [zero({ ...after, clusterId: 'two' }), one(emptied)], { kept: [1] }],
  ['a draining machine', 2, [zero(withLanes(before, { phase: 'draining' }))], {}],
  [
    'few machines',
    2,
    [zero({ ...before, replicationFactor: 4 })],
    { lack: '4 machines for as many replicas' },
  ],
  ['an interrupted erasure', 2, [zero(removed), one()], { erase: [1] }],
  ['cells without a map', 2, [zero(removed), { ...one(), hasCells: true }], { kept: [1] }],
])('lanes to run: %s', (_, cores, stored, expected) => {
  const plan = planLanes(cores, stored)
  const usual = { start: [0], join: [], erase: [], kept: [], machine }
  expect({ ...plan, kept: [...plan.kept.keys()] }).toEqual({ ...usual, ...expected })
})

test('lanes to run: lane 0 is lost while lane 1 joins: the machine keeps its id', () => {
  expect(planLanes(2, [undefined, one()], machine).machine).toBe(machine)
  expect(planLanes(2, [undefined, one(), one(shared)], 'a later id').machine).toBe('a later id')
  expect(planLanes(2, [zero(before)], 'a former id').machine).toBe(machine)
})
