import { CELL_STAMP_AT, cellBytes, WriteMode, writeCell } from '@cassiopeia/protocol'
import { RecentCells } from '../../../src/replication/replica/recent-cells'

function cellAt(ms: number): Buffer {
  const cell = Buffer.alloc(cellBytes(1, 0))
  writeCell(cell, 0, Buffer.from('k'), Buffer.alloc(0), 0, 0)
  cell.writeUIntBE(ms, CELL_STAMP_AT, 6)
  return cell
}

const stampAt = (ms: number) => cellAt(ms).subarray(CELL_STAMP_AT, CELL_STAMP_AT + 16)

/** A replica of eight entries, whose store keeps the newest cell of each hash. */
function replica() {
  const recent = new RecentCells(8)
  const newest = new Map<number, number>()
  const begin = (ms: number, hash = 1, liftsPromise = false) => {
    let answer = ''
    const onWritten = (_: number, newer?: Buffer, _at?: number, isDisputed?: boolean) => {
      answer = newer === undefined ? 'applied' : isDisputed ? 'disputed' : 'dominated'
    }
    recent.add(WriteMode.write, cellAt(ms), 0, hash, liftsPromise, undefined)
    const token = recent.intercept({ onWritten, onWriteFailed() {} }, 0)
    const top = Math.max(ms, newest.get(hash) ?? 0)
    newest.set(hash, top)
    return () => {
      recent.onWritten(token, top > ms ? cellAt(top) : undefined, 0)
      return answer
    }
  }
  return { recent, begin, write: (...cell: Parameters<typeof begin>) => begin(...cell)() }
}

test('recent cells: a cell below a newer one: applied only if it was accepted before', () => {
  const { write } = replica()
  expect([5, 9, 5, 7, 7].map((ms) => write(ms)).join()).toBe(
    'applied,applied,applied,dominated,dominated',
  )
})

test('recent cells: a newer cell has lifted a promise: disputed, for that key alone', () => {
  const { write } = replica()
  write(8, 1, true)
  write(9)
  write(9, 2)
  expect([write(7), write(7, 2)]).toEqual(['disputed', 'dominated'])
})

test('recent cells: another copy is being written: disputed only if it came first', () => {
  const { write, begin } = replica()
  begin(5)
  write(9)
  const first = begin(7)
  begin(7)
  expect([write(5), first()]).toEqual(['disputed', 'dominated'])
})

test('recent cells: the ring has dropped the cell: disputed, and reported as forgotten', () => {
  const { write, recent } = replica()
  for (let ms = 1; ms <= 12; ms += 1) write(ms)
  expect(write(2)).toBe('disputed')
  expect(recent.report(1, stampAt(2), stampAt(12)).isRemembered).toBe(false)
  const { cells, isRemembered, isClosed } = recent.report(1, stampAt(10), stampAt(11))
  expect([cells.length, isRemembered, isClosed]).toEqual([2, true, true])
  expect(recent.report(1, stampAt(10), stampAt(13)).isClosed).toBe(false)
})

test('recent cells: stamps leave the ring out of order: exactly the highest is the limit', () => {
  const { write, recent } = replica()
  // Each of these times lies in two words of its stamp.
  for (const ms of [0x1_0009, 0x2_0003, 0x2_0005, 0x1_ffff, 0x2_0004]) write(ms)
  for (let i = 0; i < 8; i += 1) write(1)
  const isRemembered = (ms: number) => recent.report(2, stampAt(ms), stampAt(ms)).isRemembered
  expect([0x2_0005, 0x2_0006].map(isRemembered)).toEqual([false, true])
})
