import { connectClient, withCluster } from '../../node/support'

test('members: a mistyped action: refused, and nothing changes', async () => {
  await withCluster({ nodes: 3 }, async (cluster) => {
    const client = await connectClient(cluster)
    const request = { action: 'plna' as 'plan', change: { replicationFactor: 2 } }
    await expect(cluster.run(client.members(request))).rejects.toMatchObject({
      code: 'CASSIO_INVALID',
      message: expect.stringContaining('plan, change, cancel, progress'),
    })
    expect((await cluster.run(client.members())).move).toBeNull()
    await cluster.run(client.disconnect())
  })
})
