import { CqlLevel } from '@cassiopeia/cql'
import { withTables } from './cluster'

const schema = ['CREATE TABLE t (p int, c int, v int, notes text, PRIMARY KEY (p, c))']

describe('tables: batches move an amount between the first and the last row', () => {
  test.each([
    ['ten rows of two cells', 10, 1],
    ['more cells than a page of the store has', 10_500, 1],
    ['more than a mebibyte', 100, 20_000],
  ])('%s: each read finds the same total', (_, count, bytes) =>
    withTables({ schema }, async (world, cluster) => {
      const all = Array.from({ length: count }, (_, c) => c)
      const fill = 'UPDATE t SET notes = ? WHERE p = 1 AND c IN ?'
      await world.run(fill, ['n'.repeat(bytes), all], { level: CqlLevel.ALL })
      await world.run('UPDATE t SET v = 0 WHERE p = 1 AND c IN ?', [all.slice(0, 10)])
      const set = 'UPDATE t SET v = ? WHERE p = 1 AND c = ?;'
      const writer = world.newSession()
      let [moves, isDone] = [0, false]
      const move = async () => {
        while (!isDone) {
          moves += 1
          await writer.run(`BEGIN BATCH ${set} ${set} APPLY BATCH`, [moves, 0, -moves, count - 1])
        }
      }
      const moving = Promise.all([move(), move(), move()])
      for (const level of [CqlLevel.QUORUM, CqlLevel.ONE]) {
        for (const text of [
          `SELECT v FROM t WHERE p = 1 ORDER BY c DESC LIMIT ${count}`,
          'SELECT v FROM t WHERE v < 1000000 LIMIT 11 ALLOW FILTERING',
          'SELECT sum(v) AS v FROM t WHERE p = 1',
        ]) {
          const rows = await world.run(text, [], { level, pageSize: 20_000 })
          expect([text, rows.reduce((sum, { v }) => sum + Number(v), 0)]).toEqual([text, 0])
        }
      }
      isDone = true
      await cluster.run(moving)
      expect(moves).toBeGreaterThan(6)
    }),
  )
})

test('tables: a scan at QUORUM has shown rows of a single replica: the others then have them', () =>
  withTables({ schema, node: { antiEntropy: false, hintBytesMax: 0 } }, async (world, cluster) => {
    const first = world.newSession([0])
    for (const node of [1, 2]) cluster.kill(node)
    const insert = 'UPDATE t SET v = 1 WHERE p IN (1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12) AND c = 1'
    await cluster.run(first.run(insert, [], { level: CqlLevel.ONE }))
    await cluster.run(Promise.all([1, 2].map((node) => cluster.restart(node))))
    await cluster.advance(3_000)
    const others = world.newSession([1])
    const scan = 'SELECT p FROM t'
    expect(await cluster.run(others.run(scan, [], { level: CqlLevel.ONE }))).toHaveLength(0)
    expect(await cluster.run(first.run(scan))).toHaveLength(12)
    cluster.kill(0)
    expect(await cluster.run(others.run(scan))).toHaveLength(12)
  }))
