import { startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { CassioClient } from '../../src'

const PACKET_BYTES = 16 * 1024

async function connectSlowly(nodes: number, bytesPerMs: number, inFlightBytesMax?: number) {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), nodes, node })
  const ports = cluster.clientPorts('app')
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports, inFlightBytesMax })
  await cluster.run(client.connect())
  for (let i = 0; i < nodes; i++)
    cluster.simulation.setLink({ bytesPerMs, packetBytes: PACKET_BYTES }, 'app', `node-${i}`)
  const close = () => cluster.run(client.disconnect()).then(() => cluster.close())
  return { cluster, client, close }
}

it('client: a value needs over twenty seconds to arrive: it is written', async () => {
  const { cluster, client, close } = await connectSlowly(1, 45)
  await cluster.run(client.set('k', Buffer.alloc(1e6), { timeoutMs: 120_000 }), 130_000)
  await close()
})

it('client: a batch of large conditional writes outlasts the timeout: all are written', async () => {
  const { cluster, client, close } = await connectSlowly(1, 400, 256 * 1024)
  const entries = Array.from({ length: 30 }, (_, i) => [`k${i}`, Buffer.alloc(1e5)] as const)
  await cluster.run(client.setMany(entries, { ifAbsent: true }))
  await close()
})

it('client: many increments at ALL lack a node: an increment at QUORUM goes on', async () => {
  const { cluster, client, close } = await connectSlowly(3, 125_000)
  cluster.kill(2)
  await cluster.advance(2_000)
  const stop = new AbortController()
  const options = { consistency: 'ALL', signal: stop.signal } as const
  const stuck = Array.from({ length: 450 }, (_, i) => client.increment(`k${i}`, 1, options))
  const ended = Promise.allSettled(stuck)
  expect(await cluster.run(client.increment('other', 1, { timeoutMs: 1_000 }))).toBe(1)
  stop.abort()
  await cluster.run(ended)
  await close()
})
