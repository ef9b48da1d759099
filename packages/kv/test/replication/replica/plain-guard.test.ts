import {
  CELL_STAMP_AT,
  cellBytes,
  makeSerialCell,
  NEVER,
  STAMP_BYTES,
  ValueKind,
  writeCell,
} from '@cassiopeia/protocol'
import type { ReadSink } from '@cassiopeia/storage'
import { hides } from '../../../src/replication/replica/hides'
import { PlainGuard } from '../../../src/replication/replica/plain-guard'

const KEY = Buffer.from('key')
const stampOf = (ms: number) => Buffer.alloc(STAMP_BYTES).fill(ms, 5, 6)

function plain(ms: number): Buffer {
  const cell = Buffer.alloc(cellBytes(KEY.length, KEY.length))
  writeCell(cell, 0, KEY, KEY, 0, ValueKind.bytes)
  stampOf(ms).copy(cell, CELL_STAMP_AT)
  return cell
}

function atomic(ms: number, changedMs: number): Buffer {
  const changed = stampOf(changedMs).toString('hex')
  const record = { changed, since: NEVER, fence: NEVER, done: [] }
  const value = { value: KEY, kind: ValueKind.bytes, expiryMs: 0 }
  return makeSerialCell({ key: KEY, ...value, stamp: stampOf(ms), record })
}

test.each([
  ['between its last change and its stamp', plain(5), true],
  ['that is its last change', plain(3), false],
  ['before its last change', plain(2), false],
  ['that beats it anyway', plain(8), false],
  ['of another round', atomic(5, 5), false],
])('plain guard: an atomic cell meets a cell %s', (_, held, expected) => {
  expect(hides(atomic(7, 3), 0, held, 0)).toBe(expected)
})

test('plain guard: a plain cell arrives while the key is read from a file: it is kept', async () => {
  const reads: ReadSink[] = []
  const kept: Buffer[] = []
  const guard = new PlainGuard({
    store: {
      isPending: () => false,
      settled: async () => {},
      readNow: () => false,
      read: (...[, , , , , sink]) => void reads.push(sink),
    },
    covers: () => true,
    onKept: (cell) => kept.push(cell),
  })
  const onVerdict = jest.fn()
  expect(guard.judge(atomic(7, 3), 0, 0, 1)).toBe('unknown')
  const judged = guard.judgeLater(atomic(7, 3), 0, 1, onVerdict)
  expect(guard.judge(plain(5), 0, 0, 1)).toBe('free')
  reads[0]!.onRead(0, plain(3), 0)
  await Promise.resolve()
  reads[1]!.onRead(0, plain(5), 0)
  await judged
  expect([onVerdict.mock.calls, kept]).toEqual([[['hides']], [plain(5)]])
})
