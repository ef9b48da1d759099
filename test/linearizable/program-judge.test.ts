import type { Request } from './key-operation'
import { type Circumstances, judgeKey } from './program-judge'
import type { ProgramCall } from './program-model'

type When = readonly [client: number, begin: number, end: number]
type More = Partial<Omit<ProgramCall, 'verb'>>

const HEALTHY: Circumstances = { faults: [] }
const FAULTY: Circumstances = { faults: [{ begin: 0, end: 100 }] }
const ABORTED: More = { outcome: 'unknown', isAbandoned: true }
const TRANSACTION: More = { isTransaction: true }

function call([client, begin, end]: When, request: Request, more: More = {}): ProgramCall {
  return { key: 'k', method: 'test', client, begin, end, outcome: 'ok', ...more, ...request }
}
const get = (when: When, answer: string | null, more?: More) =>
  call(when, { verb: 'read' }, { answer, ...more })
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

test('program judge: a read that is not awaited: sees no later write of its client', () => {
  const first = set([0, 0, 1], 'a')
  expect(verdict([first, get([0, 2, 5], 'a'), del([0, 3, 4])])).toBe('ok')
  expect(verdict([first, get([0, 2, 5], null), del([1, 3, 4])])).toBe('ok')
  expect(verdict([first, get([0, 2, 5], null), del([0, 3, 4])])).toBe('call-order')
  expect(verdict([first, get([0, 2, 900], 'b'), set([0, 3, 4], 'b', ABORTED)])).toBe('call-order')
})

test('program judge: two reads of a client: keep no order', () => {
  expect(verdict([set([1, 0, 9], 'a'), get([0, 1, 5], 'a'), get([0, 2, 5], null)])).toBe('ok')
})

test('program judge: a transaction: follows earlier calls', () => {
  const transaction = lock([0, 2, 5], 'b', TRANSACTION)
  expect(verdict([set([0, 1, 5], 'a'), transaction])).toBe('call-order')
  expect(verdict([get([0, 1, 5], 'b'), transaction])).toBe('call-order')
})

test('program judge: a transaction: holds later calls for a second, except transactions', () => {
  const until = (end: number, more?: More) => lock([0, 1, end], 'b', { ...TRANSACTION, ...more })
  const deleted = [del([0, 2, 5]), get([1, 2_000, 2_001], 'b')]
  expect(verdict([until(900), get([0, 2, 5], null)])).toBe('call-order')
  expect(verdict([until(900), ...deleted])).toBe('call-order')
  expect(verdict([until(1_100), get([0, 2, 5], null)])).toBe('ok')
  expect(verdict([until(1_100), ...deleted])).toBe('ok')
  expect(verdict([until(900, ABORTED), ...deleted])).toBe('ok')
  const second = lock([0, 2, 5], 'c', TRANSACTION)
  expect(verdict([until(900), second, del([1, 3, 6])])).toBe('ok')
})

describe('program judge: mixed consistency levels', () => {
  const [ONE, ALL]: More[] = [{ level: 'ONE' }, { level: 'ALL' }]
  const SKEWED: Circumstances = { faults: [], hasSkew: true }

  test.each<[string, string, More | undefined, More | undefined, string]>([
    ['QUORUM', 'ONE', {}, ONE, 'ok'],
    ['ONE', 'QUORUM', ONE, {}, 'ok'],
    ['ONE', 'ALL', ONE, ALL, 'wrong-read'],
    ['ALL', 'ONE', ALL, ONE, 'wrong-read'],
    ['ALL', 'QUORUM', ALL, {}, 'wrong-read'],
    ['QUORUM', 'ALL', {}, ALL, 'wrong-read'],
  ])('a write at %s is missed at %s', (_write, _read, write, read, expected) => {
    const calls = [set([0, 1, 2], 'a', write), get([1, 3, 4], null, read)]
    expect(verdict(calls)).toBe(expected)
    if (write === ONE || read === ONE) expect(verdict(calls, SKEWED)).toBe('ok')
  })

  test('a write at ONE: is ordered only by true clocks, and among plain calls', () => {
    const calls = [set([0, 1, 2], 'a', ONE), set([0, 3, 4], 'b'), get([1, 5, 6], 'a', ALL)]
    expect([verdict(calls), verdict(calls, FAULTY)]).toEqual(['wrong-read', 'ok'])
    expect(verdict([set([0, 1, 2], 'a', ONE), lock([1, 3, 4], 'b')])).toBe('ok')
  })

  test('a call waits 250 ms for another need, and without limit for the same', () => {
    const overtaken = (end: number, later?: More) =>
      verdict([set([0, 1, end], 'a', ALL), del([0, 2, 5], later), get([1, 900, 901], 'a')])
    expect([overtaken(200), overtaken(300)]).toEqual(['call-order', 'ok'])
    expect(overtaken(800, ALL)).toBe('call-order')
  })

  test('a read at ONE: sees no later write of its client', () => {
    expect(verdict([get([0, 1, 5], 'a', ONE), set([0, 2, 4], 'a')], FAULTY)).toBe('call-order')
    expect(verdict([get([0, 1, 5], 'a', ONE), set([1, 2, 4], 'a')])).toBe('ok')
  })

  test('an unknown write: may act late, but not after the next write of its client', () => {
    const [unknown, late] = [set([0, 1, 2], 'a', { ...ALL, ...ABORTED }), get([1, 7, 8], 'a')]
    expect(verdict([unknown, set([1, 3, 4], 'b'), late])).toBe('ok')
    expect(verdict([unknown, set([0, 3, 4], 'b'), late])).toBe('call-order')
  })

  test('the value of a refused call: is seen only at ONE', () => {
    const calls = [set([0, 1, 9], 'a', ALL), lock([1, 2, 8], 'b', { outcome: 'refused' })]
    expect(verdict([...calls, get([2, 3, 4], 'b', ONE)])).toBe('ok')
    expect(verdict([...calls, get([2, 3, 4], 'b')])).toBe('wrong-read')
  })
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
