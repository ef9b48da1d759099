import { type Collection, forEachElement, Header } from '@cassiopeia/collections'
import { KeyedRandom } from '@cassiopeia/env'
import { ValueKind } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import type { TransactionKeys } from '../../../src/services/keys/transaction-keys'
import { MemoryCollections, type MemoryCollectionsOptions } from './memory-collections'

const KEY = Buffer.from('key')
const ALL = { lower: Buffer.of(1), upper: Buffer.of(2), limit: Number.POSITIVE_INFINITY }
const nameOf = (number: number) => Buffer.of(1, number >> 8, number & 0xff)
const shown = ({ name, value }: { name: Buffer; value: Buffer }) =>
  `${name.readUInt16BE(1)}=${value}`

/** A collection without elements, of a type whose form does nothing. */
async function empty(options: MemoryCollectionsOptions) {
  const form = { append() {}, page: undefined as never }
  const world = new MemoryCollections({ ...options, forms: () => form })
  const next = { kind: ValueKind.dataType, bytes: Buffer.of(1, 1), expiryMs: 0 }
  await world.update(KEY, () => ({ next, reply: undefined }))
  return world
}

function change<Result>(keys: TransactionKeys, run: (collection: Collection) => Result): Result {
  return keys.update(KEY, (found) => {
    const collection = found!.open!()
    const reply = run(collection)
    return collection.isChanged ? { next: collection.toValue(0), reply } : { reply }
  })
}

function* everything(collection: Collection) {
  const found: string[] = []
  yield* forEachElement(collection, ALL, (element) => found.push(shown(element)))
  return found
}

const SEEDS = byTier(2, 6)

describe.each(['sole', 'right', 'wrong', 'none'] as const)('guesses %s', (guesses) => {
  testSeeds('large collections: random transactions: agree with a map', SEEDS, async (seed) => {
    const random = new KeyedRandom(seed, 'test')
    const below = (count: number) => random.u32() % count
    const world = await empty({ guesses, listedBytesMax: below(200), shortScanElements: below(30) })
    let model = new Map<number, string>()
    for (let transaction = 0; transaction < 60; transaction += 1) {
      const steps = Array.from({ length: 1 + below(8) }, () => ({
        kind: below(8),
        a: below(60),
        b: below(60),
        limit: 1 + below(12),
        isReverse: below(2) === 0,
      }))
      const replies = await world.transact((keys) =>
        steps.map(({ kind, a, b, limit, isReverse }) => {
          const range = { lower: nameOf(a), upper: nameOf(b), limit, isReverse }
          if (kind === 7) {
            const undone = () =>
              change(keys, (collection) => {
                collection.put(nameOf(a), Buffer.from('undone'))
                throw new Error('undone')
              })
            return expect(() => keys.attempt(undone)).toThrow()
          }
          return change(keys, (collection) => {
            if (kind === 3) return collection.delete(nameOf(a))
            if (kind === 4) return collection.range(range).map(shown)
            if (kind === 5) return collection.scan(['all'], () => everything(collection))
            const before = collection.get(nameOf(b))?.toString()
            if (kind < 3) collection.put(nameOf(a), Buffer.from(`${before?.length}${transaction}`))
            return before
          })
        }),
      )
      const expected = steps.map(({ kind, a, b, limit, isReverse }) => {
        model = new Map([...model].sort(([x], [y]) => x - y))
        const within = (from: number, to: number) =>
          [...model].filter(([n]) => n >= from && n < to).map(([n, value]) => `${n}=${value}`)
        if (kind === 7) return undefined
        if (kind === 3) return void model.delete(a)
        if (kind === 4) return (isReverse ? within(a, b).reverse() : within(a, b)).slice(0, limit)
        if (kind === 5) return within(0, 60)
        const before = model.get(b)
        if (kind < 3) model.set(a, `${before?.length}${transaction}`)
        return before
      })
      expect(replies).toEqual(expected)
    }
    expect(world.liveElements(KEY)).toBe(model.size)
  })
})

async function filled(options: MemoryCollectionsOptions, count: number) {
  const world = await empty(options)
  await world.transact((keys) =>
    change(keys, (collection) => {
      for (let i = 0; i < count; i += 1) collection.put(nameOf(i), Buffer.from(`${i + 1}`))
    }),
  )
  world.counts = { cellsRead: 0, ranges: 0, cellsWritten: 0, slices: 0, runs: 0 }
  return world
}

