import type { PageLimits } from '@cassiopeia/collections'
import { storedSortedSet } from '@cassiopeia/collections'
import { KeyedRandom } from '@cassiopeia/env'
import { DataType } from '@cassiopeia/protocol'
import { seeds, testSeeds } from '../../../../../test/seed'
import { byTier, deepTest } from '../../../../../test/tiers'
import { SORTED_SET_FORM } from '../../../../collections/src/large/sorted-set/form'
import { summaryOf } from '../../../../collections/src/large/sorted-set/summary'
import { ScoredItems } from '../../../../collections/src/scored-items'
import { MemoryCollections } from '../../../../kv/test/replication/large-collections/memory-collections'
import type { Caller } from '../../../src/command'
import { COMMANDS } from '../../../src/commands'
import { dataValue, inBothForms } from '../../../src/key-command'
import { operationOf } from '../../../src/multi-key-command'
import { encodeReply, type Reply } from '../../../src/protocol/reply'

type Word = string | number

const NO_LIMITS: PageLimits = { count: Number.POSITIVE_INFINITY, bytes: Number.POSITIVE_INFINITY }

class Keys extends MemoryCollections {
  private readonly random = new KeyedRandom(1, 'picks')

  run(...words: Word[]): Promise<Reply> {
    const [name, ...args] = words.map((word) => Buffer.from(String(word), 'latin1'))
    const caller = { gateway: { planContext: { unit: () => this.random.unit() } } } as Caller
    const command = COMMANDS.get(name!.toString().toLowerCase())!
    return this.transact(operationOf(command, caller, args)!)
  }

  /** Returns the reply in RESP3, or the error's message. */
  async text(...words: Word[]): Promise<string> {
    return this.run(...words).then(
      (reply) => encodeReply(reply, 3).toString('latin1'),
      (error: Error) => `-${error.message}`,
    )
  }

  async load(key: string, count: number, memberOf = (i: number) => `member:${i}`): Promise<void> {
    const members = Array.from({ length: count }, (_, i) => ({
      member: Buffer.from(memberOf(i)),
      score: i,
    }))
    await this.update(key, () => ({ next: dataValue(storedSortedSet(members)), reply: 0 }))
  }

  /** @returns whether more is left. */
  tidy(key: string): Promise<boolean> {
    const none = () => ({ reply: false })
    return this.update(key, inBothForms(DataType.sortedSet, none, SORTED_SET_FORM.tidy!))
  }

  page(key: string, cursor: Buffer | undefined, limits: PageLimits) {
    return this.read(key, (set) =>
      set.scan(['page', cursor], () => SORTED_SET_FORM.page(set, cursor, limits)),
    )
  }

  async scanAll(key: string): Promise<string[]> {
    const found: string[] = []
    let cursor = '0'
    do {
      const page = await this.run('ZSCAN', key, cursor, 'COUNT', 200)
      const [next, items] = page as [string, Buffer[]]
      for (let i = 0; i < items.length; i += 2) found.push(`${items[i]} ${items[i + 1]}`)
      cursor = next
    } while (cursor !== '0')
    return found.sort()
  }

  /** Returns the cells that a command reads and writes. */
  async cost(...words: Word[]): Promise<{ read: number; written: number }> {
    const { cellsRead, cellsWritten } = this.counts
    await this.run(...words)
    const { counts } = this
    return { read: counts.cellsRead - cellsRead, written: counts.cellsWritten - cellsWritten }
  }
}

interface Shape {
  /** The number of different members and of different scores. */
  readonly members: number
  readonly scores: number
  /** Long members make a deep tree of few members. */
  readonly memberOf: (i: number) => string
}

const SHAPES: readonly Shape[] = [
  { members: 1_500, scores: 300, memberOf: (i) => `${i}`.padEnd(i % 200, '\xff') },
  { members: 800, scores: 1, memberOf: (i) => `${i}`.padStart(300, 'p') },
  { members: 150, scores: 3, memberOf: (i) => `${i}`.padStart(i % 3 ? 1_100 : 6_000, 'p') },
  { members: 40, scores: 10, memberOf: (i) => (i === 0 ? '' : `${i}`) },
]

