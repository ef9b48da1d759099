import { CassioError } from '@cassiopeia/protocol'
import { forEach } from '../src/key-batch'
import { replyErrorOf } from '../src/protocol/reply-errors'
import type { RespSession } from '../src/resp-session'

describe('key batch', () => {
  test('key batch: one write is refused, another may have been applied: the error says so', async () => {
    const work = forEach(
      {
        closed: false,
        gateway: { parallelKeysMax: 2, slices: { newJob: () => 1 } },
      } as RespSession,
      ['none', 'unknown'] as const,
      (applied) =>
        Promise.reject(new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied })),
    )
    const error = await work.catch(replyErrorOf)
    expect(error).toMatchObject({
      message: 'ERR CASSIO_CLOSED the node is stopping; it may have been applied',
    })
  })
})
