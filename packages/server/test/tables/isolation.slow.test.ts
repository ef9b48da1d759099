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
