import { CassioError, type ErrorCode, MessageType } from '@cassiopeia/protocol'
import { AnswerShape } from '../src/dispatch/answers'
import { Operation } from '../src/dispatch/operation'
import { explainUnsupported, unroutableError } from '../src/failures'

const operation = {
  failure: (code: ErrorCode, message: string) => new CassioError(code, message),
} as unknown as Operation

function poolOf(...states: boolean[]) {
  const ready = states.map((isReady) => ({ isReady }))
  return { login: {}, causes: [], ready } as unknown as Parameters<typeof unroutableError>[1]
}

// Calls failed with CASSIO_OVERLOADED for as long as the last connection, given up as silent, had not closed.
test.each([
  ['no connection', [], undefined],
  ['only connections that have been given up', [false, false], undefined],
  ['one that could be written to', [false, true], 'CASSIO_OVERLOADED'],
] as const)(
  'dispatcher: no node takes a call, there is %s: it waits, unless buffers are full',
  (_what, states, code) => {
    expect(unroutableError(operation, poolOf(...states))?.code).toBe(code)
  },
)

test('dispatcher: a call goes on after all nodes have refused: it forgets those that were connecting', () => {
  const body = { type: MessageType.GET, bytes: Buffer.from('a') }
  const get = new Operation(body, 0, 1, AnswerShape.cell, 0, 1_000, undefined, {} as never)
  get.refusal = new CassioError('CASSIO_UNAVAILABLE', 'too few replicas')
  const connecting = {
    node: 'b:9000',
    code: 'CASSIO_CONNECTION',
    message: 'no answer yet',
  } as const
  expect(unroutableError(get, { ...poolOf(), causes: [connecting] })?.causes).toEqual([connecting])
  expect(unroutableError(get, poolOf())?.causes).toEqual([])
})

test.each([
  ['there is no method "touch"', true],
  ['cell size does not match its message', false],
])(
  'client: a node refuses with "%s": tells whether its version is the cause',
  (message, isToBlame) => {
    const refusal = new CassioError('CASSIO_INVALID', message)
    const told = explainUnsupported(refusal, {
      type: MessageType.CALL,
      method: 'touch',
      params: null,
    })
    expect(told.message.includes('older version, which has no call "touch"')).toBe(isToBlame)
    expect(isToBlame ? told.cause : told).toBe(refusal)
  },
)
