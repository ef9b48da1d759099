import { connectClient, withCluster } from '../../node/support'
import { partsOf, writeAll } from './internals'

test('transactions: one key is written and the other still locked: plain reads show both', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    for (const key of ['x', 'y']) await cluster.run(client.set(key, 'old'))
    const parts = partsOf(cluster, 0)
    const { locks } = parts.transactions.commits
    const unlock = locks.unlock.bind(locks)
    locks.unlock = async (key: Buffer, ...rest: unknown[]) => {
      if (`${key}` === 'y') await cluster.simulation.sleep(500)
      return unlock(key, ...rest)
    }
    const writing = writeAll(parts, ['x', 'y'])
    await cluster.advance(200)
    for (const key of ['x', 'y']) expect(await cluster.run(client.get(key))).toBe('new')
    await cluster.run(writing)
  })
})
