import type { SimProcess } from '@cassiopeia/env'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import { NEVER_PROVEN, PROVEN_ALONE } from '../../../src'
import { testPoints } from '../../crash-points'
import { digestsIn, digestsOf, leavesOf, request } from '../../digest/digest-support'
import {
  expectSame,
  Model,
  makeCell,
  openClient,
  simulate,
  type TestClient,
  type TestOptions,
} from '../../support'

const OPTIONS: TestOptions = {
  memoryBytesMax: 1024 * 1024,
  memtableBytes: 16 * 1024,
  segmentBytes: 8 * 1024,
  diskReserveBytes: 0,
  proof: NEVER_PROVEN,
}
const HOT_KEYS = 8
const COLD_KEYS = 20
const MS = 1_000

/** Writes many keys once, and a few keys again and again. */
class HotWriter {
  readonly model = new Model()
  private ms = MS

  constructor(readonly client: TestClient) {}

  async begin(): Promise<void> {
    for (let i = 0; i < COLD_KEYS; i += 1) await this.write(`cold-${i}`, i % 5 === 0)
  }

  async write(key: string, tombstone = false): Promise<void> {
    this.ms += 1
    const value = tombstone ? '' : Buffer.alloc(100, this.ms)
    const cell = makeCell({ key, ms: this.ms, value, tombstone })
    await this.client.write(cell)
    this.model.write(cell)
  }

  async overwrite(times: number): Promise<void> {
    for (let i = 0; i < times; i += 1) await this.write(`hot-${i % HOT_KEYS}`, i % 11 === 0)
  }
}

async function openWriter(node: SimProcess, options: TestOptions = {}): Promise<HotWriter> {
  const writer = new HotWriter(await openClient(node.ports, { ...OPTIONS, ...options }))
  await writer.begin()
  return writer
}

