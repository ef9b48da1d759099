import { CqlLevel } from '@cassiopeia/cql'
import { withTables } from './cluster'

const schema = ['CREATE TABLE n (k int PRIMARY KEY, x counter)']

test('stop: forwarded updates of counters are delayed on their way: they are answered', () =>
  withTables({ schema, seed: 1 }, async (world, cluster) => {
    const failures: string[] = []
    let [isOver, done] = [false, 0]
    const work = async (k: number) => {
      const session = world.newSession([2])
      while (!isOver) {
        try {
          await session.run('UPDATE n SET x = x + 1 WHERE k = ?', [k], { level: CqlLevel.QUORUM })
          done += 1
        } catch (error) {
          failures.push(String(error))
        }
      }
    }
    const working = Promise.all([1, 2, 3, 4, 5, 6].map(work))
    for (const node of [0, 1]) {
      const delay = (latencyMinMs: number, latencyMaxMs: number) =>
        cluster.simulation.setLink({ latencyMinMs, latencyMaxMs }, 'node-2', `node-${node}`)
      await cluster.advance(300)
      delay(150, 150)
      await cluster.advance(40)
      await cluster.run(cluster.node(node).close())
      delay(0.1, 2)
      await cluster.run(cluster.restart(node))
    }
    isOver = true
    await cluster.run(working)
    expect(failures).toEqual([])
    expect(done).toBeGreaterThan(20)
  }))
