import type { SimulatedCluster } from '@cassiopeia/server'
import type { CellStore } from '@cassiopeia/storage'
import { insideOf } from '../../../../test/inside'
import { deepTest } from '../../../../test/tiers'
import { RespClient } from '../../../redis/test/resp-client'
import { connectClient, withCluster } from './support'

const node = { partitionBits: 10, repairIntervalMs: 1_000, repairLagMs: 200, hintBytesMax: 0 }
const KEYS = Array.from({ length: 40 }, (_, i) => `key-${i}`)

function storeOf(cluster: SimulatedCluster, index: number): CellStore {
  return insideOf(cluster.node(index)).store
}

function flush(cluster: SimulatedCluster, indexes: readonly number[]): Promise<unknown> {
  return cluster.run(Promise.all(indexes.map((i) => storeOf(cluster, i).flush())))
}

function statsOf(cluster: SimulatedCluster, index: number) {
  return storeOf(cluster, index).stats()
}

describe('expired values in a cluster', () => {
  test.each([1, 3])('expired values: %i nodes, proven: gone without a tombstone', async (nodes) => {
    await withCluster({ nodes, seed: 1, node }, async (cluster) => {
      const all = Array.from({ length: nodes }, (_, i) => i)
      const client = await connectClient(cluster, { consistency: 'ALL' })
      await cluster.run(Promise.all(KEYS.map((key) => client.set(key, 1, { ttlMs: 15_000 }))))
      await flush(cluster, all)
      await cluster.advance(10_000)
      // After this jump all values have expired before the next merge begins.
      for (const i of all) cluster.skewClock(i, 10_000)
      await cluster.advance(10_000)
      for (const i of all) {
        const purged = { cells: 0, tombstonesPurged: KEYS.length, bytesCompacted: 0 }
        expect(statsOf(cluster, i)).toMatchObject(purged)
      }
      await cluster.run(client.disconnect())
    })
  })

  deepTest(
    'expired values: a replica was down, and has older ones: these do not come back',
    async () => {
      await withCluster({ nodes: 3, seed: 2, node }, async (cluster) => {
        const client = await connectClient(cluster)
        const setAll = (options: object) =>
          cluster.run(Promise.all(KEYS.map((key) => client.set(key, 1, options))))
        await setAll({ consistency: 'ALL' })
        cluster.kill(2)
        await cluster.advance(3_000)
        await setAll({ ttlMs: 2_000 })
        await flush(cluster, [0, 1])
        await cluster.advance(6_000)
        expect(statsOf(cluster, 0)).toMatchObject({ tombstones: KEYS.length, tombstonesPurged: 0 })
        await cluster.run(cluster.restart(2))
        await cluster.advance(6_000)
        const read = KEYS.map((key) => client.get(key, { consistency: 'ALL' }))
        expect(await cluster.run(Promise.all(read))).toEqual(KEYS.map(() => undefined))
        await cluster.run(client.disconnect())
      })
    },
  )

  test('expired values: a merge comes before the watch: a subscriber still gets the event', async () => {
    await withCluster({ nodes: 1, seed: 3, node }, async (cluster) => {
      const [writer, subscriber] = [
        await RespClient.dial(cluster, 0),
        await RespClient.dial(cluster, 0),
      ]
      await cluster.run(subscriber.ask('SUBSCRIBE', '__keyevent@0__:expired'))
      await cluster.run(writer.ask('SET', 'key', '1', 'PX', '5000'))
      // The watch's timer does not notice the jump.
      cluster.skewClock(0, 6_000)
      await cluster.run(storeOf(cluster, 0).compact())
      await cluster.advance(8_000)
      expect(statsOf(cluster, 0).cells).toBe(0)
      subscriber.write('PING\r\n')
      const event = ['message', '__keyevent@0__:expired', 'key']
      expect(await cluster.run(subscriber.next())).toEqual(event)
    })
  })
})

test('expired values: an update expires its key: concurrent updates find no value', () =>
  withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const take = () => client.update('code', (code) => code, { expiry: { expiresAtMs: 1 } })
    const add = () => client.update<number>('code', (n = 0) => n + 1)
    await cluster.run(client.set('code', 5))
    expect(await cluster.run(Promise.all([take(), take(), add()]))).toEqual([5, undefined, 1])
    expect(await cluster.run(client.get('code'))).toBe(1)
  }))

test('expired values: claims wait for longer than their time to live: it begins when they run', () =>
  withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const clients = []
    for (const name of KEYS.slice(0, 8)) clients.push(await connectClient(cluster, { name }))
    const slowDisks = (factor: number) => {
      for (const i of [0, 1, 2]) cluster.machine(i).disk.faults.slowFactor = factor
    }
    slowDisks(1_500)
    const claims = clients.map((client) => client.set('k', 1, { ifAbsent: true, ttlMs: 50 }))
    await cluster.advance(100)
    slowDisks(1)
    const receipts = await cluster.run(Promise.all(claims))
    // The first claim may have run before the wait, and expired during it.
    expect(receipts.filter(({ applied }) => applied).length).toBeLessThanOrEqual(2)
  }))
