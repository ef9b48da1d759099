import type { ReplicaChange, Replicas } from '../../../src/replication/watch/key-versions'
import { RowVotes } from '../../../src/replication/watch/row-votes'

const REPLICAS: Replicas = { ids: ['a', 'b', 'c'], factor: 3, isMajority: ({ size }) => size > 1 }

function show(votes: RowVotes, write: string, replica: string, nowMs = 0): number {
  return votes.add({ cell: Buffer.from(write), replica } as ReplicaChange, REPLICAS, nowMs).length
}

test('row votes: all replicas show a write: it is reported once, at the majority', () => {
  const votes = new RowVotes(6_000)
  expect(['a', 'a', 'b', 'c'].map((replica) => show(votes, 'w', replica))).toEqual([0, 0, 1, 0])
  expect(votes.isWaiting).toBe(false)
})

test('row votes: one replica shows a write: it holds the cursor until its last report', () => {
  const votes = new RowVotes(6_000)
  show(votes, 'w', 'a')
  votes.checkpoint()
  expect([100, 600, 900].map((nowMs) => votes.complete(0, nowMs).length)).toEqual([0, 1, 0])
  show(votes, 'w', 'a', 1_000)
  expect([votes.complete(0, 6_500).length, votes.isSettled]).toEqual([1, false])
  expect([votes.complete(0, 7_001).length, votes.isSettled]).toEqual([1, true])
})

test('row votes: too many writes are pending: a gap follows the last of them', () => {
  const votes = new RowVotes(6_000, 1)
  for (const nowMs of [0, 1, 3_000]) show(votes, `w${nowMs}`, 'a', nowMs)
  expect([votes.complete(0, 7_000).length, votes.hasGap]).toEqual([1, true])
  votes.hasGap = false
  votes.complete(0, 9_001)
  expect([votes.hasGap, votes.isWaiting]).toEqual([true, false])
})
