import { momentOf } from '@cassiopeia/protocol'
import { type Job, KeyQueue } from '../../../../src/replication/paxos/proposer/key-queue'

const TOKEN = '0'.repeat(32)
const jobOf = (name: string, seesLocks = false) =>
  ({ name, task: { tokens: [TOKEN], seesLocks } }) as unknown as Job

test('key queue: an unlock arrives while a full round finds the lock: it is in the next', () => {
  const queue = new KeyQueue(Buffer.from('k'), 'k')
  const [first, second, unlock] = [jobOf('first'), jobOf('second'), jobOf('unlock', true)]
  queue.add(first)
  queue.add(second)
  const taken = queue.takeBefore(momentOf(TOKEN), 1)
  queue.add(unlock)
  queue.putBack(taken)
  expect(queue.takeBefore(momentOf(TOKEN), 3)).toEqual([unlock, first, second])
})
