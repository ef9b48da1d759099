import { formatId } from '@cassiopeia/collections'
import { KeyedRandom } from '@cassiopeia/env'
import { collectionSizeOf, decodeValue, ValueKind } from '@cassiopeia/protocol'
import { amount, chooseSeed } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import { STREAM_FORM } from '../../../../collections/src/large/stream-form'
import { StoredStream } from '../../../../collections/src/stored-stream'
import { entriesIn } from '../../../../collections/test/stream-entries'
import { StreamRunner, type Words } from './stream-runner'

const seed = chooseSeed()
const STEPS = amount(byTier(100, 250))
const SMALL = { smallCollectionBytesMax: Number.POSITIVE_INFINITY }
const LONG = 'n'.repeat(1_100)

/** Returns the commands of one transaction, which mostly concern the stream's present ids. */
function randomCommands(random: KeyedRandom, stream: StoredStream): Words[] {
  const pick = <Item>(...items: Item[]): Item => items[random.below(items.length)]!
  const word = pick<string | number>
  const some = (...words: Words) => pick(words, [])
  const [low, high] = [Number(stream.firstId.ms), Number(stream.head.lastId.ms)]
  const near = () =>
    pick(low + random.below(3), high - random.below(3), low + random.below(high - low + 3))
  const id = () => Math.max(0, near())
  const run = () => {
    const [from, step] = [id(), pick(1, 1, 1, 2, 0)]
    return Array.from({ length: pick(1, 2, 9, 150) }, (_, i) => from + i * step)
  }
  const group = pick('g', 'g', 'g', 'g', `${LONG}1`, `${LONG}2`)
  const consumer = pick('ann', 'ann', 'bob', '', LONG)
  const count = pick(1, 3, 40, 300)
  const kept = () =>
    Math.max(0, stream.length - pick(0, 1, 7, 100, 130, 250, random.below(stream.length + 1)))
  const trim = (): Words => [
    ...pick<Words>(
      ['MAXLEN', kept()],
      ['MAXLEN', '~', kept()],
      ['MINID', id()],
      ['MINID', '~', id()],
    ),
  ]
  const [from, to] = [word('-', id()), word('+', id())]
  const value = () => 'v'.repeat(random.below(400) === 0 ? 90_000 : random.below(9))
  const adds = (length: number) =>
    Array.from({ length }, (_, i): Words => ['XADD', 's', high + 1 + i, 'f', value()])
  if (stream.length < 50 && random.below(3) === 0) return adds(400)
  return pick<() => Words[]>(
    () => adds(pick(1, 1, 30, 220)),
    () => [['XADD', 's', ...trim(), `${high + 1}-*`, 'f', value()]],
    () => [['XTRIM', 's', ...trim()]],
    () => [['XDEL', 's', ...run()]],
    () => [['XDEL', 's', id(), id()]],
    () => [['XRANGE', 's', from, to, ...some('COUNT', count)]],
    () => [['XREVRANGE', 's', to, from, ...some('COUNT', count)]],
    () => [['XREAD', 'COUNT', count, 'STREAMS', 's', word(id(), '$')]],
    () => [['XSETID', 's', word(formatId(stream.topId), high + 2), ...some('ENTRIESADDED', high)]],
    () => [['XGROUP', 'CREATE', 's', group, word(0, '$', id()), 'MKSTREAM']],
    () => [
      pick<Words>(
        ['XGROUP', 'SETID', 's', group, word(0, '$', id())],
        ['XGROUP', 'CREATECONSUMER', 's', group, consumer],
        ['XGROUP', 'DELCONSUMER', 's', group, consumer],
        ['XGROUP', 'DELCONSUMER', 's', group, consumer],
        pick<Words>(['XGROUP', 'DESTROY', 's', group], ['XTRIM', 's', 'MAXLEN', 0]),
      ),
    ],
    () => [['XREADGROUP', 'GROUP', group, consumer, ...some('COUNT', count), 'STREAMS', 's', '>']],
    () => [
      [
        'XREADGROUP',
        'GROUP',
        group,
        consumer,
        'COUNT',
        count,
        ...some('NOACK'),
        'STREAMS',
        's',
        word('>', 0, id()),
      ],
    ],
    () => [['XACK', 's', group, ...run()]],
    () => [
      ['XPENDING', 's', group, ...some(...some('IDLE', 900), from, to, count, ...some(consumer))],
    ],
    () => [
      [
        'XCLAIM',
        's',
        group,
        consumer,
        pick(0, 900),
        ...run(),
        ...some('FORCE'),
        ...some('JUSTID'),
        ...some('LASTID', id()),
      ],
    ],
    () => [
      ['XAUTOCLAIM', 's', group, consumer, pick(0, 2_000), from, 'COUNT', count, ...some('JUSTID')],
    ],
    () => [
      ['XLEN', 's'],
      ['XINFO', 'STREAM', 's', ...some('FULL', 'COUNT', count)],
      ['XINFO', 'GROUPS', 's'],
      ['XINFO', 'CONSUMERS', 's', group],
    ],
  )()
}

