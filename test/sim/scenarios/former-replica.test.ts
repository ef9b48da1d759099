import { CassioClient } from '@cassiopeia/client'
import { startCluster } from '@cassiopeia/server'
import { applyChange } from '../../../packages/kv/src/cluster/topology/map-change'
import { viewOf } from '../members/map-watch'

/**
 * A write has been sent to replicas of which one is none any more when it answers. Its answer must not count: the
 * present ones may not have the write.
 */
test('scenario: replicas change during a write: the answer of a former one does not count', async () => {
  const node = { partitionBits: 10 }
  const cluster = await startCluster({ simulated: true, nodes: 4, seed: 'former-replica', node })
  const { simulation, contactPoints } = cluster
  for (const other of [1, 2, 3]) simulation.cut('client', `node-${other}`)
  const contact = { contactPoints: [contactPoints[0]!], ports: cluster.clientPorts('client') }
  const client = new CassioClient(contact)
  await cluster.run(client.connect())
  const addresses = (key: string) => client.where(key).replicas.map(({ address }) => address)
  const key = Array.from({ length: 100 }, (_, index) => `key-${index}`).find(
    (each) =>
      addresses(each).includes(contactPoints[0]!) && !addresses(each).includes(contactPoints[3]!),
  )!

  for (const other of [1, 2, 3]) simulation.cut('node-0', `node-${other}`)
  const write = client.set(key, 'value', { timeoutMs: 1_000 }).catch((error: Error) => error)
  await cluster.advance(50)
  const { map } = viewOf(cluster.node(0))!
  const seatOf = (index: number) => map.seats.indexOf(cluster.node(index).nodeId)
  const row = { holders: [0, 1, 3].map(seatOf), factor: 3 }
  const { partition } = client.where(key)
  cluster.node(0).offerMap(applyChange(map, { epoch: map.epoch, rows: [[partition, row]] }))
  await cluster.advance(50)
  expect(cluster.node(0).epoch).toBe(2)
  // It gets the write first, then the news that it is not to have it.
  simulation.heal('node-0', 'node-2')
  expect(await cluster.run(write)).toMatchObject({ applied: 'unknown' })
  await cluster.run(client.disconnect())
  await cluster.close()
})
