import { CassioError, type ErrorCode, MessageType } from '@cassiopeia/protocol'
import type { Body } from '../../src/connection/request'
import { AnswerShape } from '../../src/dispatch/answers'
import { CallCore, type CallFacts, type Step } from '../../src/dispatch/call-core'
import { Attempt, Operation } from '../../src/dispatch/operation'
import { ATTEMPT_GRACE_MS, RetryBudget } from '../../src/dispatch/retry-policy'

const DEADLINE_MS = 10_000
const ATTEMPT_MS = 250
const key = Buffer.from('k')
const call = (method: string, params: object, isOnce = false) =>
  ({ type: MessageType.CALL, method, params, isOnce }) as Body

const BODIES = {
  read: { type: MessageType.GET, bytes: key },
  write: { type: MessageType.PUT, bytes: Buffer.alloc(64) },
  atomic: call('serial', { key, command: { do: 'del' } }),
  touch: call('touch', { key }),
  commit: call('transaction', { reads: [], writes: [{ key }] }, true),
  control: call('status', {}),
} satisfies Record<string, Body>
type Kind = keyof typeof BODIES

/** A call whose first request was sent at the time 0. */
function sentCall(kind: Kind, facts: Partial<CallFacts> = {}, tokens = 10, signal?: AbortSignal) {
  const caller = { resolve() {}, reject() {}, signal }
  const shape = AnswerShape.result
  const operation = new Operation(BODIES[kind], 0, 4, shape, 0, DEADLINE_MS, undefined, caller)
  const core = new CallCore(
    {
      epoch: 0,
      isLoginRenewable: false,
      isCrowded: () => false,
      givesUp: () => true,
      expiredError: (each) => each.failure('CASSIO_TIMEOUT', 'expired'),
      ...facts,
    },
    new RetryBudget(tokens),
    { unit: () => 0.5 },
  )
  const send = () => {
    const connection = { capacity: { onRefused() {} }, forget() {}, isResponsive: () => true }
    const attempt = new Attempt(operation, { address: 'a' } as never, connection as never)
    attempt.isSent = true
    attempt.deadlineMs = operation.hasOneAttempt ? ATTEMPT_MS : DEADLINE_MS
    operation.begin(attempt)
    operation.sentCount += 1
    return attempt
  }
  operation.weight = 1
  const tell = (step: Step) => {
    if (typeof step !== 'string') return `fail ${step.applied}`
    return step === 'wait' ? operation.state : step
  }
  return { core, operation, attempt: send(), send, tell }
}

type Call = ReturnType<typeof sentCall>
const errorOf = (code: ErrorCode, applied: 'none' | 'unknown' = 'none') =>
  new CassioError(code, 'refused', { applied })
const fault =
  (code: ErrorCode, applied?: 'unknown') =>
  ({ core, attempt }: Call) =>
    core.onFault(attempt, errorOf(code, applied), 1)
const lose = ({ core, attempt }: Call) => core.onLost(attempt, errorOf('CASSIO_CONNECTION'))
const wake =
  (nowMs: number) =>
  ({ core, operation }: Call) =>
    core.onWake(operation, nowMs)

const OUT = 'awaitingDeadline'
const BACK = 'backingOff'
const UNKNOWN = 'fail unknown'
const NONE = 'fail none'
const loseUnsent = (each: Call) => {
  each.attempt.isSent = false
  return lose(each)
}

// biome-ignore format: a table
const AFTER_SENDING: [string, (call: Call) => Step, ...string[]][] = [
  //                                                      read     write    atomic   touch    commit   control
  ['the connection is lost', lose,                        'route', OUT,     OUT,     OUT,     UNKNOWN, 'route'],
  ['it is lost before the request is out', loseUnsent,    'route', 'route', 'route', 'route', 'route', 'route'],
  ['unavailable', fault('CASSIO_UNAVAILABLE'),            'route', 'route', 'route', 'route', 'route', 'route'],
  ['unavailable, maybe applied', fault('CASSIO_UNAVAILABLE', 'unknown'),
                                                          'route', OUT,     OUT,     OUT,     UNKNOWN, 'route'],
  ['the node times out', fault('CASSIO_TIMEOUT', 'unknown'),
                                                          'route', 'route', 'route', 'route', UNKNOWN, 'route'],
  ['overloaded', fault('CASSIO_OVERLOADED'),              BACK,    BACK,    BACK,    BACK,    BACK,    BACK],
  ['the node stops', fault('CASSIO_CLOSED'),              BACK,    BACK,    BACK,    BACK,    BACK,    BACK],
  ['it stops, maybe applied', fault('CASSIO_CLOSED', 'unknown'),
                                                          BACK,    OUT,     OUT,     OUT,     UNKNOWN, BACK],
  ['forbidden', fault('CASSIO_FORBIDDEN'),                NONE,    NONE,    NONE,    NONE,    NONE,    NONE],
  ['no answer, within the attempt', wake(ATTEMPT_MS),     'check', 'check', 'check', 'check', 'check', 'check'],
  ['no answer, after the attempt', wake(300),             'check', 'route', 'route', 'route', 'check', 'check'],
  ['no answer at all', wake(DEADLINE_MS + 20),            NONE,    UNKNOWN, UNKNOWN, UNKNOWN, UNKNOWN, NONE],
]

