import type { Request } from './key-operation'
import { type Circumstances, judgeKey } from './program-judge'
import type { ProgramCall } from './program-model'

type When = readonly [client: number, begin: number, end: number]
type More = Partial<Omit<ProgramCall, 'verb'>>

const HEALTHY: Circumstances = { faults: [] }
const FAULTY: Circumstances = { faults: [{ begin: 0, end: 100 }] }
const ABORTED: More = { outcome: 'unknown', isAbandoned: true }
const TRANSACTION: More = { mayBeOvertaken: true }

function call([client, begin, end]: When, request: Request, more: More = {}): ProgramCall {
  return { key: 'k', method: 'test', client, begin, end, outcome: 'ok', ...more, ...request }
}
const get = (when: When, answer: string | null) => call(when, { verb: 'read' }, { answer })
const del = (when: When, more?: More) => call(when, { verb: 'delete' }, { isPlain: true, ...more })
const set = (when: When, value: string, more?: More) =>
  call(when, { verb: 'write', value }, { isPlain: true, ...more })
const lock = (when: When, value: string, more?: More) =>
  call(when, { verb: 'compareAndSet', condition: 'absent', value }, more)

function verdict(calls: readonly ProgramCall[], circumstances = HEALTHY): string {
  const { violations } = judgeKey(calls, circumstances)
  return violations.map(({ rule }) => rule).join() || 'ok'
}

test('program judge: a stale read: reported with its calls', () => {
  expect(judgeKey([set([0, 1, 2], 'a'), get([1, 3, 4], null)], FAULTY).violations).toEqual([
    { rule: 'linearizable', message: expect.stringContaining('client 1, 3–4: read: ok, nothing') },
  ])
})

test('program judge: overlapping calls: ordered only within a client', () => {
  const first = set([0, 1, 5], 'a')
  expect(verdict([first, del([1, 2, 5]), get([2, 6, 7], 'a')])).toBe('ok')
  expect(verdict([first, del([0, 2, 5]), get([2, 6, 7], 'a')], FAULTY)).toBe('call-order')
  expect(verdict([first, get([1, 2, 3], null)])).toBe('ok')
  expect(verdict([first, get([0, 2, 3], null)])).toBe('call-order')
  const refused = lock([0, 0, 5], 'b', { outcome: 'refused', answer: 'a' })
  expect(verdict([refused, first])).toBe('call-order')
})

test('program judge: a transaction: follows earlier writes, and may be overtaken', () => {
  expect(verdict([set([0, 1, 5], 'a'), lock([0, 2, 5], 'b', TRANSACTION)])).toBe('call-order')
  expect(verdict([lock([0, 1, 5], 'b', TRANSACTION), del([0, 2, 5]), get([1, 6, 7], 'b')])).toBe(
    'ok',
  )
})

test('program judge: an unknown write: acts before the next successful one, or never', () => {
  const [unknown, next] = [set([0, 1, 2], 'a', ABORTED), set([0, 3, 4], 'b')]
  const late = get([1, 5, 6], 'a')
  expect(verdict([unknown, get([0, 3, 4], null), late])).toBe('ok')
  expect(verdict([unknown, next, get([1, 5, 6], 'b')])).toBe('ok')
  expect(verdict([unknown, next, late], FAULTY)).toBe('order-after-unknown')
  expect(verdict([unknown, next, late], { ...FAULTY, clocksJump: true })).toBe('ok')
})

test('program judge: an unknown outcome that the program did not cause: needs a fault', () => {
  const calls = [set([0, 1, 2], 'a', { outcome: 'unknown' })]
  expect([verdict(calls), verdict(calls, FAULTY)]).toEqual(['healthy-unknown', 'ok'])
})

describe.each<[string, More]>([
  ['answered', {}],
  ['unknown', ABORTED],
])('program judge: an %s write acts twice', (_, more) => {
  const others = [
    get([1, 2, 3], 'a'),
    set([1, 4, 5], 'b'),
    get([1, 6, 7], 'b'),
    get([1, 8, 9], 'a'),
  ]

  test('over a delete: reported', () => {
    const consumer = [get([1, 2, 3], 'a'), del([1, 4, 5]), get([1, 8, 9], 'a')]
    expect(verdict([set([0, 1, 10], 'a', more), ...consumer], FAULTY)).toBe('applied-twice')
  })

  test('over a plain write: reported, with or without a fault', () => {
    const calls = [set([0, 1, 10], 'a', more), ...others]
    expect([verdict(calls), verdict(calls, FAULTY)]).toEqual(['applied-twice', 'applied-twice'])
  })

  test('over a lock: reported', () => {
    const turns = [
      lock([0, 0, 1], 'a'),
      del([0, 2, 20], more),
      lock([1, 3, 4], 'b'),
      del([1, 5, 6]),
    ]
    const holders = [lock([2, 7, 8], 'c'), lock([3, 21, 22], 'd')]
    expect(verdict([...turns, ...holders], FAULTY)).toBe('applied-twice')
  })
})
