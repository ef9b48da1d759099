import { connectClient, withCluster } from '../../node/support'

const labels = { disk: 'ssd', constructor: 'acme' }

it('labels: a restart replaces them, and they are known while the node is down', async () => {
  await withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10, labels } }, async (cluster) => {
    const client = await connectClient(cluster)
    const select = async (selector: string) => {
      const members = await cluster.run(client.selectMembers(selector))
      return members.map(({ address }) => cluster.contactPoints.indexOf(address)).sort()
    }
    expect(await select('disk=ssd')).toEqual([0, 1, 2])
    await cluster.run(cluster.startNewcomer({ labels: { disk: 'hdd' } }))
    await cluster.run(cluster.restart(1, { labels: { disk: 'hdd' } }))
    await cluster.run(cluster.restart(2, { labels: {} }))
    await cluster.advance(10_000)
    const { epoch } = cluster.node(0)
    cluster.kill(1)
    await cluster.run(cluster.restart(0))
    await cluster.advance(10_000)
    expect(await select('disk=hdd,!constructor')).toEqual([1, 3])
    expect(await select('disk=hdd,state!=alive')).toEqual([1])
    expect(await select('!disk')).toEqual([2])
    expect(cluster.node(0).epoch).toBe(epoch)
  })
})
