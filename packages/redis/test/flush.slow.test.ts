import { deepTest } from '../../../test/tiers'
import { connectClient, withCluster } from '../../kv/test/node/support'
import { encodeRequest, errorText, RespClient } from './resp-client'

describe('resp flush', () => {
  test('resp: FLUSHDB and FLUSHALL: OK when all is gone, and what follows waits for it', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const [client, other] = [await RespClient.dial(cluster), await RespClient.dial(cluster, 1)]
      const sdk = await connectClient(cluster)
      const names = Array.from({ length: 500 }, (_, i) => `key ${i}`)
      for (const [command, ...mode] of [
        ['FLUSHDB'],
        ['flushall', 'ASYNC'],
        ['FLUSHDB', 'sync'],
      ] as const) {
        await cluster.run(client.ask('MSET', ...names.flatMap((name) => [name, 'v'])))
        await cluster.run(sdk.set('from the SDK', [1]))
        const requests = [
          [command, ...mode],
          ['EXISTS', ...names],
          ['SET', 'a', 'new'],
        ]
        client.write(Buffer.concat(requests.map(encodeRequest)))
        const answers = await cluster.run(Promise.all(requests.map(() => client.next())))
        expect([command, answers]).toEqual([command, ['OK', 0, 'OK']])
        expect(await cluster.run(other.ask('KEYS', '*'))).toEqual(['a'])
      }
      await cluster.run(sdk.disconnect())
    })
  })

  deepTest(
    'resp: FLUSHDB while too few replicas answer: an error that says how much is done',
    async () => {
      const node = { respTimeoutMs: 500 }
      await withCluster({ nodes: 3, seed: 2, node }, async (cluster) => {
        const client = await RespClient.dial(cluster)
        const names = Array.from({ length: 20_000 }, (_, i) => `key ${i}`)
        await cluster.run(client.ask('MSET', ...names.flatMap((name) => [name, 'v'])))
        const answer = client.ask('FLUSHDB')
        await cluster.simulation.runUntil(() => cluster.node(0).counters.writes > 20_500)
        cluster.pause(1)
        cluster.pause(2)
        expect(errorText(await cluster.run(answer))).toMatch(
          /^ERR CASSIO_TIMEOUT [1-9]\d* keys were deleted, then: /,
        )
        cluster.resume(1)
        cluster.resume(2)
      })
    },
  )
})
