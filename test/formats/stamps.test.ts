import { connectClient } from '../../packages/kv/test/node/support'
import { partsOf } from '../../packages/kv/test/replication/transactions/internals'
import { RespClient } from '../../packages/redis/test/resp-client'
import { type SimulatedCluster, startCluster } from '../../packages/server/src'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const NODES = [0, 1, 2]

function start(): Promise<SimulatedCluster> {
  const node = { partitionBits: 10, hintBytesMax: 0 }
  return startCluster({ simulated: true, seed: 'formats', node })
}

interface Fixture {
  /** Only node 2 has the last write of `weak`. The others have an expired round's tombstone above it. */
  readonly nodes: readonly FrozenFiles[]
  /** A stamp of the deleted key `claimed`, which only its claim still shows. */
  readonly timestamp: string
}

async function make(): Promise<Fixture> {
  await using cluster = await start()
  const client = await connectClient(cluster)
  const timestamp = `${Math.floor(cluster.clientPorts().clock.wallMs())}-0-1234567812345679`
  await cluster.run(client.set('claimed', 'a', { timestamp }))
  await cluster.run(client.del('claimed'))
  await cluster.run(client.set('weak', 'old', { consistency: 'ALL', ttlMs: 10_000 }))
  const redis = await RespClient.dial(cluster)
  cluster.partition([[0, 1], [2]])
  await cluster.advance(6_000)
  const isolated = await RespClient.dial(cluster, 2)
  await cluster.run(isolated.ask('CASSIO.CONSISTENCY', 'ONE'))
  await cluster.run(isolated.ask('SET', 'weak', 'new'))
  await cluster.advance(100)
  await cluster.run(redis.ask('INCR', 'weak'))
  await cluster.advance(10_000)
  for (const node of NODES) await cluster.run(partsOf(cluster, node).store.compact())
  await cluster.run(client.disconnect())
  return { nodes: NODES.map((node) => filesOf(cluster.machine(node))), timestamp }
}

/** @param staying The nodes that keep running once the cluster map is migrated. */
async function startFrom(
  nodes: readonly FrozenFiles[],
  staying = NODES,
): Promise<SimulatedCluster> {
  const cluster = await start()
  for (const node of NODES) {
    cluster.kill(node)
    cluster.machine(node).disk.wipe()
    putFiles(cluster.machine(node), nodes[node]!)
  }
  await cluster.advance(30_000)
  await cluster.run(Promise.all(NODES.map((node) => cluster.restart(node))))
  for (const node of NODES) if (!staying.includes(node)) cluster.kill(node)
  await cluster.advance(3_000)
  return cluster
}

test('formats: a weak stamp, the record of an expired value and a claim keep their meaning', async () => {
  const { nodes, timestamp } = await frozen('stamps-1', make)
  await using cluster = await startFrom(nodes)
  const client = await connectClient(cluster)
  expect(await cluster.run(client.get('weak', { consistency: 'ALL' }))).toBe('new')
  expect((await cluster.run(client.set('claimed', 'b', { timestamp }))).stamp).not.toBe(timestamp)
  await cluster.run(client.disconnect())
})

/** Made by 0.6.0. Only the file `replaced` of node 2 has the write at ONE. */
function withSavedWrite(): Promise<readonly FrozenFiles[]> {
  return frozen('replaced-1', () => Promise.reject(new Error('only 0.6.0 writes this file')))
}

test('formats: a write at ONE that 0.6.0 has saved is applied, and its file removed', async () => {
  await using cluster = await startFrom(await withSavedWrite())
  expect(String(await cluster.run((await RespClient.dial(cluster)).ask('GET', 'weak')))).toBe('ONE')
  expect(cluster.machine(2).disk.paths()).not.toContain('/data/replaced')
})

test('formats: a saved write finds no majority at first: it outlasts a restart and a repair', async () => {
  await using cluster = await startFrom(await withSavedWrite(), [2])
  await cluster.run(cluster.restart(2))
  expect(cluster.machine(2).disk.paths()).toContain('/data/replaced')
  partsOf(cluster, 2).serial.parts.saved.timer.cancel()
  await cluster.run(Promise.all([0, 1].map((node) => cluster.restart(node))))
  await cluster.advance(3_000)
  const client = await connectClient(cluster)
  await cluster.run(client.repair(), 600_000)
  expect(String(await cluster.run(client.get('weak')))).toBe('ONE')
  await cluster.run(client.disconnect())
})

test('formats: the file of saved writes is damaged: the node starts without it', async () => {
  const [first, second, third] = await withSavedWrite()
  await using cluster = await startFrom([first!, second!, { ...third, '/data/replaced': 'AAAA' }])
  expect(cluster.machine(2).disk.paths()).not.toContain('/data/replaced')
})
