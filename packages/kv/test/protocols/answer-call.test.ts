import { MessageType } from '@cassiopeia/protocol'
import { callTable } from '../../../../test/call-needs'
import type { Link } from '../../src/base/transport/link'
import { answerCall } from '../../src/protocols/native/answer-call'
import type { CallTable } from '../../src/services/keys/call-table'

let table: CallTable
beforeAll(async () => {
  table = await callTable()
})

test.each([
  ['sql-write', 1_000, 'RESULT'],
  ['cql-write', 1_000, 'RESULT'],
  ['cql-write', 100_000, 'FAULT'],
  ['status', 1_000, 'FAULT'],
] as const)(
  'answers: scans hold the budget: %s of %d bytes is a %s',
  async (method, bytes, type) => {
    const send = jest.fn()
    const link = { hasBudgetFor: () => false, send } as unknown as Link
    await answerCall(link, 1, method, Promise.resolve(Buffer.alloc(bytes)), table.rowOf(method))
    expect(send.mock.calls.map(([sent]) => sent)).toEqual([MessageType[type]])
  },
)
