import { startCluster } from '@cassiopeia/server'

/** What programs written for earlier releases read from a node. */
test('node: methods and properties of earlier releases: still exist', async () => {
  const cluster = await startCluster({ nodes: 1 })
  try {
    const { nodes } = cluster as unknown as { readonly nodes: readonly object[] }
    expect(nodes[0]).toMatchObject({
      maxValueBytes: 1024 * 1024,
      isReadOnly: false,
      epoch: 1,
      membersEpoch: 1,
      connectionBytesMax: expect.any(Number),
      reports: expect.any(Object),
    })
  } finally {
    await cluster.close()
  }
})
