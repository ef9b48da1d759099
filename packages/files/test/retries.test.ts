import { CassioError, type ErrorCode } from '@cassiopeia/protocol'
import { withRetries } from '../src'

const unknown = (code: ErrorCode) => new CassioError(code, 'failed', { applied: 'unknown' })
const none = (code: ErrorCode) => new CassioError(code, 'failed')

/** Repeats a call that throws these errors, and then succeeds. */
function after(errors: CassioError[]) {
  const pauses: number[] = []
  const store = { wallMs: () => 0, pause: async (ms: number) => void pauses.push(ms) }
  const call = async () => (errors.length === 0 ? pauses : Promise.reject(errors.shift()))
  return withRetries(store, call)
}

test('files: a node stops during a call, or refuses its stamp: the call is repeated', async () => {
  const errors = [unknown('CASSIO_CLOSED'), none('CASSIO_STAMP_OLD'), none('CASSIO_UNAVAILABLE')]
  expect(await after(errors)).toEqual([100, 200, 400])
})

test.each(['CASSIO_CLOSED', 'CASSIO_DISK_FULL', 'CASSIO_REFUSED'] as const)(
  'files: %s before anything is applied: the call is not repeated',
  (code) => expect(after([none(code)])).rejects.toMatchObject({ code, applied: 'none' }),
)

test('files: an attempt may be applied, and all later ones are refused: the outcome is unknown', () =>
  expect(
    after([unknown('CASSIO_TIMEOUT'), ...Array(31).fill(none('CASSIO_UNAVAILABLE'))]),
  ).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'unknown' }))

test('files: an attempt may be applied, and then the client is closed: no further attempt', () =>
  expect(after([unknown('CASSIO_TIMEOUT'), none('CASSIO_CLOSED')])).rejects.toMatchObject({
    code: 'CASSIO_CLOSED',
    applied: 'unknown',
  }))

test.each(['CASSIO_UNAUTHORIZED', 'CASSIO_FORBIDDEN', 'CASSIO_NO_KEYSPACE'] as const)(
  'files: an attempt may be applied, and a guard refuses the next with %s: the outcome is unknown',
  (code) =>
    expect(after([unknown('CASSIO_TIMEOUT'), none(code)])).rejects.toMatchObject({
      code,
      applied: 'unknown',
    }),
)
