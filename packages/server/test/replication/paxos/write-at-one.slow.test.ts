import type { CassioClient } from '@cassiopeia/client'
import { byTier, deepOnly } from '../../../../../test/tiers'
import type { SimulatedCluster } from '../../../src'
import { connectClient, withCluster } from '../../node/support'
import { RespClient } from '../../protocols/redis/resp-client'

type Step = (client: CassioClient, cluster: SimulatedCluster) => Promise<unknown>

/** Returns what is left of 'new', which only node 2 had while the others served `meanwhile`. */
async function valueAfter(meanwhile: Step): Promise<unknown> {
  let value: unknown
  await withCluster(
    { nodes: 3, seed: 7, node: { partitionBits: byTier(10, 12) } },
    async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'old', { consistency: 'ALL' }))
      cluster.partition([
        [0, 1],
        [2, 'client'],
      ])
      await cluster.advance(15_000)
      await cluster.run(client.set('k', 'new', { consistency: 'ONE' }))
      cluster.heal()
      cluster.partition([[0, 1], [2]])
      await cluster.advance(15_000)
      await meanwhile(client, cluster)
      cluster.heal()
      await cluster.advance(30_000)
      value = await cluster.run(client.get('k', { consistency: 'ALL' }))
      await cluster.run(client.disconnect())
    },
  )
  return value
}

function byRedis(...words: string[]): Step {
  return async (_, cluster) => cluster.run((await RespClient.dial(cluster)).ask(...words))
}

test.each<[string, Step]>([
  ['ifAbsent', (client, cluster) => cluster.run(client.set('k', 'other', { ifAbsent: true }))],
  ...deepOnly<[string, Step]>([
    'ifStamp',
    (client, cluster) => cluster.run(client.del('k', { ifStamp: '1' })),
  ]),
  ['SERIAL', (client, cluster) => cluster.run(client.get('k', { consistency: 'SERIAL' }))],
  ['SET NX', byRedis('SET', 'k', 'other', 'NX')],
  ...deepOnly<[string, Step]>(['SETNX', byRedis('SETNX', 'k', 'other')]),
  ['LPOP of a string', byRedis('LPOP', 'k')],
])(
  'write at ONE: the majority has missed it, and %s changes nothing: it stays',
  async (_, step) => {
    expect(await valueAfter(step)).toBe('new')
  },
)

test('write at ONE: the majority has missed it, and a round changes nothing: it is lost', async () => {
  expect(await valueAfter(byRedis('INCR', 'k'))).toBe('old')
})
