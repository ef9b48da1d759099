import { withCluster } from '../../../kv/test/node/support'
import { RespClient } from '../../../redis/test/resp-client'
import { SimHost, THREE } from '../world'

test('consul: a collection: has the same value in both forms, and can be replaced', async () => {
  const read = async (smallCollectionBytesMax: number) => {
    const texts: string[] = []
    const node = { ...THREE.node, smallCollectionBytesMax }
    await withCluster({ ...THREE, nodes: 1, node }, async (cluster) => {
      const redis = await RespClient.dial(cluster)
      await cluster.run(redis.ask('RPUSH', 'app/k', 'a'))
      const host = new SimHost(cluster, 'h1')
      await host.agent({ writable: ['app/'] })
      await cluster.run(redis.ask('RPUSH', 'app/k', 'b'))
      await cluster.advance(1_000)
      for (const path of ['kv/app/k?raw', 'kv/app/k?raw&consistent', 'keys/app/k']) {
        const { status, text } = await host.ask(`GET /v1/${path}`)
        expect([path, status]).toEqual([path, 200])
        texts.push(text)
      }
      expect((await host.ask('PUT /v1/kv/app/k?cas=0', 'v')).json).toBe(false)
      expect((await host.ask('PUT /v1/kv/app/k', 'v')).json).toBe(true)
    })
    return texts
  }
  expect(await read(0)).toEqual(await read(8_192))
})
