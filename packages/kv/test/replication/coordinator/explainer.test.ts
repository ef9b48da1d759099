import { connectClient, withCluster } from '../../node/support'

test('explain: a refused increment renews the stamp: votes also have that of the value', async () => {
  await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const valueStamps = async () => {
      await cluster.advance(1_000)
      const { votes } = await cluster.run(client.explain('ryan'))
      return votes.map(({ valueStamp }) => valueStamp)
    }
    await cluster.run(client.set('ryan', 'jiang'))
    expect(await valueStamps()).toEqual([undefined, undefined, undefined])
    await expect(cluster.run(client.increment('ryan'))).rejects.toThrow()
    const { stamp } = (await cluster.run(client.getEntry('ryan')))!
    expect(await valueStamps()).toEqual([stamp, stamp, stamp])
  })
})
