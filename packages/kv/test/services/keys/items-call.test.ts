import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask } from '../../../../server/test/protocols/http/http-client'
import { collect, connectClient, failure, withCluster } from '../../node/support'

function all<Item>(cluster: SimulatedCluster, source: AsyncIterable<Item>): Promise<Item[]> {
  return cluster.run(collect(source))
}

describe('items', () => {
  test('items: small collections: each is one page, through the SDK and HTTP', async () => {
    await withCluster({ nodes: 1, seed: 'small items' }, async (cluster) => {
      const client = await connectClient(cluster)
      const redis = await RespClient.dial(cluster)
      const bytes = Buffer.of(255)
      await cluster.run(redis.ask('HSET', 'hash', 'a', '1', bytes, bytes))
      await cluster.run(redis.ask('RPUSH', 'list', 'b', 'a'))
      await cluster.run(redis.ask('SADD', 'set', 'a'))
      await cluster.run(redis.ask('ZADD', 'sortedSet', '1.5', 'a', 'inf', 'b'))
      await cluster.run(redis.ask('XADD', 'stream', '1-2', 'name', 'value'))
      await cluster.run(redis.ask('XGROUP', 'CREATE', 'stream', 'group', '0'))
      const expected = {
        hash: Object.entries({ a: '1' }).concat([[bytes, bytes] as never]),
        list: ['b', 'a'],
        set: ['a'],
        sortedSet: Object.entries({ a: 1.5, b: Infinity }),
        stream: [{ id: '1-2', fields: { name: 'value' } }],
      }
      for (const [type, items] of Object.entries(expected)) {
        expect(await all(cluster, client.items(type))).toEqual(items)
        const collection = { type, count: items.length }
        const pages = await all(cluster, client.itemPages(type, { pageSize: 1 }))
        expect(pages).toMatchObject([{ collection, isChanged: false }])
        const { body } = await ask(cluster, 'GET', `/v1/items/${type}`)
        expect(JSON.parse(body)).toMatchObject({ collection, stamp: pages[0]!.stamp })
      }
      expect(await all(cluster, client.withPrefix('li').items('st'))).toEqual(expected.list)
      const { items } = JSON.parse((await ask(cluster, 'GET', '/v1/items/hash')).body)
      expect(items[1]).toEqual([{ $bytes: '/w==' }, { $bytes: '/w==' }])
    })
  })

  test('items: no value, another value, a wrong cursor: nothing, or an error', async () => {
    await withCluster({ nodes: 1, seed: 'no items' }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('array', [1]))
      expect(await all(cluster, client.itemPages('missing'))).toEqual([])
      expect((await ask(cluster, 'GET', '/v1/items/missing')).status).toBe(404)
      for (const items of [client.items('array'), client.items('missing', { from: 'x' })]) {
        expect((await failure(all(cluster, items))).code).toBe('CASSIO_INVALID')
      }
      expect(() => client.items('k', { pageSize: 0 })).toThrow(RangeError)
      expect(() => client.items('k', { limit: 1 } as never)).toThrow(TypeError)
    })
  })
})
