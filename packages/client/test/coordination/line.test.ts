import { excerptFor, type LockLineEntry, turnsAhead } from '@cassiopeia/protocol'
import { isAdmitted, isWithin } from '../../src/coordination/line'

function lineOf(fields: (index: number) => Pick<LockLineEntry, 'kind' | 'seats'>) {
  const entry = (_: unknown, i: number) => ({ id: `${i}`, ttlMs: 1_000, beat: 0, ...fields(i) })
  return { entries: Array.from({ length: 40 }, entry) }
}

test.each([[[]], [[0]], [[1]], [[20]], [[39]], [[5, 6, 30]]])(
  'line: readers, and writers at %j: an excerpt admits the same members as the line',
  (writers: number[]) => {
    const line = lineOf((i) => ({ kind: writers.includes(i) ? 'alone' : 'shared' }))
    for (const { id } of line.entries) {
      expect([id, isAdmitted(excerptFor(line, id), id)]).toEqual([id, isAdmitted(line, id)])
      expect(turnsAhead(excerptFor(line, id), id) === 0).toBe(isAdmitted(line, id))
    }
  },
)

test.each([1, 7, 40, 50])('line: a semaphore of %d seats: an excerpt admits the same', (seats) => {
  const line = lineOf(() => ({ kind: 'shared', seats }))
  for (const [i, { id }] of line.entries.entries()) {
    expect([id, isWithin(excerptFor(line, id), id, seats)]).toEqual([id, i < seats])
  }
})

test('line: a waiter of a lock gets two entries; a barrier and a stranger get all', () => {
  const lock = lineOf(() => ({ kind: 'alone' }))
  const barrier = lineOf(() => ({ kind: 'shared', seats: 0 }))
  expect(excerptFor(lock, '30').entries.map(({ id }) => id)).toEqual(['0', '30'])
  expect(excerptFor(lock, 'stranger')).toBe(lock)
  expect(excerptFor(barrier, '30')).toBe(barrier)
})
