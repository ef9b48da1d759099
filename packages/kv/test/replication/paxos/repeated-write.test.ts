import {
  CELL_STAMP_AT,
  CellFlag,
  cellBytes,
  isNodeName,
  momentOf,
  NEVER,
  nameOfRepeat,
  nameRepeat,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  type StoredValue,
  serialRecordOf,
  setCellExpiryMs,
  stampText,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import {
  advance,
  type Task,
  type TaskOutcome,
} from '../../../src/replication/paxos/operations/advance'

const KEY = Buffer.from('key')
const text = (value: string): StoredValue => ({ bytes: Buffer.from(value), kind: 1, expiryMs: 0 })

function ballotOf(ms: number, tag = 1): Buffer {
  const ballot = Buffer.alloc(STAMP_BYTES)
  writeStamp(ballot, 0, ms, 0, Buffer.alloc(8, tag))
  return ballot
}

/** A plain write that a replica has taken. A value of null makes it a delete. */
function plainCell(ms: number, value: string | null = 'x', expiryMs = 0): Buffer {
  const bytes = Buffer.from(value ?? '')
  const cell = Buffer.alloc(cellBytes(KEY.length, bytes.length))
  if (value === null) writeCell(cell, 0, KEY, bytes, CellFlag.tombstone, 0)
  else writeCell(cell, 0, KEY, bytes, expiryMs > 0 ? CellFlag.expires : 0, 1)
  if (expiryMs > 0) setCellExpiryMs(cell, 0, expiryMs)
  ballotOf(ms).copy(cell, CELL_STAMP_AT)
  return cell
}

function taskOf(sentMs: number, more: Partial<Task>): Task {
  const tokens = [stampText(ballotOf(sentMs, sentMs % 251), 0)]
  const named = { tokens, isRepeat: false, isNamed: true, mayRepeat: false, results: new Map() }
  return {
    ...named,
    run: (_, stamp) => ({ next: text('y'), result: { applied: true, stamp } }),
    ...more,
  }
}

/** A plain write that its client has first sent at a time. */
const repeatedSince = (ms: number, written = plainCell(0, 'mine'), more: Partial<Task> = {}) =>
  taskOf(ms, { isRepeat: true, written, ...more })

function carryOut(cell: Buffer | undefined, ms: number, ...tasks: Task[]) {
  const { cell: next, outcomes } = advance({
    key: KEY,
    newest: cell,
    forgotten: NEVER,
    ballot: ballotOf(ms),
    tasks,
    wallMs: ms,
  })
  return {
    cell: next!,
    outcomes,
    changed: serialRecordOf(next!, 0).changed,
    states: outcomes.map(({ state }: TaskOutcome) => state),
  }
}

test.each<[string, Buffer, Buffer, string]>([
  ['another value', plainCell(1_100), plainCell(0, 'mine'), 'unknown'],
  ['a tombstone', plainCell(1_100, null), plainCell(0), 'unknown'],
  ['a value that it deletes', plainCell(1_100), plainCell(0, null), 'unknown'],
  ['its value with a TTL', plainCell(1_100, 'x', 9_000), plainCell(0), 'unknown'],
  ['its value without its TTL', plainCell(1_100), plainCell(0, 'x', 9_000), 'unknown'],
  [
    'its value with a shorter TTL',
    plainCell(1_100, 'x', 7_000),
    plainCell(0, 'x', 9_000),
    'unknown',
  ],
  [
    'its value with a longer TTL',
    plainCell(1_100, 'x', 9_500),
    plainCell(0, 'x', 9_000),
    'unknown',
  ],
  ['its value', plainCell(1_100), plainCell(0), 'done'],
  ['its value and TTL', plainCell(1_100, 'x', 8_100), plainCell(0, 'x', 9_000), 'done'],
  ['its value, which has expired', plainCell(1_100, 'x', 1_200), plainCell(0, 'x', 2_100), 'done'],
])(
  'a repeated plain write: a later plain write has left %s: no effect',
  (_, cell, written, state) => {
    const { states, changed } = carryOut(cell, 2_000, repeatedSince(1_000, written))
    expect([states, changed]).toEqual([[state], stampText(cell, CELL_STAMP_AT)])
  },
)

test('a repeated delete: the key is absent: it has its own stamp, and replaces no set', () => {
  const del = carryOut(plainCell(1_100, null), 2_000, repeatedSince(1_000, plainCell(0, null)))
  const stamp = stampText(ballotOf(2_000), 0)
  expect(del.outcomes).toEqual([{ state: 'done', result: { applied: true, stamp } }])
  const freshFrom = momentOf(stampText(ballotOf(1_500), 0))
  const set = repeatedSince(1_001, undefined, { freshFrom })
  expect(carryOut(del.cell, 2_100, set).states).toEqual(['unknown'])
})

test('a repeated plain write: its value has got a fence since: unknown', () => {
  const fence = momentOf(stampText(ballotOf(1_150), 0))
  const run = () => ({ next: text('mine'), fence, result: null })
  const fenced = carryOut(plainCell(1_100), 1_200, taskOf(1_150, { run }))
  expect(carryOut(fenced.cell, 2_000, repeatedSince(1_000)).states).toEqual(['unknown'])
})

test('a repeated plain write: a write during its call has replaced it: done, below that write', () => {
  const knowing = (ms: number) =>
    repeatedSince(1_000, undefined, { freshFrom: momentOf(stampText(ballotOf(ms), 0)) })
  const other = stampText(ballotOf(1_100), 0)
  const { outcomes, changed } = carryOut(plainCell(1_100), 2_000, knowing(1_100))
  const { stamp } = (outcomes[0] as { result: { stamp: string } }).result
  expect([changed, momentOf(stamp), stamp < other]).toEqual([other, momentOf(other), true])
  const atomic = carryOut(plainCell(1_100), 1_200, taskOf(1_150, {}))
  expect(carryOut(atomic.cell, 2_000, knowing(1_101)).states).toEqual(['unknown'])
})

test('a repeated plain write: an atomic operation looks like a plain cell: it replaces nothing', () => {
  // The full record begins with an operation that got its name and its ballot at the same moment.
  const unnamed = () => taskOf(1_200, { isNamed: false })
  const full = carryOut(plainCell(1_100), 1_200, ...Array.from({ length: 65 }, unnamed))
  const freshFrom = momentOf(stampText(ballotOf(1_150), 0))
  const retry = repeatedSince(1_000, undefined, { freshFrom })
  expect(carryOut(full.cell, 2_000, retry).states).toEqual(['unknown'])
})

test('a repeated plain write: a round may have run it under another name: unknown', () => {
  const first = carryOut(plainCell(900), 1_100, taskOf(1_050, { written: plainCell(0) }))
  const later = carryOut(first.cell, 1_200, taskOf(1_150, {}))
  expect(carryOut(later.cell, 2_000, repeatedSince(1_000)).states).toEqual(['unknown'])
})

test('a repeated plain write: an atomic operation may have built on its first attempt: unknown', () => {
  const atomic = carryOut(plainCell(1_100), 1_200, taskOf(1_150, {}))
  expect(carryOut(atomic.cell, 2_000, repeatedSince(1_000)).states).toEqual(['unknown'])
  const together = carryOut(plainCell(1_100), 1_200, taskOf(1_150, {}), repeatedSince(1_000))
  expect(together.states).toEqual(['done', 'unknown'])
})

test('a repeated plain write: a later atomic operation is named with the time of its ballot: unknown', () => {
  const atomic = carryOut(plainCell(1_100), 1_200, taskOf(1_200, { isNamed: false }))
  expect(carryOut(atomic.cell, 2_000, repeatedSince(1_000)).states).toEqual(['unknown'])
})

test('a repeated plain write: the plain write below the atomic operations is older: it is applied', () => {
  const atomic = carryOut(plainCell(900), 1_200, taskOf(1_150, {}))
  expect(carryOut(atomic.cell, 2_000, repeatedSince(1_000)).states).toEqual(['done'])
})

test('a repeated plain write: an earlier attempt was decided: it returns the same result', () => {
  const again = () => repeatedSince(1_000)
  const first = carryOut(plainCell(900), 2_000, again())
  const later = carryOut(first.cell, 2_100, taskOf(2_050, {}))
  const { outcomes } = carryOut(later.cell, 2_200, again())
  const stamp = stampText(ballotOf(2_000), 0)
  expect(outcomes).toEqual([{ state: 'done', result: { applied: true, stamp } }])
})

test.each([
  [999, STAMP_COUNTER_MAX, 1_000, 0],
  [1_000, 0, 1_000, 1],
  [1_000, 7, 1_000, 8],
])('a repeated plain write: after the floor %d.%d: its name follows the floor', (...row) => {
  const [floorMs, floorCounter, ms, counter] = row
  const cell = plainCell(0)
  writeStamp(cell, CELL_STAMP_AT, floorMs, floorCounter, Buffer.alloc(8))
  expect(nameOfRepeat(cell, 0)).toBeUndefined()
  const [first, second, lateName] = [1_500, 2_600, 2 ** 25].map((retryFloorMs, i) => {
    nameRepeat(cell, retryFloorMs, i / 3)
    return nameOfRepeat(cell, 0)!
  })
  const time = Buffer.alloc(STAMP_BYTES)
  writeStamp(time, 0, ms, counter, Buffer.alloc(8))
  expect([second, isNodeName(first!)]).toEqual([first, false])
  expect(momentOf(first!)).toBe(momentOf(stampText(time, 0)))
  // A name that the field cannot express moves back, which only adds doubt.
  expect(lateName! < first!).toBe(true)
})
