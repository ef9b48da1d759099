import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../../test/inside'
import { LocalRepairPeer } from '../../../src/replication/repair/local-repair-peer'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

const [LEAVER, JOINER] = [0, 3]
const node = { partitionBits: 10, repairLagMs: 100, repairShare: 100, antiEntropy: false }

afterEach(() => jest.restoreAllMocks())

/** Proves some keys, and copies their partitions to the joiner. The comparison has not begun. */
async function copyProven(cluster: SimulatedCluster, ttl: { ttlMs?: number } = {}) {
  const client = await connectClient(cluster)
  const all = Array.from({ length: 40 }, (_, i) => `key-${i}`)
  for (const key of all) await cluster.run(client.set(key, 'old', { consistency: 'ALL', ...ttl }))
  await cluster.advance(1_000)
  await cluster.run(client.repair({ full: true }))
  const rebalancer = new ManualRebalancer(cluster)
  rebalancer.isPaused = true
  rebalancer.begin(LEAVER, JOINER, new Set(all.map(partitionOfKey)))
  const keys = all.filter((key) => rebalancer.map.rows.get(partitionOfKey(key))?.move)
  const partitions = [...new Set(keys.map(partitionOfKey))].sort((a, b) => a - b)
  expect(keys.length).toBeGreaterThan(3)
  const finish = async () => {
    rebalancer.listen()
    rebalancer.isPaused = false
    await cluster.run(rebalancer.finish())
    const held = await cluster.run(contentsOf(cluster, JOINER))
    expect(keys.map((key) => held.get(key))).toEqual(keys.map(() => 'old'))
  }
  return { rebalancer, partitions, finish }
}

test('moving: the copy is complete: proven cells are not read again', () =>
  withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const { partitions, finish } = await copyProven(cluster)
    const list = jest.spyOn(LocalRepairPeer.prototype, 'list')
    const page = jest.spyOn(LocalRepairPeer.prototype, 'page')
    await finish()
    expect(list).not.toHaveBeenCalled()
    expect(new Set(page.mock.calls.map(([{ scope }]) => scope))).toEqual(new Set(['partial']))
    const { state } = insideOf(cluster.node(JOINER)).repair
    expect(partitions.filter((partition) => state.cutoffs.provenOf(partition) > 0)).toEqual([])
  }))

test('moving: the joiner restarts without its copy: the comparison brings the proven cells', () =>
  withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const { rebalancer, partitions, finish } = await copyProven(cluster)
    await cluster.advance(3_000)
    await cluster.run(storeOf(cluster, JOINER).drop(partitions))
    // The leader has received the report of the copy, and the joiner restarts under its next map.
    cluster.kill(JOINER)
    rebalancer.change((row) => row.move && { ...row, move: { ...row.move, stage: 'joining' } })
    await cluster.run(cluster.restart(JOINER))
    await finish()
  }))

test('moving: holders doubt their proven cells: even values that expire soon are copied', () =>
  withCluster({ nodes: 4, seed: 1, node }, async (cluster) => {
    const { partitions, finish } = await copyProven(cluster, { ttlMs: 600_000 })
    await cluster.advance(3_000)
    await cluster.run(storeOf(cluster, JOINER).drop(partitions))
    for (const holder of [0, 1, 2]) insideOf(cluster.node(holder)).repair.state.doubtProofs()
    await finish()
  }))