describe('rewrite', () => {
  for (const sync of ['group', 'periodic', 'none'] as const) {
    test(`rewrite: a few keys overwritten often: few tables, a short log, no loss (${sync})`, async () => {
      const { sim, node } = simulate(1)
      await sim.run(async () => {
        const writer = await openWriter(node, { sync })
        const { client, model } = writer
        await writer.overwrite(3_000)
        const stats = client.store.stats()
        expect(stats.rewrites).toBeGreaterThan(10)
        // Some memtables are flushed because they contain tombstones.
        expect(stats.flushes).toBeLessThan(stats.rewrites / 2)
        expect(stats.writes).toBe(3_000 + COLD_KEYS)
        expect(stats.logBytes).toBeLessThan(4 * 16 * 1024)
        await expectSame(client, model)
        await client.store.close()
        const again = await openClient(node.ports, { ...OPTIONS, sync })
        await expectSame(again, model)
        await again.store.close()
      })
    })
  }

  test('rewrite: switched off, or most is live: memtables become tables', async () => {
    for (const rewriteLivePercentMax of [0, 20]) {
      const { sim, node } = simulate(1)
      await sim.run(async () => {
        const writer = await openWriter(node, { rewriteLivePercentMax })
        await writer.overwrite(300)
        // With the limit of 20, later memtables may be rewritten, because fewer than one in five of
        // their cells are live.
        const { rewrites, flushes } = writer.client.store.stats()
        if (rewriteLivePercentMax === 0) expect(rewrites).toBe(0)
        expect(flushes).toBeGreaterThan(0)
        await expectSame(writer.client, writer.model)
        await writer.client.store.close()
      })
    }
  })

  testSeeds(
    'rewrite: a flush or a digest is asked for meanwhile: all that was given is in tables',
    byTier(6, 40),
    async (seed) => {
      const { sim, node } = simulate(seed)
      const random = sim.random('moment')
      await sim.run(async () => {
        const sync = (['group', 'periodic'] as const)[random.below(2)]
        const writer = await openWriter(node, { sync })
        const { client, model } = writer
        for (let i = 0; i < 5; i += 1) {
          await writer.overwrite(60 + random.below(120))
          if (random.chance(0.5)) await sim.sleep(random.below(3))
          const asked = request(MS * 100)
          const digests = await digestsIn(client.store, asked)
          expect(leavesOf(digests)).toEqual(leavesOf(digestsOf(model.cells.values(), asked)))
        }
        await client.store.close()
      })
    },
  )

  test('rewrite: the disk is too slow for it: a flush takes over, writes continue', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const writer = await openWriter(node)
      node.disk.faults.slowFactor = 50
      await writer.overwrite(1_000)
      node.disk.faults.clear()
      await writer.overwrite(1_000)
      await expectSame(writer.client, writer.model)
      await writer.client.store.close()
    })
  })

  test('rewrite: memtables grow meanwhile, and a flush may have to take over: within the budget', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const memoryBytesMax = 4 * 1024 * 1024
      const client = await openClient(node.ports, { memoryBytesMax, proof: NEVER_PROVEN })
      let peak = 0
      for (let ms = 1; ms <= 400; ms += 1) {
        // The speed of the disk and the number of different keys change during the test.
        node.disk.faults.slowFactor = ms % 100 < 50 ? 1 : 100
        const keys = ms % 150 < 100 ? 300 : 100_000
        const cells = Array.from({ length: 100 }, (_, i) =>
          makeCell({ key: `key-${(ms * 100 + i) % keys}`, ms, value: Buffer.alloc(200) }),
        )
        await Promise.all(cells.map((cell) => client.write(cell)))
        peak = Math.max(peak, client.store.stats().memoryBytes)
      }
      node.disk.faults.clear()
      const { rewrites, flushes } = client.store.stats()
      expect([rewrites > 2, flushes > 2]).toEqual([true, true])
      expect(peak).toBeLessThanOrEqual(memoryBytesMax)
      await client.store.close()
    })
  })

  test('rewrite: the disk is full meanwhile: memory goes to tables, which frees the log', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const diskReserveBytes = 64 * 1024
      node.disk.faults.quotaBytes = 128 * 1024
      const client = await openClient(node.ports, { ...OPTIONS, diskReserveBytes })
      let refused = 0
      for (let ms = MS; ms < MS + 3_000; ms += 1) {
        const cell = makeCell({ key: `hot-${ms % HOT_KEYS}`, ms, value: Buffer.alloc(100) })
        await client.write(cell).catch(async () => {
          refused += 1
          await sim.sleep(1_000)
        })
      }
      // As without rewriting, the store has free space again after one or two checks of the disk.
      expect(refused).toBeLessThan(30)
      await client.store.close()
    })
  })

  test('rewrite: keys come and go beside hot ones: their tombstones are purged', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, { ...OPTIONS, proof: PROVEN_ALONE })
      for (let ms = MS; ms < MS + 6_000; ms += 1) {
        const tombstone = ms % 20 === 1
        const key = ms % 20 < 2 ? `session-${Math.floor(ms / 20)}` : `hot-${ms % HOT_KEYS}`
        const value = tombstone ? '' : Buffer.alloc(100)
        await client.write(makeCell({ key, ms, value, tombstone }))
      }
      const { rewrites, tombstones, tombstonesPurged } = client.store.stats()
      expect(rewrites).toBeGreaterThan(10)
      expect(tombstonesPurged).toBeGreaterThan(150)
      expect(tombstones).toBeLessThan(150)
      await client.store.close()
    })
  })

  test('rewrite: writes stop: a memtable does not wait for ever; closing does not wait for a flush', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const idle = await openWriter(node)
      while (idle.client.store.stats().rewrites < 2) await idle.overwrite(1)
      const { flushes } = idle.client.store.stats()
      // Fills the next memtable, which then waits.
      await idle.overwrite(100)
      await sim.sleep(60_000)
      expect(idle.client.store.stats().flushes).toBe(flushes + 1)
      await idle.overwrite(150)
      await idle.client.store.close()
      expect(idle.client.store.stats().flushes).toBe(flushes + 1)
    })
  })

  testPoints(
    'rewrite: a crash at any I/O call: what was durable is there',
    { calls: async () => 600, sample: byTier(12, 80), seeds: 3 },
    crashAndCheck,
  )
})

async function crashAndCheck(call: number, seed: number): Promise<void> {
  const { sim, node } = simulate(seed)
  const random = sim.random('crash')
  const sync = random.chance(0.5) ? 'group' : 'periodic'
  const options = { ...OPTIONS, sync, syncIntervalMs: 1 } as const
  const durable = new Map<string, number>()
  let isOver = false
  const run = async () => {
    const client = await openClient(node.ports, options)
    const cold = Array.from({ length: COLD_KEYS }, (_, i) => makeCell({ key: `cold-${i}`, ms: i }))
    for (const cell of cold) await client.write(cell)
    await client.store.sync()
    for (let i = 0; i < COLD_KEYS; i += 1) durable.set(`cold-${i}`, i)
    for (let i = 0; i < 3_000; i += 1) {
      const key = `hot-${i % HOT_KEYS}`
      await client.write(makeCell({ key, ms: MS + i, value: Buffer.alloc(100) }))
      if (sync === 'group') durable.set(key, MS + i)
    }
    expect(client.store.stats().rewrites).toBeGreaterThan(5)
    isOver = true
  }
  void run()
  await sim.runUntil(() => node.disk.ioCalls >= call || isOver)
  if (random.chance(0.2)) node.kill()
  else node.powerCut()
  node.restart()
  await sim.run(async () => {
    const again = await openClient(node.ports, options)
    for (const [key, ms] of durable) {
      const found = again.read(key)
      expect(found === undefined ? `${key} is lost` : found.readUIntBE(8, 6) >= ms).toBe(true)
    }
    await again.store.close()
  })
}
