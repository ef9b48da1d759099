import { withCluster } from '../../../packages/kv/test/node/support'
import type { SimulatedCluster } from '../../../packages/server/src'
import { httpCall } from '../files/http-call'
import { RedisClient } from '../protocols/redis-client'

const node = { partitionBits: 10, antiEntropy: false }

/** Starts node 0 again while it reaches no other node. Its clients reach it. */
async function restartCutOff(cluster: SimulatedCluster) {
  cluster.kill(0)
  // Otherwise its start first waits for the time that it had reserved.
  await cluster.advance(1_500)
  for (const other of [1, 2]) cluster.pause(other)
  const restarted = cluster.restart(0)
  restarted.catch(() => {})
  await cluster.advance(300)
  const ports = cluster.clientPorts('client')
  const address = cluster.contactPoints[0]!
  const status = async (method: string, path: string, body?: Buffer) =>
    (await httpCall(ports, address, { method, path, ...(body && { body }) }))?.status
  const redis = () => new RedisClient(ports, () => [address], 0)
  const reconnect = () => {
    for (const other of [1, 2]) cluster.resume(other)
  }
  return { status, redis, reconnect }
}

describe('a node that starts', () => {
  test('requests come before it is ready: they wait, and succeed in their order', async () => {
    await withCluster({ nodes: 3, node }, async (cluster) => {
      const { status, redis, reconnect } = await restartCutOff(cluster)
      const client = redis()
      const first = client.pipeline([
        ['SET', 'n', 1],
        ['INCR', 'n'],
      ])
      const put = status('PUT', '/v1/keys/web', Buffer.from('x'))
      await cluster.advance(500)
      const second = client.pipeline([['INCR', 'n']])

      const startMs = cluster.simulation.nowMs
      const probes = Promise.all([status('GET', '/live'), status('GET', '/ready')])
      expect(await cluster.run(probes)).toEqual([200, 503])
      expect(cluster.simulation.nowMs - startMs).toBeLessThan(300)

      reconnect()
      const answers = await cluster.run(Promise.all([first, second]))
      expect(answers.flat().map(String)).toEqual(['OK', '2', '3'])
      expect(await cluster.run(put)).toBeLessThan(300)
    })
  })

  test('it does not become ready: requests are refused 5 s after its start', async () => {
    await withCluster({ nodes: 3, node }, async (cluster) => {
      const { status, redis, reconnect } = await restartCutOff(cluster)
      const startMs = cluster.simulation.nowMs
      const calls = [redis().pipeline([['GET', 'n']]), status('GET', '/v1/keys/web')] as const
      const [[answer], code] = await cluster.run(Promise.all(calls))
      expect([String(answer), code]).toEqual([expect.stringContaining('CASSIO_UNAVAILABLE'), 503])
      expect(cluster.simulation.nowMs - startMs).toBeGreaterThan(4_500)
      expect(cluster.simulation.nowMs - startMs).toBeLessThan(5_300)
      reconnect()
    })
  })

  test('it is stopped while requests wait: they are answered', async () => {
    await withCluster({ nodes: 3, node }, async (cluster) => {
      const { status, redis, reconnect } = await restartCutOff(cluster)
      const calls = [redis().pipeline([['PING']]), status('GET', '/v1/keys/web')] as const
      await cluster.advance(300)
      const [[answer], code] = await cluster.run(Promise.all([...calls, cluster.node(0).close()]))
      expect([String(answer), code]).toEqual(['PONG', 503])
      reconnect()
    })
  })
})