function randomCommand(random: KeyedRandom, shape: Shape): Word[] {
  const oneOf = <T>(...choices: T[]) => choices[random.below(choices.length)]!
  const some = <T>(most: number, make: () => T) =>
    Array.from({ length: 1 + random.below(most) }, make)
  const member = () => shape.memberOf(random.below(shape.members))
  const isLex = shape.scores === 1
  const rare = () => oneOf<Word>('-inf', '+inf', '-0', 0.1, -1e300)
  const score = () => (!isLex && random.chance(0.05) ? rare() : random.below(shape.scores))
  const bound = () => oneOf('', '(') + (random.chance(0.2) ? oneOf('-inf', '+inf') : score())
  const lex = () => (random.chance(0.2) ? oneOf('-', '+') : oneOf('[', '(') + member())
  const index = () => random.below(shape.members) - (shape.members >> 1)
  const limit = () => oneOf([], ['LIMIT', random.below(60) - 1, random.below(20) - 1])
  const pairs = (most: number) => some(most, () => [score(), member()]).flat()
  const key = oneOf('a', 'a', 'a', 'b')
  const source = () => oneOf('a', 'b', 'set', 'stored', 'missing')
  const weighting = () => ['WEIGHTS', score(), 0.3, 1, 'AGGREGATE', oneOf('SUM', 'MIN', 'MAX')]
  const three = () => [3, source(), source(), source()]
  return oneOf<() => Word[]>(
    () => ['ZADD', key, ...pairs(shape.members / 2)],
    () => ['ZADD', key, ...pairs(shape.members / 8)],
    () => ['ZADD', key, oneOf('NX', 'XX', 'GT', 'LT'), 'CH', ...pairs(5)],
    () => ['ZINCRBY', key, score(), member()],
    () => ['ZREM', key, ...some(oneOf(2, shape.members / 4), member)],
    () => [oneOf('ZPOPMIN', 'ZPOPMAX'), key, ...oneOf([], [random.below(shape.members / 4)])],
    () => ['ZMPOP', 2, 'missing', key, oneOf('MIN', 'MAX'), 'COUNT', 3],
    () => ['ZREMRANGEBYRANK', key, index(), index()],
    () => [
      ...oneOf(['ZREMRANGEBYLEX', key, lex(), lex()], ['ZREMRANGEBYSCORE', key, bound(), bound()]),
    ],
    () => [oneOf('ZRANK', 'ZREVRANK', 'ZSCORE'), key, member()],
    () => ['ZMSCORE', key, ...some(20, member)],
    () => oneOf(['ZCOUNT', key, bound(), bound()], ['ZLEXCOUNT', key, lex(), lex()]),
    () => ['ZRANGE', key, index(), index(), 'WITHSCORES', ...oneOf([], ['REV'])],
    () => [oneOf('ZRANGEBYSCORE', 'ZREVRANGEBYSCORE'), key, bound(), bound(), ...limit()],
    () => [oneOf('ZRANGEBYLEX', 'ZREVRANGEBYLEX'), key, lex(), lex(), ...limit()],
    () => ['ZRANDMEMBER', key, ...oneOf([], [random.below(60) - 20, 'WITHSCORES'])],
    () =>
      oneOf(['ZRANGESTORE', 'stored', key, index(), index()], ['SADD', 'set', ...some(30, member)]),
    () =>
      oneOf(
        [oneOf('ZUNION', 'ZINTER'), ...three(), ...weighting(), 'WITHSCORES'],
        [oneOf('ZUNIONSTORE', 'ZINTERSTORE', 'ZDIFFSTORE'), 'stored', ...three()],
        ['ZINTERCARD', 2, source(), source(), 'LIMIT', random.below(30)],
      ),
  )()
}

async function expectSameContents(large: Keys, small: Keys, key: string): Promise<void> {
  const value = small.values.get(key)?.bytes
  expect(large.values.has(key)).toBe(value !== undefined)
  if (value === undefined) return
  expect((await large.page(key, undefined, NO_LIMITS)).value!.equals(value)).toBe(true)
  const items = new ScoredItems(value)
  const size = await large.read(key, ({ count, bytes }) => ({ count, bytes }))
  expect(size).toEqual({ count: items.count, bytes: items.sizeOf(0, items.count) })
  expect((await large.scanAll(key)).join() === (await small.scanAll(key)).join()).toBe(true)
}

