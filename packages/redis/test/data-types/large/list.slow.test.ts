import { KeyedRandom } from '@cassiopeia/env'
import { DataType, HEADER_KIND } from '@cassiopeia/protocol'
import { amount, chooseSeed } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import { Items } from '../../../../collections/src/items'
import { allOf, ElementKind } from '../../../../collections/src/large/element-names'
import {
  decodeNode,
  decodeSummary,
  elementName,
  nodeName,
  type Part,
} from '../../../../collections/src/large/list-encoding'
import { LIST_FORM } from '../../../../collections/src/large/list-form'
import { ROOT_PARTS_MAX } from '../../../../collections/src/large/list-tree'
import {
  MemoryCollections,
  type MemoryCollectionsOptions,
} from '../../../../kv/test/replication/large-collections/memory-collections'
import type { Caller } from '../../../src/command'
import { COMMANDS } from '../../../src/commands'
import { largeOf, nextOf } from '../../../src/key-command'
import { operationOf } from '../../../src/multi-key-command'
import { encodeReply, type Reply, ReplyError } from '../../../src/protocol/reply'

type Words = readonly (string | number | Buffer)[]

const seed = chooseSeed()
const CALLER = { gateway: { planContext: { clock: { wallMs: () => 0 } } } } as Caller
const NO_LIMITS = { count: Infinity, bytes: Infinity }

const bytesOf = (word: Words[number]) => (Buffer.isBuffer(word) ? word : Buffer.from(`${word}`))
const numbered = (count: number, from = 0) => Array.from({ length: count }, (_, i) => from + i)
const textsIn = (value: Buffer | undefined) => new Items(DataType.list, value).slice().map(String)

class Lists extends MemoryCollections {
  /** Runs commands as EXEC does. */
  exec(commands: readonly Words[]): Promise<Reply[]> {
    return this.transact((keys) =>
      commands.map(([name, ...args]) => {
        try {
          const command = COMMANDS.get(`${name}`)!
          return keys.attempt(() => operationOf(command, CALLER, args.map(bytesOf))!(keys))
        } catch (error) {
          if (error instanceof ReplyError) return error
          throw error
        }
      }),
    )
  }

  async run(...words: Words): Promise<Reply> {
    return (await this.exec([words]))[0]
  }

  async cost(...words: Words) {
    Object.assign(this.counts, { cellsRead: 0, cellsWritten: 0 })
    expect(await this.run(...words)).not.toBeInstanceOf(ReplyError)
    return { read: this.counts.cellsRead, written: this.counts.cellsWritten }
  }

  page(key: string, cursor: Buffer | undefined, limits = NO_LIMITS) {
    return this.read(key, (list) => list.scan(['page'], () => LIST_FORM.page(list, cursor, limits)))
  }

  /** @returns the number of steps. */
  async tidy(key: string): Promise<number> {
    for (let steps = 1; ; steps += 1) {
      const isLeft = await this.update(key, (found) => {
        const list = largeOf(found, DataType.list)!
        const reply = LIST_FORM.tidy!(list)
        return { ...nextOf(list, found!), reply }
      })
      if (!isLeft) return steps
    }
  }

  /** Checks that the runs and nodes have exactly the cells, and know their sizes. */
  async checkCells(key: string): Promise<void> {
    const { claimed, found } = await this.read(key, (list) => {
      const names: string[] = []
      const wrongSizes: Part[] = []
      const walk = (part: Part, isRemoved: boolean): number => {
        let bytes = 0
        if (part.height > 0) {
          names.push(nodeName(part.id).toString('hex'))
          const parts = decodeNode(part, list.get(nodeName(part.id)))
          for (const each of parts) bytes += walk(each, isRemoved)
        }
        for (let i = 0; part.height === 0 && i < part.count; i += 1) {
          names.push(elementName(part, i).toString('hex'))
          bytes += list.get(elementName(part, i))?.length ?? 0
        }
        if (!isRemoved && bytes !== part.bytes) wrongSizes.push(part)
        return bytes
      }
      const { parts, removed } = decodeSummary(list.summary)
      for (const part of removed) walk(part, true)
      const bytes = parts.reduce((sum, part) => sum + walk(part, false), 0)
      const cells = [ElementKind.position, ElementKind.count].flatMap((kind) =>
        list.range({ ...allOf(kind), limit: Infinity }).map(({ name }) => name.toString('hex')),
      )
      const rootParts = Math.max(parts.length, removed.length, ROOT_PARTS_MAX)
      return {
        claimed: [names.sort().join(), list.bytes, [], ROOT_PARTS_MAX],
        found: [cells.join(), bytes, wrongSizes, rootParts],
      }
    })
    expect(found).toEqual(claimed)
  }

  heightOf(key: string): Promise<number> {
    return this.read(key, ({ summary }) =>
      Math.max(...decodeSummary(summary).parts.map(({ height }) => height)),
    )
  }
}

/** Runs the same commands on both forms. */
class BothForms {
  readonly small = new Lists({ smallCollectionBytesMax: Infinity })
  readonly large: Lists

