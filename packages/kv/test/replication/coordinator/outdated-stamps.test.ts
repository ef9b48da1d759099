import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { connectClient, withCluster } from '../../node/support'

type Fault = (cluster: SimulatedCluster, isOn: boolean) => void

/** Longer than a node reserves time in advance. */
const STALL_MS = 1_500

test.each<[string, Fault]>([
  ['its disk stalls', (cluster, isOn) => cluster.slowDown(0, isOn ? 100_000 : 1)],
  ['its process is paused', (cluster, isOn) => (isOn ? cluster.pause(0) : cluster.resume(0))],
])('write at ONE: its node lacks an earlier write, and %s: it wins', (_, fault) =>
  withCluster({ nodes: 3, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster)
    const redis = await RespClient.dial(cluster)
    await cluster.run(redis.ask('CASSIO.CONSISTENCY', 'ONE'))
    cluster.partition([[0], [1, 2]])
    await cluster.advance(6_000)
    await cluster.run(redis.ask('SET', 'other', 'ends its rest'))
    fault(cluster, true)
    await cluster.advance(STALL_MS)
    await cluster.run(client.set('k', 'first'))
    await cluster.advance(10)
    const second = redis.ask('SET', 'k', 'second')
    await cluster.advance(10)
    fault(cluster, false)
    expect(await cluster.run(second)).toBe('OK')
    cluster.heal()
    await cluster.advance(6_000)
    expect(await cluster.run(client.get('k', { consistency: 'ALL' }))).toBe('second')
    await cluster.run(client.disconnect())
  }),
)
