import type { CassioClient } from '@cassiopeia/client'
import { CassioError, ConsistencyLevel } from '@cassiopeia/protocol'
import { deleteKeys } from '../../../src/replication/coordinator/delete-keys'
import type { Requester } from '../../../src/replication/coordinator/operation'
import { connectClient, failure, withCluster } from '../../node/support'

const OPTIONS = { level: ConsistencyLevel.QUORUM, timeoutMs: 2_000 }

async function keysOf(client: CassioClient) {
  const keys: string[] = []
  for await (const key of client.keys()) keys.push(key)
  return keys.sort()
}

describe('delete keys', () => {
  it('delete keys: with a prefix: deletes only those keys, and returns their number', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 700 }, (_, i) => `${'ab'[i % 2]}${i}`)
      await cluster.run(client.setMany(names.map((name) => [name, 1])))
      const node = cluster.node(1).context
      const deleted = await cluster.run(deleteKeys(node, { ...OPTIONS, prefix: Buffer.from('a') }))
      expect(deleted).toBe(350)
      const kept = names.filter((name) => name.startsWith('b')).sort()
      expect(await cluster.run(keysOf(client))).toEqual(kept)
      expect(await cluster.run(deleteKeys(node, OPTIONS))).toBe(350)
      expect(await cluster.run(deleteKeys(node, OPTIONS))).toBe(0)
      expect(await cluster.run(keysOf(client))).toEqual([])
      await cluster.run(client.disconnect())
    })
  })

  it('delete keys: a replica that was away: nothing comes back with it', async () => {
    await withCluster({ nodes: 3, seed: 2 }, async (cluster) => {
      const client = await connectClient(cluster)
      const names = Array.from({ length: 100 }, (_, i) => `key ${i}`)
      await cluster.run(client.setMany(names.map((name) => [name, 1])))
      cluster.kill(2)
      const level = ConsistencyLevel.ONE
      expect(await cluster.run(deleteKeys(cluster.node(0).context, { ...OPTIONS, level }))).toBe(
        100,
      )
      await cluster.run(cluster.restart(2))
      await cluster.advance(3_000)
      cluster.kill(0)
      expect(await cluster.run(keysOf(client))).toEqual([])
      expect(await cluster.run(client.getMany(names))).toEqual(names.map(() => undefined))
      await cluster.run(client.disconnect())
    })
  })

  // It went by the first failure alone, of up to 256 deletes at a time.
  it('delete keys: one delete is refused, another may have been applied: the outcome is unknown', async () => {
    await withCluster({ nodes: 3, seed: 4 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.setMany(['a', 'b'].map((key) => [key, 1])))
      const node = cluster.node(0).context
      const asked: Requester[] = []
      jest.spyOn(node.coordinator.writes, 'put').mockImplementation((requester) => {
        asked.push(requester)
        if (asked.length < 2) return
        for (const [i, applied] of (['none', 'unknown'] as const).entries()) {
          asked[i]!.onFailed(0, new CassioError('CASSIO_TIMEOUT', applied, { applied }))
        }
      })
      const error = await cluster.run(failure(deleteKeys(node, OPTIONS)))
      expect(error).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
      await cluster.run(client.disconnect())
    })
  })

  it('delete keys: the caller has gone: it stops, and reports its progress', async () => {
    await withCluster({ nodes: 3, seed: 3 }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.setMany(Array.from({ length: 50 }, (_, i) => [`key ${i}`, 1])))
      let asked = 0
      const isWanted = () => {
        asked += 1
        return asked <= 20
      }
      const work = deleteKeys(cluster.node(0).context, { ...OPTIONS, isWanted })
      const error = await cluster.run(failure(work))
      expect(error).toMatchObject({ code: 'CASSIO_CLOSED', applied: 'unknown' })
      expect(error.message).toMatch(/^20 keys were deleted/)
      expect(await cluster.run(keysOf(client))).toHaveLength(30)
      await cluster.run(client.disconnect())
    })
  })
})