test.each(AFTER_SENDING)(
  'call core: sent, then %s: each kind takes its step',
  (_, event, ...steps) => {
    const taken = (Object.keys(BODIES) as Kind[]).map((kind) => {
      const each = sentCall(kind)
      return each.tell(event(each))
    })
    expect(taken).toEqual(steps)
  },
)

test.each(['write', 'atomic', 'touch'] as const)(
  'call core: a %s awaits its deadline: nothing sends it earlier',
  (kind) => {
    const each = sentCall(kind)
    const endMs = ATTEMPT_MS + ATTEMPT_GRACE_MS
    lose(each)
    expect(wake(endMs - 1)(each)).toBe('stay')
    expect(() => each.core.onRouting(each.operation, endMs - 1)).toThrow('waited out')
    expect(wake(endMs)(each)).toBe('route')
    expect(each.core.onRouting(each.operation, endMs)).toBeUndefined()
    expect(each.operation.outcome).toBe('unknown')
  },
)

test('call core: a hedged read loses one request: it waits for the other', () => {
  for (const event of [lose, fault('CASSIO_UNAVAILABLE'), fault('CASSIO_OVERLOADED')]) {
    const each = sentCall('read')
    each.send()
    expect([event(each), each.operation.state]).toEqual(['stay', 'sent'])
  }
})

test.each([
  ['overloaded', fault('CASSIO_OVERLOADED'), NONE],
  ['timed out', fault('CASSIO_TIMEOUT', 'unknown'), BACK],
  ['unanswered', wake(300), BACK],
])('call core: a write is %s without retry budget: it is not sent at once', (_, event, step) => {
  const each = sentCall('write', {}, 0)
  expect(each.tell(event(each))).toBe(step)
})

test.each([
  [0, 'awaitingMap', true],
  [1, 'route', false],
])('call core: a stale map, and the client has epoch %i: %s', (epoch, step, wantsMap) => {
  const each = sentCall('write', { epoch })
  expect([each.tell(fault('CASSIO_STALE_MAP')(each)), each.core.wantsMap]).toEqual([step, wantsMap])
})

test('call core: no node takes the call: it waits for one, for replicas or for clocks, or fails', () => {
  const causes = [{ node: 'b', code: 'CASSIO_CONNECTION', message: 'lost' }] as const
  const shortage = new CassioError('CASSIO_UNAVAILABLE', 'too few', { causes })
  const stepsAfter = (error: CassioError | undefined) => {
    const { core, operation, attempt, tell } = sentCall('write')
    if (error !== undefined) core.onFault(attempt, error, 1)
    return [1, 2].map(() => tell(core.onUnroutable(operation, error, 1)))
  }
  expect(stepsAfter(undefined)).toEqual(['awaitingNode', 'awaitingNode'])
  expect(stepsAfter(shortage)).toEqual(['suspend', 'suspend'])
  expect(stepsAfter(errorOf('CASSIO_STAMP_AHEAD'))).toEqual([BACK, NONE])
  expect(stepsAfter(errorOf('CASSIO_UNAVAILABLE'))).toEqual([NONE, NONE])
})

test.each([
  ['a crowded window', { isCrowded: true, isInBurst: false, answeredAtMs: 900 }, NONE],
  ['a burst', { isCrowded: true, isInBurst: true, answeredAtMs: 900 }, 'stay'],
  ['a stalled cluster', { isCrowded: true, isInBurst: false, answeredAtMs: 0 }, 'stay'],
  ['a short backlog', { isCrowded: false, isInBurst: false, answeredAtMs: 900 }, 'stay'],
])('call core: a long wait for admission, with %s', (_, facts, step) => {
  const each = sentCall('read', { isCrowded: () => facts.isCrowded })
  each.operation.end(each.attempt)
  each.operation.isInBurst = facts.isInBurst
  each.core.answeredAtMs = facts.answeredAtMs
  each.core.wait(each.operation, 'admitting', 1_000)
  expect(each.tell(wake(1_000)(each))).toBe(step)
})

test('call core: an aborted commit is refused by its node: it is not sent again', () => {
  const each = sentCall('commit', {}, 10, AbortSignal.abort())
  expect(fault('CASSIO_UNAVAILABLE')(each)).toBe('route')
  const error = each.core.onRouting(each.operation, 1)
  expect(error).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'none' })
})
