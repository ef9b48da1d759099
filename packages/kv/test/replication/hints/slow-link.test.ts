import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'

test('hints: one needs six seconds on the link: it arrives, and so do the later ones', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: 1, node })
  const { contactPoints, simulation } = cluster
  const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  cluster.kill(2)
  await cluster.run(client.set('large', Buffer.alloc(900_000)))
  await cluster.run(client.set('small', 1))
  for (const from of ['node-0', 'node-1']) simulation.setLink({ bytesPerMs: 150 }, from, 'node-2')
  await cluster.run(cluster.restart(2))
  await cluster.advance(10_000)
  for (const index of [0, 1]) cluster.kill(index)
  const found = ['large', 'small'].map((key) => client.has(key, { consistency: 'ONE' }))
  expect(await cluster.run(Promise.all(found))).toEqual([true, true])
  await cluster.run(client.disconnect())
  await cluster.close()
})
