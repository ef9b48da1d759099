import { storedHash, storedSet } from '@cassiopeia/collections'
import { KeyedRandom } from '@cassiopeia/env'
import { DataType } from '@cassiopeia/protocol'
import { chooseSeed } from '../../../../../test/seed'
import { wholeValue } from '../../../../collections/src/any-form/whole-value'
import { MEMBER_FORM } from '../../../../collections/src/large/member-pages'
import { positionOf } from '../../../../collections/src/scan-items'
import {
  MemoryCollections,
  type MemoryCollectionsOptions,
} from '../../../../kv/test/replication/large-collections/memory-collections'
import { COMMANDS } from '../../../src/commands'
import { operationOf } from '../../../src/multi-key-command'

const seed = chooseSeed()

const names = (from: number, to: number) =>
  Array.from({ length: to - from }, (_, i) => `m${from + i}`)
const texts = (found: unknown) => [...(found as Iterable<Buffer>)].map(String)
const buffers = (words: readonly (string | number)[]) => words.map((word) => Buffer.from(`${word}`))
/** These two have the same position. */
const TWINS = ['costarring', 'liquid']

function setUp(options: MemoryCollectionsOptions = {}) {
  const memory = new MemoryCollections(options)
  const random = new KeyedRandom(seed, 'members')
  const caller = { gateway: { planContext: { unit: () => random.unit() } } }
  const ask = (name: string, ...words: readonly (string | number)[]) =>
    memory.transact(operationOf(COMMANDS.get(name)!, caller as never, buffers(words))!)
  const cost = async (name: string, ...words: readonly (string | number)[]) => {
    const { cellsRead, cellsWritten } = memory.counts
    await ask(name, ...words)
    return [memory.counts.cellsRead - cellsRead, memory.counts.cellsWritten - cellsWritten] as const
  }
  return { memory, random, ask, cost }
}

