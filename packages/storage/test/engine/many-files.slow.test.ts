import { deepTest } from '../../../../test/tiers'
import { NEVER_PROVEN } from '../../src'
import { decodeManifest } from '../../src/manifest/format'
import { readRecord } from '../../src/record-file'
import { TableKind } from '../../src/table/table-info'
import { expectSame, Model, makeCell, openClient, simulate, type TestClient } from '../support'

const TINY = { tableBytes: 4_096, compressBottomRun: false, proof: NEVER_PROVEN }

async function writeAll(
  client: TestClient,
  cells: readonly Buffer[],
  batch: number,
): Promise<void> {
  for (let i = 0; i < cells.length; i += batch) {
    await Promise.all(cells.slice(i, i + batch).map((cell) => client.write(cell)))
  }
}

describe('store: many files', () => {
  test('store: a merge finds expired cells in 40 tables: their tombstones form one run', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, TINY)
      const cells = Array.from({ length: 1_500 }, (_, i) => {
        const expiry = i % 5 === 0 ? { expiryMs: 1 } : {}
        return makeCell({ key: `key-${i}`, ms: 1, value: 'v'.repeat(100), ...expiry })
      })
      await writeAll(client, cells, 500)
      let runsMost = 0
      let deletesMost = 0
      let isMerging = true
      const merged = client.store.compact().finally(() => {
        isMerging = false
      })
      for (; isMerging; await sim.sleep(1)) {
        const { runs, deleteTables } = client.store.stats()
        runsMost = Math.max(runsMost, runs)
        deletesMost = Math.max(deletesMost, deleteTables)
      }
      await merged
      expect(deletesMost).toBeGreaterThan(30)
      expect(runsMost).toBe(3)
      await client.store.close()
    })
  })

  deepTest(
    'store: thousands of segments with large values: merges gather them in few files',
    async () => {
      const { sim, node } = simulate(1)
      await sim.run(async () => {
        const sizes = { segmentBytes: 1_024, memtableBytes: 64 * 1_024, valueFileBytesMin: 50 }
        const options = { ...TINY, ...sizes, sync: 'none' } as const
        const client = await openClient(node.ports, options)
        const model = new Model()
        const cells = Array.from({ length: 16_000 }, (_, i) =>
          makeCell({ key: `${i}-key`, ms: 1 + i, value: `${i}`.padEnd(100, 'v') }),
        )
        for (const cell of cells) model.write(cell)
        await writeAll(client, cells, 8)
        await client.store.close()
        const { tables, valueFiles } = decodeManifest(
          (await readRecord(node.ports.disk, '/data/MANIFEST'))!,
        )
        const data = tables.filter(({ info }) => info.kind === TableKind.data)
        const pairs = data.reduce((sum, { info }) => sum + (info.values?.length ?? 0), 0)
        // Without gathering there are about 2,000 files and 12,000 pairs.
        expect(valueFiles.length).toBeLessThan(1_000)
        expect(pairs).toBeLessThan(8_000)
        const reopened = await openClient(node.ports, options)
        await expectSame(reopened, model)
        await reopened.store.close()
      })
    },
  )

  test('store: a snapshot of many tables: writes go on while these are linked', async () => {
    const { sim, node } = simulate(1)
    await sim.run(async () => {
      const client = await openClient(node.ports, TINY)
      const cells = Array.from({ length: 2_000 }, (_, i) =>
        makeCell({ key: `key-${i}`, ms: 1, value: 'v'.repeat(100) }),
      )
      await writeAll(client, cells, 500)
      await client.store.compact()
      const linked = () => node.disk.paths().filter((path) => path.startsWith('/copy/tables/'))
      const snapshot = client.store.snapshot('/copy')
      while (linked().length === 0) await sim.sleep(0.1)
      await client.write(makeCell({ key: 'late', ms: 2 }))
      expect(linked().length).toBeLessThan(client.store.stats().tables)
      await snapshot
      await client.store.close()
      const copy = await openClient(node.ports, { directory: '/copy' })
      expect([(await copy.all()).length, copy.read('late')]).toEqual([2_000, undefined])
      await copy.store.close()
    })
  })
})
