/** What nodes store from 0.7.0 on: their own hints, and the marks of members in the map. */

import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { connectClient } from '../../packages/kv/test/node/support'
import { RespClient } from '../../packages/redis/test/resp-client'
import { type FrozenFiles, filesOf, frozen, putFiles } from './frozen'

const NODE = { partitionBits: 10, antiEntropy: false }
const ADD = { add: true }

const start = (nodes: number, seed: string, more: object) =>
  startCluster({ simulated: true, nodes, seed, node: { ...NODE, ...more } })

async function restartOn(cluster: SimulatedCluster, nodes: FrozenFiles[]): Promise<void> {
  for (const [node, files] of nodes.entries()) {
    cluster.kill(node)
    cluster.machine(node).disk.wipe()
    putFiles(cluster.machine(node), files)
  }
  await cluster.advance(120_000)
  await cluster.run(Promise.all(nodes.map((_, node) => cluster.restart(node))))
  await cluster.advance(5_000)
}

/** Returns the directories from before a write at ONE, and the own hint of its coordinator. */
async function makeOwnHint(): Promise<FrozenFiles[]> {
  await using cluster = await start(3, 'formats', {})
  await cluster.run((await connectClient(cluster)).set('k', 'old', { consistency: 'ALL' }))
  cluster.partition([[0], [1, 2]])
  await cluster.advance(6_000)
  const [first, ...others] = [0, 1, 2].map((node) => filesOf(cluster.machine(node)))
  const redis = await RespClient.dial(cluster, 0)
  await cluster.run(redis.ask('CASSIO.CONSISTENCY', 'ONE'))
  await cluster.run(redis.ask('SET', 'k', 'new'))
  await cluster.advance(6_000)
  const own = Object.entries(filesOf(cluster.machine(0))).filter(([path]) =>
    path.startsWith(`/data/hints/${cluster.node(0).nodeId}/`),
  )
  return [{ ...first, ...Object.fromEntries(own) }, ...others]
}

test('formats: only an own hint has a write at ONE: it is applied, however old', async () => {
  const nodes = await frozen('own-hints-1', makeOwnHint)
  await using cluster = await start(3, 'later', { hintAgeMaxMs: 60_000 })
  await restartOn(cluster, nodes)
  expect(String(await cluster.run((await connectClient(cluster)).get('k')))).toBe('new')
})

/** Nodes 1 and 2 are drained, and node 2 returns with `add`. Returns the directory of node 0. */
async function makeHeldMembers(): Promise<FrozenFiles[]> {
  await using cluster = await start(1, 'formats', { replicationFactor: 1 })
  for (const node of [1, 2]) {
    await cluster.run(cluster.add())
    await cluster.run(cluster.drain(node))
  }
  cluster.machine(2).disk.wipe()
  await cluster.run(cluster.restart(2, ADD))
  await cluster.advance(2_000)
  return [filesOf(cluster.machine(0))]
}

test('formats: a map with held members: a drained address gets no share by itself', async () => {
  const nodes = await frozen('held-members-1', makeHeldMembers)
  await using cluster = await start(1, 'later', { replicationFactor: 1 })
  await restartOn(cluster, nodes)
  const { members, removed } = cluster.node(0).coordinator.shared.view!.map
  const asking = members.filter(({ asksShare }) => asksShare)
  expect(asking).toMatchObject([{ address: '3.invalid:9000', isHeld: true }])
  expect(removed[0]).toMatchObject({ address: '2.invalid:9000', isHeld: true })
  await cluster.run(cluster.startNewcomer(ADD))
  await cluster.advance(3_000)
  expect(cluster.node(0).reports.status().automaticChanges).toMatchObject([
    { nodes: ['2.invalid:9000'], obstacle: expect.stringContaining('has drained this address') },
  ])
})
