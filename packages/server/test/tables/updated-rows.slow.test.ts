import { FeatureLevel } from '@cassiopeia/protocol'
import { RowStore } from '../../src/services/tables/rows/row-store'
import { type TableWorld, withTables } from './cluster'

const MIB = 1024 * 1024
const schema = ['CREATE TABLE docs (id int PRIMARY KEY, body blob, history list<int>, n int)']
const SAVE = 'UPDATE docs SET body = ?, history = history + ? WHERE id = 1'
const BEFORE_SPLITS = { featureLevelMax: FeatureLevel.splitWrites - 1 }

afterEach(() => jest.restoreAllMocks())

/** Returns the size of the cells that a scan keeps. */
async function scannedBytes(world: TableWorld): Promise<number> {
  const reads = jest.spyOn(RowStore.prototype, 'readTokens')
  await world.run('SELECT id FROM docs')
  return (await reads.mock.results[0]!.value).bytes
}

describe('a document with a history', () => {
  test('it is saved often, also with conditions: one body is stored', async () => {
    await withTables({ nodes: 1, schema }, async (world) => {
      const body = Buffer.alloc(50_000)
      for (let i = 0; i < 20; i += 1) {
        await world.run(i % 2 === 0 ? SAVE : `${SAVE} IF EXISTS`, [body, [i]])
      }
      expect(await scannedBytes(world)).toBeLessThan(2 * body.length)
      // This write fits into a mutation only as one cell.
      await world.run(SAVE, [Buffer.alloc(4 * MIB - 150), [20]])
    })
  })

  test('0.5.0 has stored 18 MiB of bodies: reads, scans and conditions work', async () => {
    await withTables({ nodes: 1, schema, node: BEFORE_SPLITS }, async (world, cluster) => {
      const history = Array.from({ length: 18 }, (_, i) => i)
      for (const i of history) {
        await world.run(SAVE, [Buffer.alloc(MIB, i), [i]])
        if (i === 1) expect(await scannedBytes(world)).toBeGreaterThan(2 * MIB)
      }
      const count = (from: number | null, to: number) =>
        world.session.run('UPDATE docs SET n = ? WHERE id = 1 IF n = ?', [to, from])
      await cluster.run(count(null, 1))
      await cluster.run(Promise.all([count(1, 2), count(2, 3), count(3, 4)]))
      const [{ body, ...rest }] = (await world.run('SELECT * FROM docs WHERE id = 1')) as [
        { body: Buffer },
      ]
      expect([body.length, body[0], rest]).toEqual([MIB, 17, { id: 1, history, n: 4 }])
      expect(await world.run('SELECT id FROM docs')).toEqual([{ id: 1 }])
      await world.run('DELETE FROM docs WHERE id = 1')
      expect(await world.run('SELECT id FROM docs')).toEqual([])
    })
  })
})
