import { KeyedRandom } from '@cassiopeia/env'
import { testSeeds } from '../../../../../test/seed'
import { commonPrefix } from '../../../src/memtable/key-bytes'
import { PrefixFilter } from '../../../src/table/filters/prefix-filter'

function filterOf(keys: readonly Buffer[]): PrefixFilter {
  const filter = new PrefixFilter(keys.length)
  for (const key of keys) filter.add(key, 0, key.length)
  return filter
}

function mayHave(filter: PrefixFilter, lower: Buffer, upper: Buffer | undefined): boolean {
  return filter.mayHave(lower, upper, commonPrefix(lower, upper))
}

/** The range of all keys with this prefix, which must not end with the highest byte. */
function prefixRange(text: string): [Buffer, Buffer] {
  const upper = Buffer.from(text)
  upper[upper.length - 1]! += 1
  return [Buffer.from(text), upper]
}

describe('prefix filter', () => {
  testSeeds('prefix filter: random keys and ranges: no key is missed', 20, async (seed) => {
    const random = new KeyedRandom(seed, 'outline')
    const signs = ['ab', 'a:', 'ab:/\xff\x00', '01-'][seed % 4]!
    const word = () =>
      Buffer.from(
        Array.from({ length: 1 + random.below(12) }, () => signs[random.below(signs.length)]).join(
          '',
        ),
        'latin1',
      )
    const keys = Array.from({ length: 1 + random.below(40) }, word)
    const filter = filterOf(keys)
    for (let i = 0; i < 300; i += 1) {
      const [a, b] = [word(), random.chance(0.1) ? undefined : word()]
      // Half of the ranges contain the keys with a common prefix.
      const upper =
        random.chance(0.5) && a.at(-1)! < 255 ? prefixRange(a.toString('latin1')) : [a, b]
      const [lower, end] = upper as [Buffer, Buffer | undefined]
      const isThere = keys.some((key) => key.compare(lower) >= 0 && (!end || key.compare(end) < 0))
      if (isThere) expect([seed, lower, end, mayHave(filter, lower, end)]).toContain(true)
    }
  })

  test('prefix filter: thousands of shopping carts: an empty one is distinguished from the others', () => {
    const keys = Array.from({ length: 9_000 }, (_, i) => Buffer.from(`cart:${i * 2}:item-${i % 7}`))
    const filter = filterOf(keys)
    const mistaken = keys.filter((_, i) => mayHave(filter, ...prefixRange(`cart:${i * 2 + 1}:`)))
    expect(mistaken.length).toBeLessThan(9_000 / 20)
    expect(mayHave(filter, ...prefixRange('order:'))).toBe(false)
    expect(mayHave(filter, Buffer.from('d'), undefined)).toBe(false)
  })
})