describe('large hashes and sets', () => {
  test.each([
    { guesses: 'sole' },
    { guesses: 'wrong', listedBytesMax: 500 },
    { guesses: 'none', shortScanElements: 4 },
  ] as const)(
    `large hash: changes over several sweeps, %j: equal to a map: CASSIO_TEST_SEED=${seed}`,
    async (options) => {
      const { memory, random, ask } = setUp(options)
      const fields = [
        ...names(0, 60),
        ...TWINS,
        '',
        'x'.repeat(1_024),
        'x'.repeat(1_025),
        'x'.repeat(1_026),
      ]
      const some = () =>
        Array.from({ length: 1 + random.below(12) }, () => fields[random.below(fields.length)]!)
      const model = new Map([['stays', '']])
      await ask('hset', 'key', 'stays', '')
      for (let step = 0; step < 150; step += 1) {
        const [added, removed, value] = [some(), some(), 'v'.repeat(random.below(4))]
        const before = model.size
        for (const field of added) model.set(field, value)
        expect(await ask('hset', 'key', ...added.flatMap((field) => [field, value]))).toBe(
          model.size - before,
        )
        expect(await ask('hdel', 'key', ...removed)).toBe(
          removed.filter((field) => model.delete(field)).length,
        )
        if (step % 3 !== 0) continue
        const items = [...model].flat()
        const [count, bytes, whole] = await memory.read(
          'key',
          (hash) => [hash.count, hash.bytes, hash.scan([], () => wholeValue(hash))] as const,
        )
        expect([count, bytes, memory.liveElements('key')]).toEqual([
          model.size,
          items.join('').length,
          model.size,
        ])
        expect(whole.equals(storedHash(buffers(items)))).toBe(true)
      }
      expect(await memory.read('key', ({ summary }) => summary.readUInt32BE(0))).toBeGreaterThan(0)
    },
  )

  test('large hash and set: 100 and 20,000 members: commands touch the same few cells', async () => {
    for (const size of [100, 20_000]) {
      const { ask, cost } = setUp()
      await ask('sadd', 'set', ...names(0, size))
      await ask('hset', 'hash', ...names(0, 2 * size))
      await ask('sadd', 'few', 'm1', 'm2', 'other')
      expect(await cost('hset', 'hash', 'new', 1)).toEqual([1, 1])
      expect(await cost('hincrby', 'hash', 'new', 1)).toEqual([1, 1])
      expect(await cost('hget', 'hash', 'm2')).toEqual([1, 0])
      expect(await cost('hdel', 'hash', 'm2')).toEqual([1, 1])
      expect(await cost('hlen', 'hash')).toEqual([0, 0])
      expect(await cost('sadd', 'set', 'm1')).toEqual([1, 0])
      expect(await cost('sinter', 'set', 'few')).toEqual([6, 0])
      expect(await cost('sdiff', 'few', 'set')).toEqual([6, 0])
      expect(await cost('spop', 'set')).toEqual([8, 1])
      expect(await cost('smove', 'few', 'set', 'other')).toEqual([2, 2])
    }
  })

  test(`large set: a queue of 100 after 2,000 pops: few tombstones are passed: CASSIO_TEST_SEED=${seed}`, async () => {
    const { ask, cost } = setUp()
    await ask('sadd', 'set', ...names(0, 100))
    let [read, written] = [0, 0]
    for (let job = 100; job < 2_100; job += 1) {
      await ask('sadd', 'set', `m${job}`)
      const [reads, writes] = await cost('spop', 'set')
      read += reads
      written += writes
    }
    // Without the sweep a pop would read 90 cells on average, and 170 at the end.
    expect(read / 2_000).toBeLessThan(35)
    expect(written / 2_000).toBeLessThan(1.8)
    expect((await cost('smembers', 'set'))[0]).toBeLessThan(550)
  })

  test(`large set: random picks: different ones, and all with similar chances: CASSIO_TEST_SEED=${seed}`, async () => {
    const { ask } = setUp()
    await ask('sadd', 'set', ...names(0, 100))
    const draws = new Map<string, number>()
    for (let i = 0; i < 1_000; i += 1) {
      const picked = texts(await ask('srandmember', 'set', 10))
      expect(new Set(picked).size).toBe(10)
      for (const member of picked) draws.set(member, (draws.get(member) ?? 0) + 1)
    }
    expect(draws.size).toBe(100)
    expect(Math.min(...draws.values())).toBeGreaterThan(15)
    expect(Math.max(...draws.values())).toBeLessThan(250)
    expect(texts(await ask('srandmember', 'set', 500)).sort()).toEqual(names(0, 100).sort())
    expect(new Set(texts(await ask('srandmember', 'set', -5_000))).size).toBe(100)
    expect(texts(await ask('spop', 'set', 0))).toEqual([])
    const popped = [...texts(await ask('spop', 'set', 40)), ...texts(await ask('spop', 'set', 99))]
    expect([popped.sort(), await ask('exists', 'set')]).toEqual([names(0, 100).sort(), 0])
  })

  test('large set: pages of one member: members with the same position stay together', async () => {
    const { memory, ask } = setUp()
    expect(new Set(buffers(TWINS).map(positionOf)).size).toBe(1)
    await ask('sadd', 'set', ...names(0, 20), ...TWINS)
    const pageAt = (cursor: Buffer | undefined) =>
      memory.read('set', (set) =>
        set.scan([cursor], () => MEMBER_FORM.page(set, cursor, { count: 1, bytes: 1 })),
      )
    const pages: Buffer[] = []
    for (let cursor: Buffer | undefined; cursor !== undefined || pages.length === 0; ) {
      const { value, next } = await pageAt(cursor)
      pages.push(value!)
      cursor = next
    }
    expect(pages).toHaveLength(21)
    expect(pages).toContainEqual(storedSet(buffers(TWINS)))
    await expect(pageAt(Buffer.from('other'))).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
  })

  test('large set: a page with a member twice: refused', async () => {
    const { memory, ask } = setUp()
    await ask('sadd', 'set', 'a')
    const page = storedSet(buffers(['a', 'b']))
    page.write('a', page.length - 1)
    expect(page[1]).toBe(DataType.set)
    await expect(memory.read('set', (set) => MEMBER_FORM.append(set, page))).rejects.toThrow(
      'not sorted',
    )
  })

  test('large hash: more than one command may return: refused without a read, keys still fit', async () => {
    const { memory, ask } = setUp()
    for (const field of names(0, 17)) await ask('hset', 'hash', field, 'v'.repeat(1 << 20))
    const before = memory.counts.cellsRead
    await expect(ask('hgetall', 'hash')).rejects.toThrow('HSCAN')
    expect(memory.counts.cellsRead).toBe(before)
    expect(await ask('hkeys', 'hash')).toHaveLength(17)
    expect(await ask('hscan', 'hash', 0)).not.toContain('0')
  })
})
