import { startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { CassioClient } from '../../src'

it('client: first reads or large writes of keys without a quorum: the other keys are served', async () => {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), nodes: 5, node })
  const { contactPoints } = cluster
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints, ports, inFlightBytesMax: 65_536 })
  const keys = Array.from({ length: 100 }, (_, n) => `k${n}`)
  await cluster.run(client.connect())
  for (const index of [0, 1]) cluster.kill(index)
  await cluster.advance(3_000)
  const hasQuorum = (key: string) =>
    client.where(key).replicas.filter(({ address }) => contactPoints.indexOf(address) > 1).length >
    1
  const expected = keys.map((key) => (hasQuorum(key) ? undefined : 'CASSIO_UNAVAILABLE'))
  expect(expected.filter(Boolean).length).toBeGreaterThan(4)
  const reads = keys.map((key) => client.get(key).catch(({ code }) => code))
  expect(await cluster.run(Promise.all(reads))).toEqual(expected)

  const blocked = client.set(keys.find((key) => !hasQuorum(key))!, Buffer.alloc(65_536))
  const refused = expect(blocked).rejects.toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
  await cluster.run(client.set(keys.find(hasQuorum)!, 1, { timeoutMs: 1_000 }))
  await cluster.run(refused)
  await cluster.run(client.disconnect())
  await cluster.close()
})