describe('large sorted sets', () => {
  const GUESSES = ['sole', 'wrong', 'none'] as const

  testSeeds(
    'random commands: replies and contents are those of the small form',
    4,
    async (seed) => {
      const random = new KeyedRandom(seed, 'commands')
      const shape = SHAPES[seed % SHAPES.length]!
      const large = new Keys({
        guesses: GUESSES[seed % GUESSES.length]!,
        listedBytesMax: random.below(2) * 20_000,
        shortScanElements: random.chance(0.5) ? 4 : 2_048,
      })
      const small = new Keys({ smallCollectionBytesMax: Number.POSITIVE_INFINITY })
      for (let step = 0; step < byTier(50, 150); step += 1) {
        const words = randomCommand(random, shape)
        const [found, wanted] = [await large.text(...words), await small.text(...words)]
        if (found !== wanted) expect([step, words[0], found]).toEqual([step, words[0], wanted])
        if (random.chance(0.2)) await large.tidy('a')
      }
      for (const key of ['a', 'b', 'stored']) await expectSameContents(large, small, key)
      while (await large.tidy('a'));
      await expectSameContents(large, small, 'a')
    },
  )

  test('algebra: small and large operands mix, and other types are refused', async () => {
    const keys = new Keys({ smallCollectionBytesMax: 200 })
    await keys.load('large', 100, String)
    await keys.run('ZADD', 'small', 10, 5, 10, 'x')
    await keys.run('SADD', 'set', ...Array.from({ length: 100 }, (_, i) => i + 5))
    await keys.run('HSET', 'hash', 'field', 'v'.repeat(300))
    expect(await keys.text('ZINTER', 3, 'large', 'small', 'set', 'WITHSCORES')).toBe(
      '*1\r\n*2\r\n$1\r\n5\r\n,16\r\n',
    )
    expect(await keys.run('ZUNIONSTORE', 'large', 3, 'large', 'small', 'set')).toBe(106)
    expect(await keys.run('ZDIFFSTORE', 'rest', 2, 'large', 'set')).toBe(6)
    expect(await keys.text('ZINTER', 2, 'missing', 'hash')).toMatch(/^-WRONGTYPE/)
    expect(await keys.text('ZCARD', 'set')).toMatch(/^-WRONGTYPE/)
  })

  test.each([100, byTier(8_000, 20_000)])(
    '%d members: commands touch a few cells',
    async (count) => {
      const keys = new Keys()
      const random = new KeyedRandom(seeds(1)[0]!, 'scores')
      await keys.load('z', count)
      const total = { read: 0, written: 0 }
      for (let i = 0; i < 500; i += 1) {
        const { read, written } = await keys.cost('ZADD', 'z', random.below(count), `new:${i}`)
        total.read += read
        total.written += written
      }
      expect(total.read / 500).toBeLessThan(1.2)
      expect(total.written / 500).toBeLessThan(1.2)
      const readBy = async (...words: Word[]) => (await keys.cost(...words)).read
      expect(await readBy('ZSCORE', 'z', 'member:70')).toBe(1)
      expect(await readBy('ZRANK', 'z', 'member:70')).toBeLessThanOrEqual(4)
      expect(await readBy('ZCOUNT', 'z', 10, count - 10)).toBeLessThanOrEqual(5)
      expect(await readBy('ZRANGE', 'z', count / 2, count / 2)).toBeLessThanOrEqual(3)
      expect(await readBy('ZRANGEBYSCORE', 'z', '-inf', '+inf', 'LIMIT', count, 1)).toBeLessThan(4)
      expect(await readBy('ZPOPMAX', 'z')).toBeLessThanOrEqual(6)
    },
  )

  test('a queue behind one job that stays: its cells and its reads do not grow', async () => {
    const keys = new Keys()
    await keys.load('z', 300)
    for (let job = 300; job < 10_000; job += 50) {
      const jobs = Array.from({ length: 50 }, (_, i) => [job + i, `member:${job + i}`])
      await keys.run('ZADD', 'z', ...jobs.flat())
      await keys.run('ZREMRANGEBYRANK', 'z', 1, 50)
    }
    expect(keys.liveElements('z')).toBeLessThan(310)
    expect((await keys.cost('ZRANGE', 'z', 0, 1)).read).toBeLessThanOrEqual(3)
    expect((await keys.cost('ZRANGEBYSCORE', 'z', 1, '+inf', 'LIMIT', 0, 1)).read).toBeLessThan(4)
  })

  test('a long trim: writes a few cells, and tidying spares members that came back', async () => {
    const keys = new Keys()
    await keys.load('z', 8_000)
    const { read, written } = await keys.cost('ZREMRANGEBYRANK', 'z', 10, -11)
    expect(read + written).toBeLessThan(30)
    expect(await keys.run('ZSCORE', 'z', 'member:500')).toBeNull()
    expect(await keys.run('ZRANK', 'z', 'member:500')).toBeNull()
    expect(await keys.run('ZREM', 'z', 'member:500')).toBe(0)
    expect(await keys.run('ZADD', 'z', 600, 'member:600', 1, 'member:700')).toBe(2)
    const members = await keys.scanAll('z')
    expect(members).toHaveLength(22)
    while (await keys.tidy('z'));
    expect(await keys.scanAll('z')).toEqual(members)
    expect((await keys.read('z', summaryOf)).table.count).toBe(22)
    // The pages on the paths to both ends remain.
    expect(keys.liveElements('z')).toBeLessThanOrEqual(22 + 5)
  })

  test('a sliding window with long trims: additions delete the trimmed cells', async () => {
    const keys = new Keys({ guesses: 'wrong' })
    for (let job = 0; job < 6_000; job += 50) {
      const jobs = Array.from({ length: 50 }, (_, i) => [job + i, `member:${job + i}`])
      await keys.run('ZADD', 'z', ...jobs.flat())
      if (job % 500 === 0) await keys.run('ZREMRANGEBYSCORE', 'z', 0, job - 100)
    }
    expect(keys.liveElements('z')).toBeLessThan(1_200)
    expect(await keys.scanAll('z')).toHaveLength(599)
  })

  test('ZSCAN after a long trim: reads each page of the order about once', async () => {
    const keys = new Keys()
    await keys.load('z', 12_000)
    await keys.run('ZPOPMIN', 'z', 300)
    expect((await keys.cost('ZSCAN', 'z', 0, 'COUNT', 12_000)).read).toBeLessThan(16_000)
  })

  test('ZRANDMEMBER of very many: they differ, and come from all parts', async () => {
    const keys = new Keys({ guesses: 'none' })
    await keys.load('z', 10_000, String)
    const picked = ((await keys.run('ZRANDMEMBER', 'z', 9_000)) as Buffer[]).map(Number)
    expect(new Set(picked).size).toBe(9_000)
    expect(Math.abs(picked.filter((each) => each >= 5_000).length - 4_500)).toBeLessThan(100)
  })

  deepTest('a long ZADD without guesses: the missing pages of a level share a slice', async () => {
    const options: { guesses: 'sole' | 'none' } = { guesses: 'sole' }
    const keys = new Keys(options)
    await keys.load('z', 8_000, (i) => `${i}`.padEnd(400, '.'))
    options.guesses = 'none'
    keys.counts.runs = 0
    const entries = Array.from({ length: 2_000 }, (_, i) => [i * 4 + 0.5, `${i}`.padEnd(400)])
    expect(await keys.run('ZADD', 'z', ...entries.flat())).toBe(2_000)
    expect(keys.counts.runs).toBeLessThan(7)
  })

  test('pages: a cursor survives changes, and other bytes are refused', async () => {
    const keys = new Keys()
    await keys.load('z', 1_000)
    const found: number[] = []
    let cursor: Buffer | undefined
    do {
      const { value, next } = await keys.page('z', cursor, { count: 300, bytes: 3_000 })
      const items = new ScoredItems(value)
      found.push(...items.scored(0, items.count).map(({ score }) => score))
      await keys.run('ZPOPMIN', 'z', 100)
      cursor = next
    } while (cursor !== undefined)
    expect(found).toEqual(Array.from({ length: 1_000 }, (_, i) => i))
    await expect(keys.page('z', Buffer.of(1), NO_LIMITS)).rejects.toThrow('cursor')
  })

  deepTest.each([1_025, 2_100, 2_000_000])(
    '4 MiB of members with %d bytes that differ at their end: convert, and keep their order',
    async (length) => {
      const keys = new Keys()
      const count = Math.floor((4 * 1024 * 1024 - 8) / (length + 12))
      const memberOf = (i: number) => `${i}`.padStart(length, '0')
      const members = Array.from({ length: count }, (_, i) => Buffer.from(memberOf(i)))
      const small = storedSortedSet(members.map((member) => ({ member, score: 0 })))
      await keys.update('z', () => ({ next: dataValue(small), reply: 0 }))
      expect(await keys.run('ZRANK', 'z', memberOf(count - 1))).toBe(count - 1)
      expect(await keys.run('ZLEXCOUNT', 'z', `(${memberOf(0)}`, '+')).toBe(count - 1)
    },
  )

  deepTest('more than a command may read: the refusal names an alternative', async () => {
    const keys = new Keys()
    for (let i = 0; i < 9; i += 1) await keys.run('ZADD', 'z', i, `${i}`.repeat(2_000_000))
    expect(await keys.text('ZRANGE', 'z', 0, -1)).toMatch(/ask for a shorter range/)
    expect(await keys.text('ZUNION', 1, 'z')).toMatch(/ZSCAN/)
    expect(await keys.run('ZINTERCARD', 2, 'z', 'z')).toBe(9)
    expect(await keys.run('ZREMRANGEBYSCORE', 'z', 0, 7)).toBe(8)
  })
})
