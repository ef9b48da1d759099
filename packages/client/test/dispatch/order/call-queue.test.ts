import { type Entry, KeyState, type Mode } from '../../../src/dispatch/order/call-queue'

const [ONE, QUORUM] = [1, 4]
const MODES = ['read', 'write', 'timestamp', 'claim', 'observe'] as const

/** One key's calls, which are numbered from 1 in the order in which they are made. */
function openKey() {
  const key = new KeyState(0)
  const entries: Entry[] = []
  const begun: number[] = []
  const advance = (nowMs: number) => {
    for (const queue of [...key.queues, ...key.queues]) {
      for (let entry = queue.next(nowMs); entry; entry = queue.next(nowMs)) {
        queue.run(entry)
        begun.push(entry.number)
      }
    }
    return begun
  }
  const call = (mode: Mode, need = QUORUM, nowMs = 0, more: Partial<Entry> = {}) => {
    const number = entries.length + 1
    const entry = { number, mode, isDone: false, queue: undefined, gateMs: 0, ...more }
    entries.push(entry)
    key.queueFor(need).add(entry, nowMs)
    key.queueFor(need).wait(entry)
    return advance(nowMs)
  }
  const end = (number: number, nowMs = 0) => {
    const entry = entries.find((each) => each.number === number)!
    entry.isDone = true
    entry.queue!.remove(entry)
    return advance(nowMs)
  }
  return { key, call, end, advance }
}

test.each<[Mode, Mode[]]>([
  ['read', ['read', 'observe']],
  ['write', []],
  ['timestamp', ['timestamp']],
  ['claim', ['claim', 'observe']],
  ['observe', ['read', 'claim', 'observe']],
])('call queue: a %s runs: only %j begin beside it, the others when it ends', (first, beside) => {
  for (const mode of MODES) {
    const { call, end } = openKey()
    call(first)
    expect([mode, call(mode).length]).toEqual([mode, beside.includes(mode) ? 2 : 1])
    expect(end(1)).toEqual([1, 2])
  }
})

test('call queue: a write waits for reads: later reads do not pass it, however long it takes', () => {
  const { call, end, advance } = openKey()
  for (const mode of ['read', 'read', 'write', 'read'] as const) call(mode)
  expect(advance(60_000)).toEqual([1, 2])
  expect(end(2)).toEqual([1, 2])
  expect(end(1)).toEqual([1, 2, 3])
  expect(end(3)).toEqual([1, 2, 3, 4])
})

test.each<[Mode, Mode]>([
  ['write', 'read'],
  ['read', 'write'],
  ['write', 'write'],
  ['claim', 'read'],
  ['observe', 'write'],
])(
  'call queue: a %s, then a %s with another need: it waits until the first is 250 ms old',
  (first, mode) => {
    const stuck = openKey()
    stuck.call(first, QUORUM, 0)
    expect(stuck.call(mode, ONE, 100)).toEqual([1])
    expect(stuck.key.queueFor(ONE).wakeMs(100)).toBe(250)
    expect(stuck.advance(249)).toEqual([1])
    expect(stuck.advance(250)).toEqual([1, 2])
    stuck.end(2, 260)
    expect(stuck.call(mode, ONE, 260)).toEqual([1, 2, 3])

    const healthy = openKey()
    healthy.call(first, QUORUM)
    healthy.call(mode, ONE)
    expect(healthy.end(1, 5)).toEqual([1, 2])
  },
)

test('call queue: reads with different needs: they do not wait for each other', () => {
  const { call } = openKey()
  call('read', QUORUM)
  expect(call('read', ONE)).toEqual([1, 2])
})

test('call queue: the key has a stray: writes of every need wait, and reads do not', () => {
  const { key, call, advance } = openKey()
  key.strays.push({ deadlineMs: 0, abandon() {} })
  call('read', QUORUM)
  call('write', ONE)
  expect(advance(60_000)).toEqual([1])
  key.strays = []
  expect(advance(60_000)).toEqual([1, 2])
})

test('call queue: a transaction is stuck: a call waits one second for its claim', () => {
  const { key, call, advance } = openKey()
  call('claim', QUORUM, 0)
  call('read', QUORUM, 500)
  expect(key.queueFor(QUORUM).wakeMs(500)).toBe(1_500)
  expect(advance(1_499)).toEqual([1])
  expect(advance(1_500)).toEqual([1, 2])
})

test('call queue: a transaction touches the key late: it goes before the calls made after it', () => {
  const { call, end } = openKey()
  for (const number of [1, 2, 4]) call('write', QUORUM, 0, { number })
  call('claim', QUORUM, 0, { number: 3 })
  for (const number of [1, 2]) end(number)
  expect(end(3)).toEqual([1, 2, 3, 4])
})
