/** The space that a store takes and the bytes that it writes, with a small memtable. */
import { InlineWorkers, KeyedRandom, type Simulation } from '@cassiopeia/env'
import { type KeyValueStore, openStore, type StoreOptions } from '../../../src'
import type { MergeJob } from '../../../src/jobs/job'
import { simulate } from '../../support'
import { withDelayedMerges } from './delayed-merges'

const MEMTABLE_BYTES = 32 * 1_024
/** About this many orders fill a memtable. */
const MEMTABLE_KEYS = 120

class Shop {
  bytes = 0
  private keys = 0
  private readonly random = new KeyedRandom(1, 'orders')

  constructor(
    readonly sim: Simulation,
    readonly store: KeyValueStore,
  ) {}

  /** Writes new keys with JSON of about 180 bytes. */
  async order(count: number, ttlMs?: number): Promise<void> {
    const { random, store } = this
    const writes = Array.from({ length: count }, () => {
      this.keys += 1
      const key = `order/${String(this.keys).padStart(10, '0')}`
      const value = JSON.stringify({
        id: Buffer.from(random.bytes(8)).toString('hex'),
        buyer: `buyer-${random.below(1e6)}@example.com`,
        state: ['new', 'packed', 'delivered'][random.below(3)],
        lines: [{ article: random.below(1e4), pieces: random.below(9), cents: random.below(1e5) }],
        placedAt: new Date(1.8e12 + this.keys * 131).toISOString(),
      })
      this.bytes += key.length + value.length
      return store.set(key, value, { ttlMs })
    })
    await Promise.all(writes)
  }

  /** Writes without a pause that would count as quiet. */
  async fill(memtables: number): Promise<void> {
    for (let i = 0; i < memtables; i += 1) {
      await this.order(MEMTABLE_KEYS)
      await this.sim.sleep(200)
    }
  }

  /** Bytes of tables over those of keys and values. */
  get tableShare(): number {
    return this.store.stats().tableBytes / this.bytes
  }
}

function withShop(
  options: Partial<StoreOptions>,
  body: (shop: Shop) => Promise<void>,
  delay: (job: MergeJob) => Promise<void> | undefined = () => undefined,
): Promise<void> {
  const { sim, node } = simulate(1)
  return sim.run(async () => {
    const all = { directory: '/data', memtableBytes: MEMTABLE_BYTES, ...options }
    const store = await openStore(all, withDelayedMerges(node.ports, delay))
    await body(new Shop(sim, store))
    await store.close()
  })
}

describe('disk space', () => {
  test('disk space: JSON: under writes at most 0.7 of its size, and half once quiet', () =>
    withShop({ sync: 'none' }, async (shop) => {
      await shop.fill(20)
      for (const memtables of [1, 2, 3, 5, 9]) {
        await shop.fill(memtables)
        expect(shop.tableShare).toBeLessThan(0.7)
        await shop.sim.sleep(2_000)
        const { tableBytes, logBytes, throttledMs } = shop.store.stats()
        expect((tableBytes + logBytes) / shop.bytes).toBeLessThan(0.5)
        expect(throttledMs).toBe(0)
      }
    }))

  test.each([
    [{}, true],
    [{ compressBottomRun: false }, false],
    [{ compression: 'none' }, false],
    [{ compression: 'none', compressBottomRun: true }, true],
    [{ compression: 'deflate', compressBottomRun: false }, true],
  ] as const)('disk space: options %j: a full merge compresses: %s', (options, isCompressed) =>
    withShop(options, async (shop) => {
      await shop.order(100)
      await shop.store.flush()
      expect(shop.tableShare < 1).toBe('compression' in options && options.compression !== 'none')
      await shop.store.compact()
      expect(shop.tableShare < 1).toBe(isCompressed)
    }),
  )

  test('disk space: large values: stay in value files', () =>
    withShop({}, async ({ store }) => {
      await store.set('large', Buffer.alloc(20_000))
      await store.compact()
      expect(store.stats().valueBytes).toBeGreaterThan(20_000)
    }))

  test('disk space: a time series: 4 bytes written for each, no tombstone, all freed', () =>
    withShop({ sync: 'none' }, async (shop) => {
      const [lifeMemtables, ttlMs] = [14, 140_000]
      for (let step = 0; step < lifeMemtables * 4 * 2; step += 1) {
        await shop.order(MEMTABLE_KEYS / 2, ttlMs)
        await shop.sim.sleep(ttlMs / lifeMemtables / 2)
        expect(shop.store.stats().deleteTables).toBe(0)
      }
      await shop.sim.sleep(ttlMs + 2_000)
      const { bytesLogged, bytesFlushed, bytesCompacted, tables } = shop.store.stats()
      expect((bytesLogged + bytesFlushed + bytesCompacted) / shop.bytes).toBeLessThan(4)
      expect(tables).toBe(0)
    }))

  test('disk space: a full merge takes long: the runs flushed meanwhile are merged beside it', () => {
    let release: (() => void) | undefined
    const held = () =>
      new Promise<void>((resolve) => {
        release = resolve
      })
    const body = async (shop: Shop) => {
      await shop.fill(1)
      const start = jest.spyOn(InlineWorkers.prototype, 'start')
      const compacted = shop.store.compact()
      await shop.fill(20)
      expect(shop.store.stats().runs).toBeLessThan(12)
      release!()
      await compacted
      await shop.store.compact()
      expect(shop.store.stats().cells).toBe(21 * MEMTABLE_KEYS)
      // Each new thread would leave memory behind.
      expect(start).not.toHaveBeenCalled()
      start.mockRestore()
    }
    return withShop({}, body, () => (release === undefined ? held() : undefined))
  })
})
