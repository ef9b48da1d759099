import {
  CELL_STAMP_AT,
  cellBytes,
  cellValue,
  isTombstone,
  NEVER,
  precedenceOf,
  STAMP_BYTES,
  stampText,
  ValueKind,
  versionOf,
  writeCell,
  writeStamp,
} from '@cassiopeia/protocol'
import { advance, type Task } from '../../../src/replication/paxos/operations/advance'
import { hides } from '../../../src/replication/replica/hides'

const key = Buffer.from('k')

function stampAt(ms: number): Buffer {
  const stamp = Buffer.alloc(STAMP_BYTES)
  writeStamp(stamp, 0, ms, 0, Buffer.alloc(8, 7))
  return stamp
}

function plainAt(ms: number): Buffer {
  const value = Buffer.from(`plain ${ms}`)
  const cell = Buffer.alloc(cellBytes(key.length, value.length))
  writeCell(cell, 0, key, value, 0, ValueKind.text)
  stampAt(ms).copy(cell, CELL_STAMP_AT)
  return cell
}

function round(newest: Buffer, ms: number, parts: Partial<Task>): Buffer {
  const flags = { isRepeat: false, isNamed: false, mayRepeat: true }
  const task: Task = {
    tokens: [stampText(stampAt(ms), 0)],
    ...flags,
    results: new Map(),
    run: () => ({ result: 0 }),
    ...parts,
  }
  return advance({ key, newest, forgotten: NEVER, ballot: stampAt(ms), tasks: [task], wallMs: ms })
    .cell!
}

const textAt = (ms: number) => stampText(stampAt(ms), 0)
const ended = round(plainAt(10), 50, { run: () => ({ next: null, yields: true, result: 0 }) })

test('precedence: a delete that yields: is a new version, and keeps out only older writes', () => {
  const again = round(ended, 60, {})
  expect([versionOf(again, 0), precedenceOf(again, 0)]).toEqual([textAt(50), textAt(10)])
  expect([5, 10, 20].map((ms) => hides(again, 0, plainAt(ms), 0))).toEqual([false, false, true])
  expect(isTombstone(round(again, 70, { plain: plainAt(10) }), 0)).toBe(true)
})

test.each([
  [[20, 30, 30], 70],
  [[30, 20, 30], 60],
])(
  'precedence: plain writes come late, in the order %j: the newest wins once',
  (order, versionMs) => {
    const cell = order.reduce(
      (newest, ms, i) => round(newest, 60 + 10 * i, { plain: plainAt(ms) }),
      ended,
    )
    expect(String(cellValue(cell, 0))).toBe('plain 30')
    expect([versionOf(cell, 0), precedenceOf(cell, 0)]).toEqual([textAt(versionMs), textAt(30)])
  },
)

test("precedence: a client's change follows the delete: it does not yield", () => {
  const next = { bytes: Buffer.from('new'), kind: ValueKind.text, expiryMs: 0 }
  const created = round(ended, 60, { run: () => ({ next, result: 0 }) })
  expect(String(cellValue(round(created, 70, { plain: plainAt(20) }), 0))).toBe('new')
})
