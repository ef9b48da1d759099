import { connectClient, withCluster } from '../../node/support'
import { partsOf, writeAll } from './internals'

test('transactions: the coordinator dies after the commit: a read of one key unlocks all', () =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = Array.from({ length: 20 }, (_, i) => `k${i}`)
    const parts = partsOf(cluster, 0)
    await cluster.run(client.set('first', 1))
    const slots = parts.transactions.commits.slotsOf(0)
    const decide = slots.decide.bind(slots)
    slots.decide = async (...given: unknown[]) => {
      await decide(...given)
      cluster.kill(0)
      return new Promise(() => {})
    }
    writeAll(parts, keys).catch(() => {})
    await cluster.advance(500)
    expect(await cluster.run(client.get('k0'))).toBe('new')
    await cluster.advance(200)
    const spies = [1, 2].map((node) => jest.spyOn(partsOf(cluster, node).serial, 'onLocked'))
    expect(await cluster.run(client.getMany(keys))).toEqual(keys.map(() => 'new'))
    for (const onLocked of spies) expect(onLocked).not.toHaveBeenCalled()
  }))
