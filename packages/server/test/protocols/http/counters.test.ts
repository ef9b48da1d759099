import { connectClient, withCluster } from '../../../../kv/test/node/support'
import { ask } from './http-client'

test('http: counters: within bounds and a time, as by the SDK', async () => {
  await withCluster({ nodes: 3, seed: 'http counters' }, async (cluster) => {
    const add = async (query: string, key = 'visits/ada') => {
      const { status, body } = await ask(cluster, 'POST', `/v1/counters/${key}${query}`)
      return status === 200 ? JSON.parse(body).value : status
    }
    const client = await connectClient(cluster)
    expect([await add('?ttl=5s&max=2'), await add('?ttl=5s&max=2')]).toEqual([1, 2])
    await cluster.advance(3_000)
    expect(await add('?ttl=5s&max=2')).toBe(409)
    expect(await cluster.run(client.get('visits/ada'))).toBe(2)
    await cluster.advance(2_000)
    expect(await add('?ttl=5s&max=2')).toBe(1)

    await cluster.run(client.set('stock', 3))
    expect([await add('?by=-3&min=0', 'stock'), await add('?by=-1&min=0', 'stock')]).toEqual([
      0, 409,
    ])
    await cluster.run(client.set('big', 2n ** 62n))
    const { body } = await ask(cluster, 'POST', '/v1/counters/big')
    expect(body).toBe('{"value":4611686018427387905}\n')
    await cluster.run(client.set('text', 'a'))
    expect([await add('', 'text'), await add('?by=1.5', 'stock')]).toEqual([400, 400])
  })
})