  constructor(options: MemoryCollectionsOptions = {}) {
    this.large = new Lists(options)
  }

  async exec(...commands: Words[]): Promise<void> {
    const [expected, found] = [await this.small.exec(commands), await this.large.exec(commands)]
    for (const version of [2, 3] as const) {
      if (encodeReply(found, version).equals(encodeReply(expected, version))) continue
      expect([commands, `${encodeReply(found, version)}`]).toEqual([
        commands,
        `${encodeReply(expected, version)}`,
      ])
    }
  }

  async check(key: string): Promise<void> {
    const value = this.small.values.get(key)?.bytes
    expect(this.large.values.get(key)?.kind).toBe(value && HEADER_KIND)
    if (value === undefined) return
    const page = await this.large.page(key, undefined)
    expect([page.value!.equals(value), page.next]).toEqual([true, undefined])
    await this.large.checkCells(key)
  }
}

/** Returns random commands on the lists `a` and `b`, with elements from `kinds` different ones. */
function randomCommands(random: KeyedRandom, kinds: number, length: number): () => Words {
  const pick = <Item>(...items: Item[]) => items[random.below(items.length)]!
  const key = () => (random.chance(0.02) ? 'text' : pick('a', 'a', 'b'))
  const element = () => elementOf(random.below(kinds))
  const elements = () => numbered(pick(1, 1, 2, 30)).map(element)
  const index = () => (random.chance(0.02) ? 'x' : random.between(-length, length))
  const few = () => pick(0, 1, -1, 1, -1, 2, -3, 20)
  const side = () => pick('left', 'right')
  const option = (name: string) => (random.chance(0.5) ? [name, few()] : [])
  const makers: (() => Words)[] = [
    () => [pick('lpush', 'rpush', 'lpushx', 'rpushx'), key(), ...elements()],
    () => [pick('lpush', 'rpush'), key(), ...elements()],
    () => [pick('lpop', 'rpop'), key(), ...pick([], [few()])],
    () => [pick('blpop', 'brpop'), key(), key(), 0],
    () => ['lmpop', 2, key(), key(), side(), ...option('count')],
    () => ['lmove', key(), key(), side(), side()],
    () => ['rpoplpush', key(), key()],
    () => ['lrange', key(), index(), index()],
    () => pick<Words>(['llen', key()], ['lindex', key(), index()]),
    () => ['lset', key(), index(), element()],
    () => ['lrem', key(), few(), element()],
    () => ['linsert', key(), pick('before', 'after'), element(), element()],
    () => ['linsert', key(), pick('before', 'after'), element(), element()],
    () => ['lpos', key(), element(), ...['rank', 'count', 'maxlen'].flatMap(option)],
    () => ['ltrim', key(), pick(0, 1, 3), pick(-1, -2, -5)],
  ]
  return () => (random.chance(0.01) ? ['ltrim', key(), index(), index()] : pick(...makers)())
}

/** Elements differ in length, and the first is empty. */
function elementOf(kind: number): string {
  return kind === 0 ? '' : `${kind}${'-'.repeat(kind % 4)}`
}

async function listOf(count: number): Promise<Lists> {
  const lists = new Lists()
  await lists.run('rpush', 'a', ...numbered(count))
  return lists
}

