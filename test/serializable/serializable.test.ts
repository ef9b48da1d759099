import { findAnomaly, type Transacted } from '.'

type Keys = Readonly<Record<string, string | null>>

function made(
  name: string,
  [begin, end = Number.POSITIVE_INFINITY]: readonly number[],
  reads: Keys,
  writes: Readonly<Record<string, string>> = {},
  more: Partial<Transacted> = {},
): Transacted {
  return {
    name,
    begin: begin!,
    end,
    outcome: end === Number.POSITIVE_INFINITY ? 'unknown' : 'ok',
    reads: new Map(Object.entries(reads)),
    writes: new Map(Object.entries(writes)),
    ...more,
  }
}

const BOTH = made('both', [0, 1], { a: null, b: null }, { a: 'a1', b: 'b1' })

test.each<[string, readonly Transacted[]]>([
  ['half of a transaction is seen', [BOTH, made('r', [0, 1], { a: 'a1', b: null })]],
  [
    'a lost update',
    [BOTH, made('x', [2, 5], { a: 'a1' }, { a: 'x' }), made('y', [2, 5], { a: 'a1' }, { a: 'y' })],
  ],
  [
    'write skew',
    [
      BOTH,
      made('x', [2, 5], { a: 'a1', b: 'b1' }, { a: 'x' }),
      made('y', [2, 5], { a: 'a1', b: 'b1' }, { b: 'y' }),
    ],
  ],
  ['an old value after the transaction has ended', [BOTH, made('r', [2, 3], { a: null })]],
  [
    'a transaction of unknown outcome that shows in one key and not in another',
    [
      made('t', [0], { a: null, b: null }, { a: 'a1', b: 'b1' }),
      made('x', [1, 2], { b: null }, { b: 'x' }),
      made('r', [3, 4], { a: 'a1', b: 'x' }),
    ],
  ],
  ['a value that nobody has written', [made('r', [0, 1], { a: 'x' })]],
  [
    'a value of one that failed',
    [made('t', [0, 1], {}, { a: 'x' }, { outcome: 'failed' }), made('r', [2, 3], { a: 'x' })],
  ],
  [
    'two see two transactions in different orders',
    [
      made('x', [0, 9], { a: null }, { a: 'x' }),
      made('y', [0, 9], { b: null }, { b: 'y' }),
      made('r', [0, 9], { a: 'x', b: null }),
      made('s', [0, 9], { a: null, b: 'y' }),
    ],
  ],
  [
    'a plain write that a transaction has not seen, and that is seen before it',
    [
      made('w', [1, 2], {}, { a: 'w' }),
      made('r', [3, 4], { b: null }),
      made('t', [0, 9], { a: null, b: null }, { b: 't' }),
    ],
  ],
  [
    'a plain write seen before it began',
    [made('r', [0, 1], { a: 'x' }), made('w', [2, 3], {}, { a: 'x' })],
  ],
  [
    'a plain write that is seen, gone, and there again before it ends',
    [
      made('w', [0, 9], {}, { a: 'w' }),
      made('t', [1, 2], { a: 'w' }, { a: 't' }),
      made('r', [3, 4], { a: 'w' }),
    ],
  ],
])('serializable: %s: found', (_, history) => {
  expect(findAnomaly(history)?.transactions.length).toBeGreaterThan(0)
})

test.each<[string, readonly Transacted[]]>([
  ['nothing', []],
  ['transactions one after the other', [BOTH, made('r', [2, 3], { a: 'a1', b: 'b1' })]],
  [
    'a read beside a transaction that sees nothing of it',
    [BOTH, made('r', [0, 2], { a: null, b: null })],
  ],
  [
    'a transaction of unknown outcome that nobody has seen',
    [made('t', [0], { a: null }, { a: 'x' }), made('y', [1, 2], { a: null }, { a: 'y' })],
  ],
  [
    'one of unknown outcome that takes place late',
    [
      made('t', [0], { a: null }, { a: 'x' }),
      made('r', [1, 2], { a: null }),
      made('s', [3, 4], { a: 'x' }),
    ],
  ],
])('serializable: %s: an order exists', (_, history) => {
  expect(findAnomaly(history)).toBeUndefined()
})
