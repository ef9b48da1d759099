import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { runLine } from './run-line'

test('import: its first map has a keyspace that was replaced: it does not succeed', async () => {
  const cluster = await startCluster({ simulated: true, seed: 1, nodes: 1 })
  const { contactPoints } = cluster
  const [admin, client] = ['admin', 'importer'].map(
    (name) => new CassioClient({ contactPoints, ports: cluster.clientPorts(name) }),
  ) as [CassioClient, CassioClient]
  await cluster.run(admin.connect())
  await cluster.run(admin.keyspaces.create('shop'))
  await cluster.run(client.connect())
  await cluster.run(admin.keyspaces.drop('shop', { purge: true }))
  await cluster.run(admin.keyspaces.create('shop'))

  const standardInput = Buffer.from('{"key":"k","value":1}\n')
  let outcome: unknown
  const end = (result: unknown) => {
    outcome = result
  }
  runLine(client, 'import - --keyspace shop', { standardInput }).then(end, end)
  // The input is a real stream, so the real event loop must turn too.
  while (outcome === undefined) {
    await new Promise((resolve) => setImmediate(resolve))
    await cluster.advance(10)
  }

  expect(outcome).toMatchObject({ message: expect.stringContaining('has been replaced') })
  await cluster.close()
})