describe('large lists', () => {
  test.each([
    ['sole', 0],
    ['wrong', 0],
    ['none', 300],
  ] as const)(
    `large lists: random commands, guesses %s: as in the small form: CASSIO_TEST_SEED=${seed}`,
    async (guesses, listedBytesMax) => {
      const random = new KeyedRandom(seed, guesses)
      const both = new BothForms({ guesses, listedBytesMax, shortScanElements: 16 })
      await both.exec(['set', 'text', 'x'])
      const next = randomCommands(random, 12, 60)
      for (let i = 0; i < amount(byTier(120, 300)); i += 1) {
        await both.exec(...numbered(random.chance(0.2) ? 3 : 1).map(next))
        if (i % 20 === 0) for (const key of ['a', 'b']) await both.check(key)
      }
    },
  )

  test(`large lists: random commands on thousands of runs: as in the small form: CASSIO_TEST_SEED=${seed}`, async () => {
    const random = new KeyedRandom(seed, 'runs')
    const both = new BothForms()
    const elements = numbered(5_000).map((i) => (i % 2 === 0 ? 'gap' : random.below(200)))
    await both.exec(['rpush', 'a', ...elements.map((it) => (it === 'gap' ? it : elementOf(it)))])
    await both.exec(['lrem', 'a', 0, 'gap'])
    expect(await both.large.heightOf('a')).toBe(2)
    await both.check('a')
    const next = randomCommands(random, 200, 2_500)
    for (let i = 0; i < amount(150); i += 1) await both.exec(next())
    for (const key of ['a', 'b']) await both.check(key)
  })

  test('large lists: 100 and 20,000 elements: usual commands use the same few cells', async () => {
    const costs = []
    for (const count of [100, 20_000]) {
      const lists = await listOf(count)
      costs.push([
        await lists.cost('lpush', 'a', 'x'),
        await lists.cost('rpush', 'a', 'y'),
        await lists.cost('lpop', 'a'),
        await lists.cost('rpoplpush', 'a', 'a'),
        await lists.cost('llen', 'a'),
        await lists.cost('ltrim', 'a', 0, -2),
        await lists.cost('lrem', 'a', -1, count - 3),
        await lists.cost('linsert', 'a', 'after', 0, 'z'),
      ])
      // Each of these may pass a node, too.
      expect((await lists.cost('lindex', 'a', count / 2)).read).toBeLessThanOrEqual(2)
      expect((await lists.cost('lset', 'a', count / 2, 'v')).written).toBeLessThanOrEqual(2)
      expect((await lists.cost('lrange', 'a', count / 2, count / 2 + 9)).read).toBeLessThan(12)
    }
    const expected = [
      [0, 1],
      [0, 1],
      [1, 1],
      [1, 2],
      [0, 0],
      [1, 1],
      [2, 1],
      [2, 1],
    ]
    for (const each of costs) {
      expect(each.map(({ read, written }) => [read, written])).toEqual(expected)
    }
  })

  test('large lists: a stuck job while thousands pass: LREM passes no tombstones', async () => {
    const lists = new Lists()
    await lists.run('lpush', 'a', 'stuck', 'first')
    for (let from = 0; from < 3_000; from += 100) {
      const pass = (job: number) => [
        ['lpush', 'a', job],
        ['lrem', 'a', -1, job === 0 ? 'first' : job - 1],
      ]
      await lists.exec(numbered(100, from).flatMap(pass))
    }
    await lists.run('lpush', 'a', 'last')
    expect((await lists.cost('lrem', 'a', -1, 2_999)).read).toBe(2)
    expect(await lists.cost('lrange', 'a', 0, -1)).toEqual({ read: 2, written: 0 })
    expect(lists.liveElements('a')).toBe(2)
  })

  test('large lists: a long trim: reads little, pushes uncover nothing, and tidy frees the rest', async () => {
    const lists = await listOf(20_000)
    const { read, written } = await lists.cost('ltrim', 'a', 9_700, 9_702)
    expect(Math.max(read, written)).toBeLessThan(1_100)
    await lists.exec([
      ['lpush', 'a', 'left'],
      ['rpush', 'a', 'right'],
    ])
    expect(await lists.tidy('a')).toBeGreaterThan(70)
    const { value } = await lists.page('a', undefined)
    expect(textsIn(value)).toEqual(['left', '9700', '9701', '9702', 'right'])
    expect(lists.liveElements('a')).toBe(5)
    expect(await lists.read('a', (list) => [LIST_FORM.tidy!(list), list.isChanged])).toEqual([
      false,
      false,
    ])
  })

  test('large lists: capped by LTRIM after long pushes: the cells do not grow', async () => {
    const lists = new Lists()
    for (let round = 0; round < 5; round += 1) {
      await lists.run('lpush', 'a', ...numbered(3_000))
      await lists.run('ltrim', 'a', 0, 9)
      expect(lists.liveElements('a')).toBeLessThan(2_000)
    }
  })

  test(`large lists: changes between pages: all that stays is returned in order: CASSIO_TEST_SEED=${seed}`, async () => {
    const random = new KeyedRandom(seed, 'pages')
    const lists = await listOf(150)
    const all = async () => textsIn((await lists.page('a', undefined)).value)
    let serial = 1_000
    const insert = (pivot: string): Words => ['linsert', 'a', 'after', pivot, serial++]
    await lists.exec(numbered(150).map(() => insert(`${10 * random.below(15)}`)))
    const before = await all()
    const seen = new Set<string>()
    let cursor: Buffer | undefined
    do {
      const page = await lists.page('a', cursor, { count: 9, bytes: 20 })
      const texts = textsIn(page.value)
      for (const text of texts) seen.add(text)
      cursor = page.next
      const near = () => before[before.indexOf(texts.at(-1)!) + random.between(-1, 3)] ?? ''
      await lists.exec([['lrem', 'a', 1, near()], insert(near()), ['lpop', 'a']])
    } while (cursor !== undefined)
    const stayed = new Set((await all()).filter((text) => before.includes(text)))
    expect(stayed.size).toBeGreaterThan(100)
    expect([...seen].filter((text) => stayed.has(text))).toEqual([...stayed])
    await expect(lists.page('a', Buffer.of(1))).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
    expect((await lists.page('a', Buffer.alloc(16, 255))).value).toBeUndefined()
  })

  test('large lists: a reply beyond the limit: refused with an alternative, and nothing is popped', async () => {
    const lists = new Lists()
    for (let i = 0; i < 17; i += 1) await lists.run('rpush', 'a', Buffer.alloc(1024 * 1024))
    await expect(lists.run('lrange', 'a', 0, -1)).rejects.toThrow('read it in pages with LRANGE')
    await expect(lists.run('lpop', 'a', 17)).rejects.toThrow('pop fewer at a time')
    expect(await lists.run('llen', 'a')).toBe(17)
  })
})
