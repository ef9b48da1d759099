import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { HintTransport } from '../../../src/replication/hints/hint-transport'
import { Door, startSites } from '../coordinator/two-sites'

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

test('hints: one needs thirteen seconds on the link: the link stays open', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: 1, node })
  cluster.kill(2)
  await cluster.advance(2_000)
  await cluster.run(new Door(cluster, 0).set('large', 'v'.repeat(900_000), 'QUORUM'))
  cluster.simulation.setLink({ bytesPerMs: 70, packetBytes: 16_384 }, 'node-0', 'node-2')
  await cluster.run(cluster.restart(2))
  await cluster.advance(2_000)
  const links = () => cluster.node(0).context.view.peers.map((peer) => peer?.link)
  const before = links()
  await cluster.advance(13_000)
  expect(links().map((link, i) => link === before[i])).toEqual([true, true, true])
  await cluster.close()
})

test('hints: a shared one needs six seconds from its relay: it crosses the long link once', async () => {
  const cluster = await startSites()
  const west = cluster.nodesIn('west')
  for (const index of west) cluster.kill(index)
  await cluster.advance(3_000)
  await cluster.run(new Door(cluster, 0).set('large', 'v'.repeat(900_000), 'LOCAL_QUORUM'))
  const [link, name] = [{ bytesPerMs: 150 }, (index: number) => cluster.machine(index).name]
  for (const from of west)
    for (const to of west) cluster.simulation.setLink(link, name(from), name(to))
  // Otherwise the hint would leave as soon as the first replica is back.
  const isLive = jest.spyOn(HintTransport.prototype, 'isLive').mockReturnValue(false)
  await cluster.run(Promise.all(west.map((index) => cluster.restart(index))))
  await cluster.advance(2_000)
  const before = cluster.bytesBetween()
  isLive.mockRestore()
  await cluster.advance(12_000)
  expect(cluster.bytesBetween() - before).toBeLessThan(1_800_000)
  expect(cluster.node(0).reports.status().hints.bytes).toBe(0)
  await cluster.close()
})