/** Copies a stream page by page. */
async function copyOf(source: StreamRunner, count: number, bytes?: number): Promise<StreamRunner> {
  const copy = new StreamRunner({ guesses: 'wrong' })
  let cursor: Buffer | undefined
  do {
    const { value, next } = await source.page(cursor, count, bytes)
    expect((decodeValue(ValueKind.dataType, value!) as unknown[]).length).toBeLessThanOrEqual(count)
    if (cursor === undefined) await copy.set(value!)
    else await copy.change((target) => STREAM_FORM.append(target, value!))
    cursor = next
  } while (cursor !== undefined)
  return copy
}

test.each([
  { guesses: 'sole' },
  { guesses: 'wrong', listedBytesMax: 3_000, shortScanElements: 20 },
  { guesses: 'none', smallCollectionBytesMax: 30_000 },
] as const)(
  `large streams: random commands, guesses $guesses: as in the small form: CASSIO_TEST_SEED=${seed}`,
  async (options) => {
    const random = new KeyedRandom(seed, 'large streams', options.guesses)
    const [small, large] = [new StreamRunner(SMALL), new StreamRunner(options)]
    const isLarge = () => large.memory.values.get('s')!.kind !== ValueKind.dataType
    for (const each of [small, large]) {
      await each.fill(1_300)
      await each.ask('XGROUP', 'CREATE', 's', 'g', 0)
    }
    for (let step = 1; step <= STEPS; step += 1) {
      small.wallMs += random.below(400)
      large.wallMs = small.wallMs
      const commands = randomCommands(random, new StoredStream(await small.whole()))
      const label = `${step}: ${commands[0]!.join(' ').slice(0, 200)}`
      expect([label, await large.transact(commands)]).toEqual([
        label,
        await small.transact(commands),
      ])
      if (isLarge() && random.below(10) === 0) await large.tidy()
      if (!isLarge() || step % 25 !== 0) continue
      const bytes = (await small.whole())!
      expect([label, (await large.whole())!.equals(bytes)]).toEqual([label, true])
      const stream = new StoredStream(bytes)
      expect(collectionSizeOf(large.memory.values.get('s')!.bytes)).toMatchObject({
        count: stream.length,
        bytes: stream.sizeOf(1, stream.end),
      })
      if (step % 100 !== 0) continue
      const copy = await copyOf(large, 20 + random.below(200), 2_000 + random.below(9_000))
      expect((await copy.whole())!.equals(bytes)).toBe(true)
    }
    const groups = new StoredStream(await small.whole()).groups()
    for (const { name } of groups) await large.ask('XGROUP', 'DESTROY', 's', name.toString())
    await large.ask('XTRIM', 's', 'MAXLEN', 0)
    while (await large.tidy());
    expect(large.memory.liveElements('s')).toBe(0)
  },
)

test('large streams: pages of one item: a copy has all groups, consumers and pending entries', async () => {
  const source = new StreamRunner()
  await source.fill(5)
  await source.transact([
    ...['b', 'a', 'c'].map((name) => ['XGROUP', 'CREATE', 's', name, 0]),
    ['XGROUP', 'CREATECONSUMER', 's', 'b', 'idle'],
    ...['y', 'x', 'y'].map((name) => [
      'XREADGROUP',
      'GROUP',
      'b',
      name,
      'COUNT',
      2,
      'STREAMS',
      's',
      '>',
    ]),
    ['XDEL', 's', 2],
  ])
  expect(await (await copyOf(source, 1)).whole()).toEqual(await source.whole())
})

test('large streams: a cursor that no page has returned, or a page out of order: refused', async () => {
  const runner = new StreamRunner()
  await runner.fill(5)
  for (const cursor of [
    Buffer.alloc(0),
    Buffer.alloc(17, 9),
    Buffer.alloc(30, 1),
    Buffer.alloc(18),
  ]) {
    await expect(runner.page(cursor)).rejects.toMatchObject({ code: 'CASSIO_INVALID' })
  }
  const { value } = await runner.page(undefined, 2)
  await expect(runner.change((target) => STREAM_FORM.append(target, value!))).rejects.toMatchObject(
    {
      code: 'CASSIO_INVALID',
    },
  )
})

test('large streams: XSETID lets ids be used again while trimmed cells exist: they stay hidden', async () => {
  const runner = new StreamRunner()
  await runner.fill(2_000)
  await runner.transact([
    ['XTRIM', 's', 'MAXLEN', 0],
    ['XSETID', 's', 0],
    ['XADD', 's', 900, 'new', 1],
    ['XADD', 's', 1_500, 'new', 2],
  ])
  const entries = async () => entriesIn(await runner.whole())
  const before = await entries()
  expect(before.map(({ id }) => id.ms)).toEqual([900n, 1_500n])
  while (await runner.tidy());
  expect(await entries()).toEqual(before)
  expect(runner.memory.liveElements('s')).toBeLessThanOrEqual(3)
})

test('large streams: a reply beyond the limit: refused with an alternative', async () => {
  const runner = new StreamRunner()
  await runner.ask('XGROUP', 'CREATE', 's', 'g', 0, 'MKSTREAM')
  for (let i = 0; i < 17; i += 1) await runner.ask('XADD', 's', '*', 'f', 'v'.repeat(1024 * 1024))
  await expect(runner.ask('XRANGE', 's', '-', '+')).rejects.toThrow(/in pages with COUNT/)
  await expect(runner.ask('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 's', '>')).rejects.toThrow(
    /COUNT/,
  )
  expect(await runner.ask('XTRIM', 's', 'MAXLEN', 0)).toBe(':17\r\n')
})
