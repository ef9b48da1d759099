import type { Timers } from '@cassiopeia/env'
import { ContendedLockQueue } from '../../../../src/replication/paxos/proposer/contended-lock-queue'

const WAIT_MS = 1
const HOLD_MS = 2

function open() {
  const due = new Map<() => void, number>()
  const after = (ms: number, run: () => void) => {
    due.set(run, ms)
    return { cancel: () => void due.delete(run) }
  }
  const queue = new ContendedLockQueue({ after } as unknown as Timers)
  const answers: string[] = []
  return {
    queue,
    take(id: string, ...hashes: number[]) {
      const call = { id, hashes, waitMs: WAIT_MS, holdMs: HOLD_MS }
      void queue.take(call).then((answer) => answers.push(`${id} ${answer}`))
    },
    /** Runs the oldest timer that has this delay. */
    expire: (ms: number) => [...due].find(([, each]) => each === ms)![0](),
    async answered() {
      await new Promise(setImmediate)
      return answers.splice(0)
    },
  }
}

test('advisory lock queue: requests share some keys: none overtakes an earlier one', async () => {
  const { queue, take, answered } = open()
  take('a', 1, 1)
  take('b', 1, 2)
  take('c', 2)
  take('d', 3)
  expect(await answered()).toEqual(['a free', 'd free'])
  await queue.end({ id: 'a' })
  await queue.end({ id: 'a' })
  expect(await answered()).toEqual(['b waited'])
  await queue.end({ id: 'b' })
  expect(await answered()).toEqual(['c waited'])
})

test('advisory lock queue: a wait or a lock runs out: the next request begins', async () => {
  const { queue, take, expire, answered } = open()
  take('a', 1)
  take('b', 1, 2)
  take('c', 2)
  take('d', 1)
  take('e', 1)
  expire(WAIT_MS)
  expire(HOLD_MS)
  queue.close()
  expect(await answered()).toEqual(['a free', 'b busy', 'c waited', 'd waited', 'e free'])
})
