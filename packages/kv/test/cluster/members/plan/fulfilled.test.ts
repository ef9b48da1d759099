import type { ClusterMap, ClusterMember, MembersRequest } from '@cassiopeia/protocol'
import { isFulfilled } from '../../../../src/cluster/members/plan/fulfilled'

function member(n: number, more: Partial<ClusterMember> = {}): ClusterMember {
  const place = { rack: 'r', datacenter: 'd', state: 'normal' } as const
  return { id: `${n}abc`, address: `Node-${n}:9000`, weight: 1, ...place, ...more }
}

const MAP = {
  replicationFactor: 3,
  members: [
    member(1),
    member(2, { weight: 5 }),
    member(3, { phase: 'draining' }),
    member(4, { phase: 'joined' }),
  ],
  removed: [
    { id: '5abc', address: 'node-5:9000', epoch: 10 },
    { id: '6abc', address: 'node-6:9000', epoch: 3 },
  ],
} as unknown as ClusterMap

describe('completed changes', () => {
  test.each<[MembersRequest, boolean]>([
    [{ add: ['node-1:9000', '2ab'] }, true],
    [{ add: ['node-1:9000', 'node-4:9000'] }, false],
    [{ drain: ['node-3:9000'] }, true],
    [{ drain: ['node-5:9000'] }, true],
    [{ drain: ['node-1:9000'] }, false],
    [{ remove: ['5'] }, true],
    [{ remove: ['node-6:9000'] }, false],
    [{ remove: ['node-3:9000'] }, false],
    [{ replace: [{ old: 'node-5:9000', by: 'node-1:9000' }] }, true],
    [{ replace: [{ old: 'node-5:9000', by: 'node-4:9000' }] }, false],
    [{ weights: [{ node: 'node-2:9000', weight: 5 }], replicationFactor: 3 }, true],
    [{ weights: [{ node: 'node-2:9000', weight: 4 }] }, false],
    [{ add: ['node-1:9000'], replicationFactor: 2 }, false],
  ])('completed changes: %j: %s', (wish, expected) => {
    expect(isFulfilled(MAP, wish, 9)).toBe(expected)
  })
})
