import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'

test('datacenters: a lost home returns: the hints that it kept for the others are gone', async () => {
  // With this lag no repair cutoff refuses the hints.
  const node = { partitionBits: 10, repairLagMs: 600_000 }
  const cluster = await startCluster({
    simulated: true,
    datacenters: { east: 1, west: 2 },
    node: { ...node, home: 'east' },
  })
  const { contactPoints } = cluster
  const connect = (datacenter: string) => {
    const ports = cluster.clientPorts(datacenter, datacenter)
    return new CassioClient({ contactPoints, datacenter, ports })
  }
  const [east, west] = [connect('east'), connect('west')]
  await cluster.run(Promise.all([east.connect(), west.connect()]))
  cluster.cutDatacenter('east')
  await cluster.advance(10_000)
  await cluster.run(east.set('key', 'lost'))
  await cluster.run(east.disconnect())
  await cluster.advance(2_000)
  cluster.kill(0)
  cluster.heal()
  await cluster.run(cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true }))

  // The first start learns of the removal, and the second one joins.
  for (const _ of [1, 2]) {
    await cluster.run(cluster.restart(0, { rejoin: true, join: [contactPoints[1]!] }))
    await cluster.advance(3_000)
  }
  expect(await cluster.run(west.get('key', { consistency: 'ALL' }))).toBeUndefined()
  await cluster.run(west.disconnect())
  await cluster.close()
})
