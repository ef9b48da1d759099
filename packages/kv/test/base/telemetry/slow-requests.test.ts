import { inKeyspace } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../redis/test/resp-client'
import { SlowRequests } from '../../../src/base/telemetry/slow-requests'
import { connectClient, withCluster } from '../../node/support'

function linesOf(cluster: SimulatedCluster) {
  return [0, 1, 2].flatMap((node) =>
    cluster
      .machine(node)
      .logLines()
      .filter(({ event }) => event === 'slow request')
      .map(({ fields }) => fields),
  )
}

describe('slow requests', () => {
  test('slow requests: a replica hangs: logged once with its key, and kept for SLOWLOG', async () => {
    const node = { slowRequestMs: 20, hedgeMinMs: 50 }
    await withCluster({ nodes: 3, seed: 'slow', node }, async (cluster) => {
      // A slow packet would make the quick request slow.
      cluster.simulation.setLink({ tailProbability: 0 })
      const redis = await RespClient.dial(cluster, 0)
      const ask = (...words: string[]) => cluster.run(redis.ask(...words))
      await ask('SET', 'quick', '1')
      expect([await ask('SLOWLOG', 'LEN'), linesOf(cluster)]).toEqual([0, []])

      const name = `slow\n${'x'.repeat(200)}`
      cluster.pause(1)
      // Measured latencies decide which replica a read asks first, so the other one is late, too.
      for (let i = 0; i < 3; i += 1) {
        cluster.pause(2)
        const read = redis.ask('GET', name)
        await cluster.advance(30)
        cluster.resume(2)
        await cluster.run(read)
      }
      cluster.resume(1)
      const shown = name.slice(0, 120)
      const [line, ...others] = linesOf(cluster)
      expect(others).toEqual([])
      expect(line).toMatchObject({
        verb: 'read',
        consistency: 'QUORUM',
        outcome: 'ok',
        key: `${shown}…`,
      })
      expect(line!.ms).toBeGreaterThanOrEqual(20)

      const all = (await ask('SLOWLOG', 'GET', '-1')) as unknown[][]
      const first = all.at(-1)!
      expect([all.length, await ask('SLOWLOG', 'LEN')]).toEqual([all.length, all.length])
      expect([first[0], first[3]]).toEqual([0, ['read', shown, 'QUORUM', 'ok']])
      expect(first[2]).toBeGreaterThanOrEqual(20_000)
      expect(await ask('SLOWLOG', 'GET', '1')).toEqual([all[0]])
      expect(await ask('SLOWLOG', 'RESET')).toBe('OK')
      expect(await ask('SLOWLOG', 'GET')).toEqual([])
    })
  })

  test('slow requests: a key of another keyspace: the line has the stored key and the id', () => {
    const warn = jest.fn()
    const key = inKeyspace(257, Buffer.from('user/7'))
    new SlowRequests(1, { wallMs: () => 0 }, { warn }).note('read', 'ONE', 'ok', 2, key)
    expect(warn.mock.calls[0]![1]).toMatchObject({ keyspaceId: 257, key: key.toString() })
  })

  test('slow requests: writes and atomic operations count, too; a threshold of 0 logs none', async () => {
    for (const [slowRequestMs, verbs] of [
      [20, ['atomic', 'write']],
      [0, []],
    ] as const) {
      const options = { nodes: 3, seed: 'slow writes', node: { slowRequestMs } }
      await withCluster(options, async (cluster) => {
        const client = await connectClient(cluster)
        const redis = await RespClient.dial(cluster, 0)
        const other = await RespClient.dial(cluster, 0)
        cluster.partition([
          [0, 'client', 'redis'],
          [1, 2],
        ])
        const writes = [redis.ask('SET', 'k', 'v'), other.ask('INCR', 'n')]
        await cluster.advance(60)
        cluster.heal()
        await cluster.run(Promise.all(writes))
        const found = (await cluster.run(redis.ask('SLOWLOG', 'GET', '-1'))) as unknown[][]
        expect(found.map((each) => (each[3] as unknown[])[0]).sort()).toEqual(verbs)
        await cluster.run(client.disconnect())
      })
    }
  })
})
