import { sleep } from '@cassiopeia/env'
import { isTombstone } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import {
  describeCells,
  expectSame,
  Model,
  makeCell,
  openClient,
  simulate,
  type TestClient,
} from '../../support'

const OPTIONS = {
  memtableBytes: 8_192,
  tableBytes: 4_096,
  blockBytes: 512,
  compressBottomRun: false,
}
const KEYS = 1_500

/** Writes keys to a store and its model. */
class Writer {
  readonly model = new Model()
  private ms = 0

  constructor(public client: TestClient) {}

  async write(keys: readonly number[], isRemoval = false): Promise<void> {
    const cells = keys.map((key) => {
      this.ms += 1
      const value = `${this.ms}`.padEnd(100)
      return makeCell({ key: `${10_000 + key}`, ms: this.ms, value, tombstone: isRemoval })
    })
    await Promise.all(cells.map((cell) => this.client.write(cell)))
    for (const cell of cells) this.model.write(cell)
  }

  /** Writes the keys from `from` to below `to`. */
  async fill(from: number, to: number): Promise<void> {
    for (let key = from; key < to; key += 10) {
      await this.write(Array.from({ length: 10 }, (_, i) => key + i))
    }
  }
}

/** Leaves out tombstones, which the store may have purged. */
function valuesOf(cells: readonly (Buffer | undefined)[]): string {
  const values = cells.filter((cell): cell is Buffer => cell !== undefined && !isTombstone(cell, 0))
  return describeCells(values).sort().join('\n')
}

describe('kept tables', () => {
  test('kept tables: keys that are no longer written: merges do not rewrite them', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const writer = new Writer(await openClient(node.ports, OPTIONS))
      const { store } = writer.client
      await writer.fill(0, 2 * KEYS)
      await store.compact()
      const before = store.stats()
      await writer.fill(2 * KEYS, 2.6 * KEYS)
      await sleep(node.ports.timers, 10_000)
      const after = store.stats()
      // A full merge has taken place, which could have rewritten all older keys.
      expect(after.runs).toBeLessThanOrEqual(4)
      expect(after.bytesCompacted - before.bytesCompacted).toBeLessThan(before.tableBytes)
      await expectSame(writer.client, writer.model)
      await store.close()
    })
  })

  testSeeds('kept tables: crashes during merges: no key changes', byTier(1, 40), async (seed) => {
    const { sim, node } = simulate(seed)
    const random = sim.random('writes')
    const writer = await sim.run(async () => new Writer(await openClient(node.ports, OPTIONS)))
    await sim.run(() => writer.fill(0, KEYS))
    for (let round = 0; round < 6; round += 1) {
      await sim.run(async () => {
        const from = random.below(2 * KEYS)
        await writer.fill(from, from + 10 * random.below(40))
        await writer.write([random.below(KEYS)], random.chance(0.5))
      })
      await sim.run(() => sleep(node.ports.timers, random.below(30)))
      node.powerCut()
      node.restart()
      await sim.run(async () => {
        writer.client = await openClient(node.ports, OPTIONS)
        const expected = valuesOf([...writer.model.cells.values()])
        expect(valuesOf(await writer.client.all())).toEqual(expected)
        const keys = [...writer.model.cells.keys()]
        expect(valuesOf(keys.map((key) => writer.client.read(key)))).toEqual(expected)
      })
    }
  })
})
