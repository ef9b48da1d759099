import { checkHistories, checkKey, formatSummary } from '.'
import type { KeyOperation } from './key-operation'
import { append, increment, read, remove, removeIf, setIf, write } from './made-operations'

const A = { equals: 'a' }
const REFUSED = { outcome: 'refused' } as const
const PLAIN = { isPlain: true }

type Row = readonly [what: string, operations: readonly KeyOperation[]]

function table(verdict: string, options: Parameters<typeof checkKey>[1], rows: readonly Row[]) {
  test.each(rows)(`linearizable: %s: ${verdict}`, (_, operations) => {
    expect(checkKey(operations, options)).toMatchObject({ verdict })
  })
}

table('broken', {}, [
  [
    'a lost update, two having changed the same value',
    [write('a', [0, 1]), setIf(A, 'b', [2, 5]), setIf(A, 'c', [3, 4])],
  ],
  [
    'a lost update, two increments having the same answer',
    [increment([0, 3], 1), increment([1, 2], 1)],
  ],
  [
    'a stale read after an acknowledged write',
    [write('a', [0, 1]), write('b', [2, 3]), read('a', [4, 5])],
  ],
  [
    'a read that goes back while a write is under way',
    [write('a', [0, 1]), write('b', [2, 9]), read('b', [3, 4]), read('a', [5, 6])],
  ],
  [
    'a read that sees a refused compare-and-set',
    [write('a', [0, 1]), setIf({ equals: 'x' }, 'b', [2, 3], REFUSED), read('b', [4, 5])],
  ],
  [
    'a read that sees a write that failed',
    [write('a', [0, 1], { outcome: 'failed' }), read('a', [2, 3])],
  ],
  ['a condition refused that held', [write('a', [0, 1]), setIf(A, 'b', [2, 3], REFUSED)]],
  ['two holders of one lock', [setIf('absent', 'a', [0, 3]), setIf('absent', 'b', [1, 2])]],
  [
    'a lock released by one who does not hold it',
    [setIf('absent', 'a', [0, 1]), removeIf({ equals: 'b' }, [2, 3])],
  ],
  ['an increment counted twice', [increment([0, 1], 1), read('2', [2, 3])]],
  ['an increment of unknown outcome counted twice', [increment([0]), read('2', [2, 3])]],
  ['a deleted value that returns', [write('a', [0, 1]), remove([2, 3]), read('a', [4, 5])]],
  ['a lost append', [append('a', [0, 3]), append('b', [1, 2]), read('b', [4, 5])]],
  [
    'appends in one order, then in the other',
    [append('a', [0, 9]), append('b', [1, 8]), read('ab', [2, 3]), read('ba', [4, 5])],
  ],
  [
    'an append that answers too short a length',
    [append('a', [0, 1]), append('b', [2, 3], { answer: 1 })],
  ],
  [
    'an unknown write that shows up, vanishes and shows up again',
    [write('a', [0]), read('a', [1, 2]), write('b', [3, 4]), read('b', [5, 6]), read('a', [7, 8])],
  ],
  ['an unknown write seen before it began', [read('a', [0, 1]), write('a', [2])]],
])

table('linearizable', {}, [
  ['nothing at all', []],
  ['a read that overlaps a write and misses it', [write('a', [0, 3]), read(null, [1, 2])]],
  ['a read that begins when a write ends, and misses it', [write('a', [0, 1]), read(null, [1, 2])]],
  [
    'an unknown write that shows up late',
    [write('a', [0]), write('b', [1, 2]), read('b', [3, 4]), read('a', [5, 6])],
  ],
  [
    'an unknown write that never shows up',
    [write('a', [0]), read(null, [1, 2]), read(null, [3, 4])],
  ],
  [
    'an unknown compare-and-set that shows up after a refused one',
    [
      write('a', [0, 1]),
      setIf(A, 'b', [2]),
      setIf('absent', 'c', [3, 4], { ...REFUSED, answer: 'a' }),
      read('b', [5, 6]),
    ],
  ],
  [
    'a lock whose release is unknown',
    [setIf('absent', 'a', [0, 1]), removeIf(A, [2]), setIf('absent', 'b', [3, 4])],
  ],
  ['a gap that unknown increments fill', [increment([0]), increment([1]), increment([2, 3], 3)]],
  [
    'appends whose order only a length tells',
    [append('a', [0, 5], { answer: 3 }), append('bb', [1, 4], { answer: 2 }), read('bba', [6, 7])],
  ],
])

// Seen by a read, gone under `b`, and there again.
const seenTwice = (end: number, more = PLAIN) => [
  write('a', [0, end], PLAIN),
  read('a', [1, 2]),
  write('b', [3, 4], more),
  read('b', [5, 6]),
  read('a', [7, 8]),
]

table('broken', {}, [
  ['a plain write seen again before it ends', seenTwice(9)],
  ['a plain write seen again after its end', seenTwice(3)],
  ['a plain write seen again after a SERIAL one', seenTwice(9, { isPlain: false })],
])

test('linearizable: a history of several keys: each is checked alone, and failures are reported', () => {
  const other = { key: 'other' }
  const history = [
    write('a', [0, 1]),
    write('b', [2, 3], other),
    read('a', [4, 5]),
    read('a', [6, 7], other),
  ]
  const summary = checkHistories([history, [read(null, [0, 1])]])
  expect(summary).toMatchObject({
    keys: 3,
    linearizable: 2,
    broken: 1,
    undecided: 0,
    operations: 5,
  })
  expect(
    formatSummary(summary),
  ).toBe(`3 keys, 2 linearizable, 1 broken, 0 undecided, 5 operations, ${summary.steps} steps

Key other: No order explains all answers. The longest found:
  at first nothing
  client 2, 2–3: write "b": ok → "b"
None of these can follow:
  client 6, 6–7: read: ok, "a"`)
})

test('linearizable: the steps are used up: undecided', () => {
  const operations = [write('a', [0, 1]), write('b', [2, 3]), read('b', [4, 5])]
  expect(checkKey(operations, { stepsMax: 1 })).toMatchObject({ verdict: 'undecided' })
})

test.each<[string, KeyOperation]>([
  ['a read that does not say what it read', { ...read(null, [0, 1]), answer: undefined }],
  ['an increment without its number', increment([0, 1])],
  ['an end before the beginning', write('a', [1, 0])],
  ['an answer without an end', write('a', [0], { outcome: 'ok' })],
  ['a plain write that answers what was there', write('a', [0, 1], { ...PLAIN, answer: null })],
])('linearizable: %s: throws, as it would pass or fail for no reason', (_, operation) => {
  expect(() => checkKey([operation])).toThrow()
})
