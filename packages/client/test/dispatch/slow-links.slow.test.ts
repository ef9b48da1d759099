import { startCluster } from '@cassiopeia/server'
import { chooseSeed } from '../../../../test/seed'
import { CassioClient } from '../../src'

const PACKET_BYTES = 16 * 1024

async function connectSlowly(nodes: number, bytesPerMs: number, inFlightBytesMax?: number) {
  const node = { partitionBits: 10, antiEntropy: false }
  const cluster = await startCluster({ simulated: true, seed: chooseSeed(), nodes, node })
  const ports = cluster.clientPorts('app')
  const network: typeof ports.network = Object.create(ports.network)
  // A simulated link delivers each write in one piece.
  network.dial = (...args) => {
    const connection = ports.network.dial(...args)
    connection.writeAll = (chunks) => {
      const bytes = Buffer.concat(chunks)
      for (let at = 0; at < bytes.length; at += PACKET_BYTES)
        connection.write(bytes.subarray(at, at + PACKET_BYTES))
      return true
    }
    return connection
  }
  const { contactPoints } = cluster
  const client = new CassioClient({ contactPoints, ports: { ...ports, network }, inFlightBytesMax })
  await cluster.run(client.connect())
  for (let i = 0; i < nodes; i++) cluster.simulation.setLink({ bytesPerMs }, 'app', `node-${i}`)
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
