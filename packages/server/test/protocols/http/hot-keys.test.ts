import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from './http-client'

interface Found {
  readonly requests: number
  readonly keys: readonly { key: unknown; reads: number; writes: number }[]
}

describe('http: hot keys', () => {
  test('http: hot keys: of all nodes, read by one client and written by another', async () => {
    await withCluster({ nodes: 3, seed: 'hot keys' }, async (cluster) => {
      const find = async (): Promise<Found> => {
        return JSON.parse((await ask(cluster, 'GET', '/v1/hot-keys')).body)
      }
      expect(await find()).toEqual({ requests: 0, keys: [] })
      const client = await connectClient(cluster)
      const redis = await RespClient.dial(cluster, 1)
      for (let round = 0; round < 6; round += 1) {
        const others = Array.from({ length: 50 }, (_, i) => `${round} ${i}`)
        await cluster.run(client.getMany([...others, ...new Array<string>(200).fill('read')]))
        const sets = Array.from({ length: 200 }, () => redis.ask('SET', 'written \u0007', 'x'))
        await cluster.run(Promise.all(sets))
      }
      const { requests, keys } = await find()
      expect(requests).toBeGreaterThan(0)
      expect(keys.map(({ key }) => key).sort()).toEqual(['read', 'written \u0007'])
      for (const { key, reads, writes } of keys) {
        expect([key, reads > 0, writes > 0]).toEqual([key, key === 'read', key !== 'read'])
      }
      await cluster.run(client.disconnect())
    })
  })
})
