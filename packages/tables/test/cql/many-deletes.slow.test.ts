import { CqlLevel } from '@cassiopeia/cql'
import { FilteredSlices } from '../../src/rows/filtered-slices'
import { type TableWorld, withTables } from './cluster'

const schema = ['CREATE TABLE t (p int, c int, v int, PRIMARY KEY (p, c))']
const COUNT = 2_000
const ALL = { level: CqlLevel.ALL }
const FIRST = 'SELECT c FROM t WHERE p = 0 LIMIT 1'

afterEach(() => jest.restoreAllMocks())

async function fill(world: TableWorld, length: number): Promise<void> {
  const rows = Array.from({ length }, (_, c) => c)
  await world.run('UPDATE t SET v = 1 WHERE p = 0 AND c IN ?', [rows], ALL)
}

/** Once all replicas have served the read, it takes few cells from the stores at QUORUM. */
async function expectCheap(world: TableWorld, select: string, rows: object[]): Promise<void> {
  for (let i = 0; i < 2; i += 1) expect(await world.run(select, [], ALL)).toEqual(rows)
  const cells = await world.cellsReadBy(select, { level: CqlLevel.QUORUM })
  expect(cells).toBeGreaterThan(0)
  expect(cells).toBeLessThan(COUNT / 4)
}

describe('tables: many deletes', () => {
  test.each(['p = 0', 'p = 0 AND c >= 0'])('%s is deleted: LIMIT 1 skips the rows', (where) =>
    withTables({ schema }, async (world, cluster) => {
      await fill(world, COUNT)
      await world.run(`INSERT INTO t (p, c) VALUES (0, 1900) USING TIMESTAMP ${2n ** 62n}`, [], ALL)
      await world.run(`DELETE FROM t WHERE ${where}`, [], ALL)
      await expectCheap(world, FIRST, [{ c: 1_900 }])

      // Only one replica gets this row, within the rows that all have learned to skip.
      const alone = world.newSession([2])
      cluster.partition([[0, 1], [2]])
      const insert = 'INSERT INTO t (p, c) VALUES (0, 1000)'
      await cluster.run(alone.run(insert, [], { level: CqlLevel.ONE }))
      cluster.heal()
      await expectCheap(world, FIRST, [{ c: 1_000 }])
    }),
  )

  test('a point read skips unrelated deletes of ranges, and finds a later one', () =>
    withTables({ schema }, async (world) => {
      await fill(world, 1)
      const remove = 'DELETE FROM t WHERE p = 0 AND c >= ? AND c < ?;'
      for (let done = 0; done < COUNT; done += 100) {
        const bounds = Array.from({ length: 200 }, (_, i) => 1 + 2 * done + i)
        await world.run(`BEGIN UNLOGGED BATCH ${remove.repeat(100)} APPLY BATCH`, bounds, ALL)
      }
      const select = 'SELECT c FROM t WHERE p = 0 AND c = 0'
      await expectCheap(world, select, [{ c: 0 }])
      await world.run(remove, [0, COUNT], ALL)
      await expectCheap(world, select, [])
    }))

  test('the shortcut is off: no slice has a filter', () =>
    withTables({ schema, nodes: 1, node: { shortcutsOff: ['tables.filters'] } }, async (world) => {
      const filtered = jest.spyOn(FilteredSlices.prototype, 'read')
      await fill(world, 50)
      await world.run('DELETE FROM t WHERE p = 0 AND c < 49')
      expect(await world.run(FIRST)).toEqual([{ c: 49 }])
      expect(filtered).not.toHaveBeenCalled()
    }))
})
