import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync } from 'node:zlib'
import { Simulation } from '@cassiopeia/env'
import { connectClient } from '../../packages/kv/test/node/support'
import { RespClient } from '../../packages/redis/test/resp-client'
import { type SimulatedCluster, startCluster, startNode } from '../../packages/server/src'
import { READS, WRITES } from './collections-data'

/**
 * The data directory of a node with large collections in two keyspaces, and the proofs of a repair.
 * The test writes the fixture only if it is missing and MAKE_FIXTURES is set. Keep the file.
 */
const FIXTURE = join(__dirname, 'collections-1.json.br')
const listen = '1.invalid:9000'
const KEYSPACES = ['default', 'tagged']

/** Returns the replies to the commands in each keyspace, as JSON. */
async function send(cluster: SimulatedCluster, commands: typeof READS): Promise<string[]> {
  const redis = await RespClient.dial(cluster)
  const replies: string[] = []
  for (const name of KEYSPACES) {
    for (const command of [['SELECT', name], ...commands]) {
      replies.push(JSON.stringify(await cluster.run(redis.ask(...command))))
    }
  }
  return replies
}

async function makeFixture(): Promise<void> {
  const node = { partitionBits: 10, repairLagMs: 100 }
  const cluster = await startCluster({ simulated: true, nodes: 1, seed: 'formats', node })
  const client = await connectClient(cluster)
  await cluster.run(client.keyspaces.create('tagged', { hashTags: true }))
  await send(cluster, WRITES)
  await cluster.advance(1_000)
  await cluster.run(client.repair())
  const replies = await send(cluster, READS)
  await cluster.run(client.disconnect())
  await cluster.close()
  const { disk } = cluster.machine(0)
  const paths = disk.paths().filter((path) => !/LOCK|spare/.test(path))
  const files = paths.map((path) => [path, Buffer.from(disk.peek(path)!).toString('base64')])
  writeFileSync(FIXTURE, brotliCompressSync(JSON.stringify({ files, replies })))
}

test('formats: large collections, version 1, in two keyspaces: have all their items', async () => {
  if (process.env.MAKE_FIXTURES && !existsSync(FIXTURE)) await makeFixture()
  const { files, replies } = JSON.parse(`${brotliDecompressSync(readFileSync(FIXTURE))}`)
  const simulation = new Simulation({ seed: 'formats' })
  const { ports } = simulation.process('node', { host: '1.invalid' })
  await simulation.run(async () => {
    for (const [path, bytes] of files) {
      await ports.disk.makeDirectory(dirname(path))
      const file = await ports.disk.open(path, 'create')
      await file.append([Buffer.from(bytes, 'base64')])
      await file.close()
    }
  })
  // The clock must not be behind the stamps in the directory.
  await simulation.advance(60_000)
  const options = { listen, members: [listen], dataDirectory: '/data', partitionBits: 10 }
  const node = await simulation.run(startNode({ ...options, ports }))
  await simulation.advance(5_000)
  const cluster = {
    simulation,
    contactPoints: [listen],
    run: simulation.run.bind(simulation),
    clientPorts: (name: string) => simulation.process(name).ports,
  }
  expect(await send(cluster as unknown as SimulatedCluster, READS)).toEqual(replies)
  await simulation.run(node.close())
})
