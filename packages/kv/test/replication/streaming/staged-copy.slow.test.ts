import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { StagedCopy } from '../../../src/replication/streaming/staged-copy'
import { connectClient, withCluster } from '../../node/support'
import { contentsOf, partitionOfKey, storeOf } from './contents'
import { ManualRebalancer } from './manual-rebalancer'

const NODE = { partitionBits: 10, replicationFactor: 1, repairIntervalMs: 2_000, repairLagMs: 300 }
const [LEAVER, JOINER] = [0, 1]
const VALUE = 'v'.repeat(3_000)

interface Story {
  readonly cluster: SimulatedCluster
  readonly client: CassioClient
  readonly rebalancer: ManualRebalancer
  /** The leaver's keys in the first partitions: more than one page of one batch. */
  readonly keys: readonly string[]
  readonly begin: () => void
}

function tell(story: (parts: Story) => Promise<void>): Promise<void> {
  return withCluster({ nodes: 2, seed: 1, node: NODE }, async (cluster) => {
    const client = await connectClient(cluster, { timeoutMs: 5_000 })
    const rebalancer = new ManualRebalancer(cluster)
    const isMoved = (partition: number) =>
      partition < 64 && rebalancer.holdersOf(partition).includes(rebalancer.seatOf(LEAVER))
    const all = Array.from({ length: 20_000 }, (_, i) => `key-${i}`)
    const keys = all.filter((key) => isMoved(partitionOfKey(key)))
    const begin = () => void rebalancer.begin(LEAVER, JOINER, new Set(keys.map(partitionOfKey)))
    await cluster.run(client.setMany(keys.map((key) => [key, VALUE])))
    await cluster.run(story({ cluster, client, rebalancer, keys, begin }))
  })
}

/** Runs `action` once, when cells are staged and not yet committed. */
function beforeCommit(action: () => Promise<unknown>): Promise<void> {
  const { commit } = StagedCopy.prototype
  return new Promise((resolve) => {
    const spy = jest.spyOn(StagedCopy.prototype, 'commit')
    spy.mockImplementation(async function (this: StagedCopy) {
      if (this.bytes === 0) return commit.call(this)
      spy.mockRestore()
      await action()
      return commit.call(this).finally(resolve)
    })
  })
}

test('moves: a large copy: its plain values bypass the commit log, and all cells arrive', () =>
  tell(async ({ cluster, client, rebalancer, keys, begin }) => {
    const [deleted, counted, expiring, large, ...plain] = keys as [string, string, string, string]
    await client.del(deleted)
    await client.del(counted)
    await client.increment(counted)
    await client.set(expiring, 'soon', { ttlMs: 20_000 })
    await client.set(large, VALUE.repeat(2))
    await cluster.simulation.sleep(5_000)
    begin()
    await rebalancer.finish()
    expect(storeOf(cluster, JOINER).stats().bytesLogged).toBeLessThan(keys.length * 300)
    cluster.powerCut(JOINER)
    await cluster.restart(JOINER)
    expect(await client.getMany(plain)).toEqual(plain.map(() => VALUE))
    const others = await client.getMany([deleted, counted, expiring, large])
    expect(others).toEqual([undefined, 1, 'soon', VALUE.repeat(2)])
    await cluster.simulation.sleep(20_000)
    expect(await client.get(expiring)).toBeUndefined()
  }))

test('moves: keys change while their old values are staged: the changes win', () =>
  tell(async ({ client, rebalancer, keys, begin }) => {
    const changed = beforeCommit(() => Promise.all([client.del(keys[0]!), client.set(keys[1]!, 2)]))
    begin()
    await Promise.all([changed, rebalancer.finish()])
    expect(await client.getMany(keys.slice(0, 3))).toEqual([undefined, 2, VALUE])
  }))

test('moves: a move is cancelled while cells are staged: the former newcomer keeps none', () =>
  tell(async ({ cluster, rebalancer, begin }) => {
    const cancelled = beforeCommit(() => {
      rebalancer.cancel()
      return cluster.simulation.sleep(2_000)
    })
    begin()
    await cancelled
    expect((await contentsOf(cluster, JOINER)).size).toBe(0)
  }))
