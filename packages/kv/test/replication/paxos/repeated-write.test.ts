import {
  CELL_STAMP_AT,
  cellBytes,
  momentOf,
  NEVER,
  nameOfRepeat,
  nameRepeat,
  STAMP_BYTES,
  STAMP_COUNTER_MAX,
  type StoredValue,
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

/** A plain write that a replica has taken. */
function plainCell(ms: number): Buffer {
  const cell = Buffer.alloc(cellBytes(KEY.length, 1))
  writeCell(cell, 0, KEY, Buffer.from('x'), 0, 1)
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
const repeatedSince = (ms: number, isNull = false) =>
  taskOf(ms, {
    isRepeat: true,
    isPlain: true,
    run: (_, stamp) => ({ next: isNull ? null : text('mine'), result: { applied: true, stamp } }),
  })

function carryOut(cell: Buffer | undefined, ms: number, ...tasks: Task[]) {
  const { cell: next, outcomes } = advance({
    key: KEY,
    newest: cell,
    forgotten: NEVER,
    ballot: ballotOf(ms),
    tasks,
    wallMs: ms,
  })
  return { cell: next!, outcomes, states: outcomes.map(({ state }: TaskOutcome) => state) }
}

test('a repeated plain write: only plain writes have come since: it is applied', () => {
  const first = carryOut(plainCell(1_100), 2_000, repeatedSince(1_000))
  expect(first.states).toEqual(['done'])
  expect(carryOut(first.cell, 2_100, repeatedSince(1_002)).states).toEqual(['done'])
})

test('repeated plain writes: each has a stamp of its own', () => {
  const { outcomes } = carryOut(plainCell(1_100), 2_000, repeatedSince(1_000), repeatedSince(1_001))
  const stamps = outcomes.map((outcome) => (outcome as { result: { stamp: string } }).result.stamp)
  expect(new Set(stamps).size).toBe(2)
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
  const again = () => repeatedSince(1_000, true)
  const first = carryOut(plainCell(900), 2_000, again())
  const later = carryOut(first.cell, 2_100, taskOf(2_050, {}))
  const { outcomes } = carryOut(later.cell, 2_200, again())
  const stamp = stampText(ballotOf(2_000), 0)
  expect(outcomes).toEqual([{ state: 'done', result: { applied: true, stamp } }])
})

test('a repeated plain write: its name is the same in each attempt, and older than the first', () => {
  const cell = plainCell(0)
  cell.fill(0, CELL_STAMP_AT, CELL_STAMP_AT + STAMP_BYTES)
  expect(nameOfRepeat(cell, 0)).toBeUndefined()
  const names = [1_500, 2_600].map((floorMs, i) => {
    cell.writeUIntBE(floorMs, CELL_STAMP_AT, 6)
    cell.writeUInt16BE(STAMP_COUNTER_MAX, CELL_STAMP_AT + 6)
    nameRepeat(cell, 1_000, i / 2)
    return nameOfRepeat(cell, 0)!
  })
  expect(names[0]).toBe(names[1])
  expect(momentOf(names[0]!)).toBe(momentOf(stampText(ballotOf(1_000), 0)))
})

test('a repeated plain write: the record has dropped only plain writes: it is applied', () => {
  const read = taskOf(90_000, { mayRepeat: true, run: () => ({ result: null }) })
  const aged = carryOut(plainCell(1_100), 90_000, read)
  expect(carryOut(aged.cell, 91_000, repeatedSince(1_000)).states).toEqual(['done'])

  const many = Array.from({ length: 70 }, (_, i) => repeatedSince(1_001 + i))
  const first = carryOut(plainCell(1_100), 2_000, ...many.slice(0, 3))
  const full = carryOut(first.cell, 2_100, ...many.slice(3, 66))
  expect(carryOut(full.cell, 2_200, repeatedSince(1_000)).states).toEqual(['done'])
})
