import type { NodeLoad } from '@cassiopeia/protocol'
import { ClientActivity } from '../../../src/replication/streaming/client-activity'

test('moving: clients come and go: the cluster is idle only after a quiet window', () => {
  const requests: Record<string, number> = { a: 1_000_000, b: 0 }
  const of = (id: string) => ({ requests: requests[id] }) as NodeLoad
  const activity = new ClientActivity(() => ({ of, refresh: async () => {} }))
  const isIdleAt = (nowMs: number) => activity.isIdle([{ id: 'a' }, { id: 'b' }], nowMs)
  expect([0, 1_000, 2_000].map(isIdleAt)).toEqual([false, false, true])
  requests.b = 10
  expect(isIdleAt(2_100)).toBe(true)
  requests.b = 5_000
  // A restart of one member must not hide the requests of another.
  requests.a = 0
  expect([2_200, 4_000, 5_000, 6_000].map(isIdleAt)).toEqual([false, false, false, true])
})