test('large collections: 500 reads that depend on each other: take one slice and one run', async () => {
  const world = await filled({ guesses: 'right' }, 500)
  const last = await world.read(KEY, (collection) => {
    let next = 0
    for (let i = 0; i < 500; i += 1) next = Number(collection.get(nameOf(next)))
    return next
  })
  expect(last).toBe(500)
  expect(world.counts).toMatchObject({ slices: 1, runs: 1 })
})

test('large collections: a long scan: runs once, between two runs of its command', async () => {
  const world = await filled({}, 10_000)
  const found = await world.read(KEY, (each) => each.scan(['all'], () => everything(each)))
  expect(found).toHaveLength(10_000)
  expect(world.counts.runs).toBe(2)
})

test.each(['sole', 'wrong', 'none'] as const)(
  'large collections: a script with 100 long scans and changes, guesses %s: few runs and reads',
  async (guesses) => {
    const world = await filled({ guesses, shortScanElements: 100 }, 1_100)
    const sizes = await world.transact((keys) =>
      Array.from({ length: 100 }, (_, i) =>
        change(keys, (collection) => {
          const { length } = collection.scan(['all'], () => everything(collection))
          collection.delete(nameOf(i))
          return length
        }),
      ),
    )
    expect(sizes).toEqual(Array.from({ length: 100 }, (_, i) => 1_100 - i))
    expect(world.counts.runs).toBeLessThan(15)
    expect(world.counts.cellsRead).toBeLessThan(40 * 1_100)
  },
)

test('large collections: two headers with the same stamp and size: share no scan', async () => {
  const world = await filled({}, 5_000)
  const firstAfterPut = (keys: TransactionKeys, value: string) => {
    let found: string[] = []
    const undone = () => {
      change(keys, (collection) => collection.put(nameOf(0), Buffer.from(value)))
      // Its bytes are like those of a header that a refused round has left on a replica.
      const { kind, bytes } = keys.find(KEY)!
      keys.update(KEY, () => ({ next: { kind, bytes, expiryMs: 0 }, reply: undefined }))
      found = change(keys, (each) => each.scan(['all'], () => everything(each)))
      throw new Error('undone')
    }
    expect(() => keys.attempt(undone)).toThrow()
    return found[0]
  }
  const found = await world.transact((keys) => ['a', 'b'].map((each) => firstAfterPut(keys, each)))
  expect(found).toEqual(['0=a', '0=b'])
})

test('large collections: a scan whose inputs differ in each run: ends all the same', async () => {
  const world = await filled({}, 5_000)
  let runs = 0
  const found = await world.read(KEY, (each) => each.scan([runs++], () => everything(each)))
  expect(found).toHaveLength(5_000)
})

test('large collections: a long element that one transaction reads 200 times: counts once', async () => {
  const world = await empty({})
  const value = Buffer.alloc(1024 * 1024)
  await world.transact((keys) => change(keys, (each) => each.put(nameOf(0), value)))
  const sizes = await world.read(KEY, (each) =>
    Array.from({ length: 100 }, () => [
      each.get(nameOf(0))!.length,
      each.range(ALL)[0]!.value.length,
    ]),
  )
  expect(new Set(sizes.flat())).toEqual(new Set([value.length]))
})

test('large collections: more changes than a header lists: are refused with the limit', async () => {
  const world = await empty({})
  const value = Buffer.alloc(1024 * 1024)
  const fill = (collection: Collection) => {
    for (let i = 0; i < 16; i += 1) collection.put(nameOf(i), value)
  }
  await expect(world.transact((keys) => change(keys, fill))).rejects.toMatchObject({
    code: 'CASSIO_VALUE_TOO_LARGE',
    message: expect.stringContaining('15728640 bytes'),
  })
})

testSeeds('headers: damaged bytes: are decoded or refused with a RangeError', 3, async (seed) => {
  const random = new KeyedRandom(seed, 'test')
  const world = await filled({ listedBytesMax: 1_000 }, 20)
  const { bytes } = world.values.get('key')!
  expect(Header.decode(bytes).changes.all()).toHaveLength(20)
  for (let i = 0; i < 500; i += 1) {
    const damaged = Buffer.from(
      bytes.subarray(0, bytes.length - (random.u32() % bytes.length) * (i % 2)),
    )
    damaged[random.u32() % damaged.length] = random.u32()
    try {
      Header.decode(damaged).changes.all()
    } catch (error) {
      expect(error).toBeInstanceOf(RangeError)
    }
  }
})
