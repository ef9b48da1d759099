import { connectClient, withCluster } from './support'

test('load: keys that were deleted do not count', async () => {
  await withCluster({ seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const keys = async () => {
      const { nodeId, members } = await cluster.run(client.status())
      return members.find(({ id }) => id === nodeId)?.load?.keys
    }
    const names = Array.from({ length: 10 }, (_, i) => `key-${i}`)
    for (const name of names) await cluster.run(client.set(name, 1, { consistency: 'ALL' }))
    expect(await keys()).toBe(10)
    for (const name of [...names.slice(0, 4), 'never written']) {
      await cluster.run(client.del(name, { consistency: 'ALL' }))
    }
    expect(await keys()).toBe(6)
  })
})
