import { KeyedRandom } from '@cassiopeia/env'
import { chooseSeed } from '../../../test/seed'
import { hrandfield, hscan, hset } from '../src/hash'
import { REPEATED_MAX } from '../src/picks'
import { sadd, scard, smembers, spop, srandmember, srem, sscan } from '../src/set'

const seed = chooseSeed()

const names = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => Buffer.from(`${from + i}`))
const texts = (found: unknown) => (found as Buffer[]).map(String)

describe('data types: random commands', () => {
  test(`data types: SPOP: each member comes out once: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'pop')
    const unit = () => random.unit()
    let value: Buffer | null | undefined = sadd(undefined, names(0, 300)).next
    const found: string[] = []
    while (value) {
      const before = scard(value)
      const count = random.chance(0.5) ? undefined : random.below(20)
      const { next, reply } = spop(value, unit, count)
      found.push(...texts(count === undefined ? [reply] : reply))
      value = next === undefined ? value : next
      expect(before - scard(value ?? undefined)).toBe(Math.min(before, count ?? 1))
    }
    expect(found.sort()).toEqual(texts(names(0, 300)).sort())
    expect(spop(undefined, unit).reply).toBeNull()
    expect(spop(undefined, unit, 3).reply).toEqual([])
    expect(() => spop(undefined, unit, -1)).toThrow('ERR value is out of range, must be positive')
  })

  test(`data types: SRANDMEMBER, HRANDFIELD: all are drawn, with a count each once: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'draw')
    const unit = () => random.unit()
    const set = sadd(undefined, names(0, 10)).next!
    const hash = hset(undefined, names(0, 20)).next!
    const draws = { single: new Map<string, number>(), several: new Map<string, number>() }
    const count = (counts: Map<string, number>, each: string) =>
      counts.set(each, (counts.get(each) ?? 0) + 1)
    for (let i = 0; i < 2_000; i += 1) {
      count(draws.single, String(srandmember(set, unit)))
      const several = texts(srandmember(set, unit, 3))
      expect(new Set(several).size).toBe(3)
      for (const each of several) count(draws.several, each)
    }
    // Ten standard deviations to each side.
    for (const found of draws.single.values()) expect(Math.abs(found - 200)).toBeLessThan(135)
    for (const found of draws.several.values()) expect(Math.abs(found - 600)).toBeLessThan(205)
    expect([draws.single.size, draws.several.size]).toEqual([10, 10])
    expect(texts(srandmember(set, unit, 99))).toEqual(texts(smembers(set)))
    expect(srandmember(set, unit, -99)).toHaveLength(99)
    expect(() => srandmember(set, unit, -REPEATED_MAX - 1)).toThrow(
      'a negative count must be at least',
    )
    expect([srandmember(undefined, unit), srandmember(undefined, unit, -5)]).toEqual([null, []])
    const pairs = texts(hrandfield(hash, unit, -50, true))
    expect(pairs).toHaveLength(100)
    for (let i = 0; i < 100; i += 2) expect(Number(pairs[i + 1])).toBe(Number(pairs[i]) + 1)
    expect(Number(hrandfield(hash, unit)) % 2).toBe(0)
  })

  test(`data types: SSCAN, HSCAN: a member that stays is returned once, despite changes: CASSIO_TEST_SEED=${seed}`, () => {
    const random = new KeyedRandom(seed, 'scan')
    const stays = names(10_000, 11_000)
    let value = sadd(undefined, [...stays, ...names(20_000, 21_000)]).next!
    const found: string[] = []
    let [cursor, pages] = [0, 0]
    do {
      const page = sscan(value, { cursor, count: 100 })
      found.push(...texts(page.items).filter((each) => each.startsWith('1')))
      cursor = page.next
      pages += 1
      const from = 20_000 + random.below(3_000)
      const change = random.chance(0.5) ? sadd : srem
      value = change(value, names(from, from + 200)).next ?? value
    } while (cursor !== 0)
    expect(found.sort()).toEqual(texts(stays))
    expect(pages).toBeGreaterThan(10)
    const hash = hset(undefined, names(0, 20)).next!
    const matches = (field: Buffer) => String(field) > '5'
    expect(texts(hscan(hash, { cursor: 0, matches }).items)).toEqual(['6', '7', '8', '9'])
  })
})
