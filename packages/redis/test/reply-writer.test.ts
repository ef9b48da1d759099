import { ReplyBuffer, ReplyPages } from '../src/protocol/reply-buffer'
import { ReplyWriter } from '../src/reply-writer'

afterEach(() => jest.restoreAllMocks())

test('reply writer: each drain finds the next answer ready: gives up its pages after 16 MiB', () => {
  const connection = {
    bufferedBytes: 0,
    writeAll(runs: Buffer[]) {
      for (const run of runs) this.bufferedBytes += run.length
    },
  }
  const owner = { version: 2, requestFlush() {} }
  const gateway = { node: { settings: {} }, replyPages: new ReplyPages(), outputBudget: {} }
  const writer = new ReplyWriter(owner as never, connection as never, gateway as never)
  jest.spyOn(writer.answers, 'trim').mockReturnValue()
  const abandon = jest.spyOn(ReplyBuffer.prototype, 'abandon')
  for (let i = 0; i < 17; i += 1) {
    writer.out.write(Buffer.alloc(1_000_000))
    connection.bufferedBytes = 0
    writer.onDrain()
    writer.writeToSocket()
  }
  expect(abandon).toHaveBeenCalledTimes(1)
})
