/** What 0.7.0 notes about damage: `marksFrom`, the files `reported-*`, and fields of `losses`. */

import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { DiskMark } from '../../packages/kv/src/cluster/topology/disk-mark'
import { connectClient } from '../../packages/kv/test/node/support'
import { partsOf } from '../../packages/kv/test/replication/transactions/internals'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const NODE = { partitionBits: 10, antiEntropy: false }
const ACCEPTANCE = { '/data/accept-damage': '' }

const start = (nodes: number) =>
  startCluster({ simulated: true, nodes, seed: 'formats', node: NODE })

/** Returns the directory of a lone node with the key `k`, after `fault`. */
async function makeAlone(fault: (cluster: SimulatedCluster) => Promise<unknown>) {
  await using cluster = await start(1)
  const client = await connectClient(cluster)
  await cluster.run(client.set('k', 'value'))
  await cluster.run(client.disconnect())
  await cluster.advance(2_000)
  await fault(cluster)
  return filesOf(cluster.machine(0))
}

async function failHalfway(cluster: SimulatedCluster): Promise<void> {
  const flush = jest.spyOn(DiskMark.prototype, 'flush').mockRejectedValue(new Error('halfway'))
  await expect(cluster.run(cluster.restart(0))).rejects.toThrow('halfway')
  flush.mockRestore()
}

async function lose(cluster: SimulatedCluster, ...names: string[]): Promise<void> {
  cluster.kill(0)
  for (const name of names) cluster.machine(0).disk.unlink(`/data/${name}`)
  await cluster.run(cluster.restart(0)).catch(() => {})
}

async function damageBlock(cluster: SimulatedCluster): Promise<void> {
  const { disk } = cluster.machine(0)
  await cluster.run(partsOf(cluster, 0).store.flush())
  disk.flipBit(disk.paths().find((path) => path.endsWith('.table'))!, 400)
  await cluster.run(cluster.restart(0))
  await expect(cluster.run((await connectClient(cluster)).get('k'))).rejects.toThrow()
  await cluster.advance(2_000)
}

/** Node 0 accepts the loss of its Raft state, and then that of a keyspace's only copies. */
async function makeAccepted(): Promise<FrozenFiles[]> {
  await using cluster = await start(3)
  const client = await connectClient(cluster)
  await cluster.run(client.keyspaces.create('cache', { replicationFactor: 1, timeoutMs: 20_000 }))
  await cluster.advance(5_000)
  for (const node of [1, 2]) cluster.kill(node)
  for (const name of ['raft', 'MANIFEST']) {
    await lose(cluster, name)
    cluster.kill(0)
    putFiles(cluster.machine(0), ACCEPTANCE)
    await cluster.run(cluster.restart(0))
  }
  cluster.kill(0)
  return [0, 1].map((node) => filesOf(cluster.machine(node)))
}

const fixture = () =>
  frozen('damage-notes-1', async () => ({
    halfway: await makeAlone(failHalfway),
    refused: await makeAlone((cluster) => lose(cluster, 'promises', 'raft')),
    block: await makeAlone(damageBlock),
    accepted: await makeAccepted(),
  }))

/** Starts the first nodes of the cluster on these directories. The others stay down. */
async function restartOn(cluster: SimulatedCluster, ...nodes: FrozenFiles[]): Promise<void> {
  for (const node of cluster.contactPoints.keys()) cluster.kill(node)
  await cluster.advance(60_000)
  for (const [node, files] of nodes.entries()) {
    cluster.machine(node).disk.wipe()
    putFiles(cluster.machine(node), files)
  }
  await cluster.run(Promise.all(nodes.map((_, node) => cluster.restart(node))))
}

test('formats: an identity after a failed start: the earlier watermarks still count', async () => {
  const { '/data/promises': _, ...damaged } = (await fixture()).halfway
  await using cluster = await start(1)
  await expect(restartOn(cluster, damaged)).rejects.toThrow('promises is damaged: it is missing')
})

test.each([
  ['refused', 'value'],
  ['block', undefined],
] as const)(
  'formats: notes of reported damage, %s: an acceptance covers it',
  async (name, value) => {
    await using cluster = await start(1)
    await restartOn(cluster, { ...(await fixture())[name], ...ACCEPTANCE })
    expect(await cluster.run((await connectClient(cluster)).get('k'))).toBe(value)
  },
)

test('formats: accepted losses: only copies are kept, and no silent voter is awaited', async () => {
  await using cluster = await start(3)
  await restartOn(cluster, ...(await fixture()).accepted)
  expect(cluster.node(0).unreadiness()).toMatch('0 of 1024 partitions')
  await cluster.advance(10_000)
  expect(partsOf(cluster, 0).membership.changes.authority.hasLostState).toBe(false)
})
