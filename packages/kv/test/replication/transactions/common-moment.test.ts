import { NO_STAMP, ValueKind } from '@cassiopeia/protocol'
import type { SerialService } from '../../../src/replication/paxos/serial-service'
import {
  type FoundKey,
  TransactionView,
} from '../../../src/replication/transactions/transaction-view'
import {
  type CommitPorts,
  TwoPhaseCommit,
} from '../../../src/replication/transactions/two-phase-commit'

const foundOf = (text: string): FoundKey => ({
  value: { bytes: Buffer.from(text), kind: ValueKind.text, expiryMs: 0 },
  changed: text,
})

test('two keys read locally: a write of one reaches its majority after the other changed: no common moment', async () => {
  const left = Buffer.from('left')
  const right = Buffer.from('right')
  // This node has the new value of `left`, which the others get only after `right` has changed.
  const atHand = new Map([
    ['left', foundOf('left 2')],
    ['right', foundOf('right 1')],
  ])
  const majority = new Map([
    ['left', foundOf('left 1')],
    ['right', foundOf('right 1')],
  ])
  const lookUp = async (key: Buffer) => {
    const name = key.toString()
    if (name === 'left') {
      await new Promise((resolve) => setImmediate(resolve))
      majority.set('left', foundOf('left 2'))
    }
    const found = majority.get(name)
    if (name === 'right') majority.set('right', foundOf('right 2'))
    return found
  }
  const serial = { lookUp } as unknown as SerialService
  const ports = { time: { nowMs: 0, refresh: () => 0 } } as CommitPorts
  const commit = new TwoPhaseCommit(serial, '00', ports)
  const view = new TransactionView(0, (_, name) => atHand.get(name))
  view.find(left)
  view.find(right)
  expect(await commit.commit(view, () => true, 1_000)).toBeUndefined()
})

test.each([
  ['still are', undefined, true],
  ['one is written meanwhile', foundOf('left 1'), false],
])(
  'two keys that were never written, and %s: one read of each decides',
  async (_, left, isDone) => {
    const absent: FoundKey = { value: undefined, changed: NO_STAMP }
    const lookUp = jest.fn(async (key: Buffer) => (`${key}` === 'left' && left) || absent)
    const ports = { time: { nowMs: 0, refresh: () => 0 } } as CommitPorts
    const commit = new TwoPhaseCommit({ lookUp } as unknown as SerialService, '00', ports)
    const view = new TransactionView(0, () => absent)
    for (const name of ['left', 'right']) view.find(Buffer.from(name))
    expect((await commit.commit(view, () => true, 1_000)) !== undefined).toBe(isDone)
    expect(lookUp).toHaveBeenCalledTimes(2)
  },
)
