import { KeyedRandom } from '@cassiopeia/env'
import { shortHash } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { parseStoreOptions } from '../../../src/options'
import {
  BEGINNINGS_MAX,
  type BeginningRule,
  Beginnings,
  decodeRules,
  encodeRules,
  TEXT_KEYS,
} from '../../../src/table/filters/beginnings'
import { randomRules, randomText } from './outline-support'

function countOf(rules: readonly BeginningRule[], prefix: string): number {
  return new Beginnings(rules).ofPrefix(Buffer.from(prefix)).length
}

describe('beginnings', () => {
  test('beginnings: text, and text after a fixed part: where they end', () => {
    // c, ca, cart, cart:, cart:4, cart:42, cart:42:
    expect(countOf(TEXT_KEYS, 'cart:42:apples')).toBe(7)
    const rules = [...TEXT_KEYS, { prefix: Buffer.from('#g'), lengths: [6, 9], text: false }]
    expect(['#', '#g123', '#g1234', '#g1234567:1:2', '#h'].map((p) => countOf(rules, p))).toEqual([
      0, 0, 1, 2, 2,
    ])
  })

  test('beginnings: their hashes: those of fnv-plus', () => {
    const key = Buffer.from('cart:4\xff:x', 'latin1')
    const hashes = [1, 2, 4, 5, 6, 8].map((length) => shortHash(key, 0, length))
    expect([...new Beginnings(TEXT_KEYS).ofPrefix(key)]).toEqual(hashes)
  })

  testSeeds(
    'beginnings: random rules: a key has those of each of its prefixes',
    20,
    async (seed) => {
      const random = new KeyedRandom(seed, 'keys')
      const rules = randomRules(random)
      const stored = decodeRules(encodeRules(rules))!
      const walker = new Beginnings(rules)
      const keys = Array.from({ length: 40 }, () => randomText(random, 12)).sort()
      for (const [i, key] of keys.entries()) {
        let shared = 0
        while (shared < key.length && key[shared] === keys[i - 1]?.[shared]) shared += 1
        walker.ofKey(Buffer.from(`-${key}-`), 1, key.length + 1, shared, BEGINNINGS_MAX)
        const own = [...walker.hashes.subarray(0, walker.count)]
        const wanted = new Beginnings(stored).ofPrefix(Buffer.from(key.slice(0, random.below(13))))
        expect(own.slice(0, wanted.length)).toEqual([...wanted])
      }
      // Any bytes are either refused, or the encoding of their rules.
      const bytes = Buffer.from(random.bytes(random.below(8)).map((byte) => byte % 3))
      const decoded = decodeRules(bytes)
      expect(decoded === undefined || encodeRules(decoded).equals(bytes)).toBe(true)
    },
  )

  test('beginnings: the option: wrong rules are refused', () => {
    const prefix = Buffer.alloc(0)
    for (const beginnings of [
      {},
      [null],
      [{ prefix, lengths: [2, 2], text: true }],
      [{ prefix }],
    ]) {
      const options = { directory: '/data', beginnings: beginnings as BeginningRule[] }
      expect(() => parseStoreOptions(options)).toThrow(/beginnings must be a list/)
    }
  })
})
