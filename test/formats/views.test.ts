/**
 * The schema and the postings of materialized views, as feature level 8 writes them. `views-1` is
 * of 0.6.0, which also kept postings for the rows that a view's `WHERE` excludes.
 */

import { decodeSchema, encodeSchema } from '@cassiopeia/cql'
import { unpack } from '@cassiopeia/protocol'
import { Catalogue } from '../../packages/tables/src/indexes/catalogue'
import { withTables } from '../../packages/tables/test/cql/cluster'
import { insideOf } from '../inside'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const OPTIONS = { nodes: 1, seed: 'formats', node: { segmentBytes: 4_096 } }
const LONG = 'x'.repeat(300)
const SCHEMA = [
  'CREATE TABLE t (k text, c int, v text, w int, PRIMARY KEY (k, c))',
  `CREATE MATERIALIZED VIEW m AS SELECT v, c, k, w FROM t
    WHERE v IS NOT NULL AND k IS NOT NULL AND (c) > (1) PRIMARY KEY (v, c, k)
    WITH CLUSTERING ORDER BY (c DESC, k ASC) AND comment = 'frozen'`,
  ...['a', LONG].map((v) => `UPDATE t SET v = '${v}', w = 7 WHERE k = '${v}' AND c IN (1, 2, 3)`),
  'SELECT * FROM m',
]

async function make(): Promise<FrozenFiles> {
  let files: FrozenFiles = {}
  await withTables({ ...OPTIONS, schema: SCHEMA }, async (_, cluster) => {
    await cluster.advance(2_000)
    files = filesOf(cluster.machine(0))
  })
  return files
}

afterEach(() => jest.restoreAllMocks())

test.each([
  ['views-1', 1],
  ['views-2', 0],
])(
  'formats: %s: answers without waiting for a build; only views need format 2',
  async (name, builds) => {
    const files = await frozen(name, make)
    await withTables(OPTIONS, async (world, cluster) => {
      const added = jest.spyOn(Catalogue.prototype, 'add')
      const stuck = jest
        .spyOn(Catalogue.prototype, 'markBuilt')
        .mockRejectedValue(new Error('full'))
      const dropped = jest.spyOn(Catalogue.prototype, 'drop')
      cluster.kill(0)
      await cluster.advance(60_000)
      cluster.machine(0).disk.wipe()
      putFiles(cluster.machine(0), files)
      await cluster.run(cluster.restart(0))
      for (const drops of [0, builds]) {
        await cluster.advance(5_000)
        for (const v of ['a', LONG]) {
          const rows = await world.run('SELECT * FROM m WHERE v = ?', [v], { isIdempotent: true })
          expect(rows).toEqual([3, 2].map((c) => ({ v, c, k: v, w: 7 })))
        }
        expect(await world.run('SELECT * FROM system.built_views')).toHaveLength(1)
        expect(dropped).toHaveBeenCalledTimes(drops)
        stuck.mockRestore()
      }
      expect(added).toHaveBeenCalledTimes(builds)

      const content = () => insideOf(cluster.node(0)).membership.view!.map.cqlSchema!.content
      expect(encodeSchema(decodeSchema(content()))).toEqual(content())
      expect(unpack(content())).toEqual([2, expect.anything()])
      await world.run('DROP MATERIALIZED VIEW m')
      expect(unpack(content())).toEqual([1, expect.anything()])
    })
  },
)
