import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '../../src'

describe('simulated cluster', () => {
  it('simulated cluster: a client without its ports: refused at once, and no socket is opened', async () => {
    const cluster = await startCluster({ simulated: true, nodes: 1 })
    const { contactPoints } = cluster
    expect(() => new CassioClient({ contactPoints })).toThrow(/ports: cluster.clientPorts\(\)/)
    await cluster.close()
  })

  it('simulated cluster: a node is paused: close stops it too', async () => {
    const cluster = await startCluster({ simulated: true, nodes: 1 })
    const node = cluster.node(0)
    cluster.pause(0)
    await cluster.close()
    expect(node.isStopping).toBe(true)
  })

  it('simulated cluster: work outside of run: fails with an error that names it', async () => {
    const cluster = await startCluster({ simulated: true, nodes: 3 })
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
    const forgotten = { code: 'CASSIO_INVALID', message: expect.stringContaining('cluster.run(') }
    await expect(client.connect()).rejects.toMatchObject(forgotten)
    await cluster.run(client.connect())
    const early = client.set('k', 1)
    cluster.kill(0)
    const restarting = cluster.restart(0)
    // Time passes, though too little for the answer.
    await cluster.advance(0)
    await expect(early).rejects.toMatchObject(forgotten)
    await expect(restarting).rejects.toThrow(/cluster.run\(/)
    // The same of a node that runs, which must not keep the cluster from being closed.
    await expect(cluster.restart(1)).rejects.toThrow(/cluster.run\(/)
    await cluster.run(client.set('k', 2))
    expect(await cluster.run(client.get('k'))).toBe(2)
    await cluster.run(client.disconnect())
    await cluster.close()
  })
})
