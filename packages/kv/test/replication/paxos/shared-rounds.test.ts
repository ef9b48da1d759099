import { connectClient, withCluster } from '../../node/support'

test('shared rounds: clients merge their waiting writes of one key: each receipt has its own stamp', () =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const stamps: string[] = []
    const clients = []
    for (const name of 'abcd') clients.push(await connectClient(cluster, { name }))
    const work = clients.map(async (client) => {
      for (let burst = 0; burst < 10; burst += 1) {
        const sets = [1, 2, 3, 4].map((value) => client.set('k', value))
        const receipts = await Promise.all([...sets, client.increment('k').then(() => undefined)])
        stamps.push(...receipts.flatMap((receipt) => receipt?.stamp ?? []))
      }
    })
    await cluster.run(Promise.all(work))
    expect(new Set(stamps).size).toBe(4 * 10 * 4)
  }))
