import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { retrying } from '../src/locks/retry'

const PORTS = {
  clock: { monotonicMs: () => 0 },
  timers: { after: (_ms: number, wake: () => void) => wake() },
  random: { unit: () => 0 },
} as never

test.each<[ErrorCode, 'none' | 'unknown', number]>([
  ['CASSIO_CLOSED', 'unknown', 2],
  ['CASSIO_CLOSED', 'none', 1],
  ['CASSIO_FENCED', 'none', 2],
  ['CASSIO_KEY_TOO_LARGE', 'none', 1],
  ['CASSIO_NO_KEYSPACE', 'none', 1],
])('locks: a change fails with %s, applied %s: %i attempts', async (code, applied, count) => {
  const attempt = jest.fn().mockRejectedValueOnce(new CassioError(code, 'failed', { applied }))
  await retrying(PORTS, 1_000, attempt).catch(() => {})
  expect(attempt).toHaveBeenCalledTimes(count)
})
