import { CqlLevel } from '@cassiopeia/cql'
import { sleep } from '@cassiopeia/env'
import { type Internal, insideOf } from '../../../../test/inside'
import { partsOf } from '../../../kv/test/replication/transactions/internals'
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

test('stop: a forwarded update waits for a cluster map at its leader: it is answered', () =>
  withTables({ schema, seed: 1 }, async (world, cluster) => {
    const session = world.newSession([2])
    const update = (k: number) =>
      session.run('UPDATE n SET x = x + 1 WHERE k = ?', [k], { level: CqlLevel.QUORUM })
    await cluster.run(update(0))
    const stopping = cluster.node(0).context
    const caller = cluster.node(2).context
    // Node 0 takes 600 ms to store the next map, as with a slow disk.
    const { mapStore } = (insideOf(cluster.node(0)) as Internal).membership
    const keep = mapStore.keep.bind(mapStore)
    const { timers } = partsOf(cluster, 0).ports
    mapStore.keep = (map: unknown) => sleep(timers, 600).then(() => keep(map))
    const created = Promise.allSettled([session.run('CREATE TABLE u (k int PRIMARY KEY)')])
    for (let i = 0; i < 2_000 && caller.epoch <= stopping.epoch; i += 1) await cluster.advance(5)
    expect(caller.epoch).toBeGreaterThan(stopping.epoch)
    const outcomes = Promise.allSettled([1, 2, 3, 4, 5, 6].map(update))
    await cluster.advance(10)
    await cluster.run(cluster.node(0).close())
    const failures = (await cluster.run(outcomes)).filter(({ status }) => status === 'rejected')
    await cluster.run(created)
    expect(failures).toEqual([])
  }))
