import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../redis/test/resp-client'
import { connectClient, failure, keyHeldBy, withCluster } from './support'

const READONLY = "READONLY You can't write against a read only replica."

/** Three nodes, each with all keys; the first is read-only. */
function withReadOnlyNode(seed: number, body: (cluster: SimulatedCluster) => Promise<void>) {
  return withCluster({ nodes: 3, seed }, async (cluster) => {
    await cluster.run(cluster.restart(0, { readOnly: true }))
    await cluster.advance(2_000)
    await body(cluster)
  })
}

describe('read-only node', () => {
  it('SDK: writes of all kinds go through other nodes, and reach this one', async () => {
    await withReadOnlyNode(1, async (cluster) => {
      const client = await connectClient(cluster)
      const keys = Array.from({ length: 60 }, (_, i) => `k${i}`)
      await cluster.run(Promise.all(keys.map((key) => client.set(key, key))))
      expect(await cluster.run(client.touch('k0', { ttlMs: 3_600_000 }))).toBe(true)
      await cluster.run(client.del('k1'))
      await cluster.run(client.disconnect())
      await cluster.advance(1_000)

      cluster.kill(1)
      cluster.kill(2)
      const only = { contactPoints: [cluster.contactPoints[0]!], name: 'reader' }
      const reader = await connectClient(cluster, only)
      const read = (key: string) => cluster.run(reader.get(key, { consistency: 'ONE' }))
      expect(await read('k59')).toBe('k59')
      expect(await read('k1')).toBeUndefined()
      const entry = await cluster.run(reader.getEntry('k0', { consistency: 'ONE' }))
      expect(entry?.expiresAtMs).toBeDefined()
      const error = await failure(
        cluster.run(reader.set('k2', 1, { consistency: 'ONE', timeoutMs: 10_000 })),
      )
      expect(error).toMatchObject({
        code: 'CASSIO_UNAVAILABLE',
        applied: 'none',
        message: 'this node is read-only and takes no writes',
        advice: expect.stringContaining('Write through another node'),
      })
      await cluster.run(reader.disconnect())
    })
  })

  it.each([1, 2, 3, 4])(
    'SDK: a client that knows only this node: its first write waits for the others (seed %d)',
    async (seed) => {
      await withReadOnlyNode(seed, async (cluster) => {
        const contactPoints = [cluster.contactPoints[0]!]
        const client = await connectClient(cluster, { contactPoints })
        await cluster.run(client.set('k', 1))
        expect(await cluster.run(client.get('k'))).toBe(1)
        await cluster.run(client.disconnect())
      })
    },
  )

  it('all nodes are read-only: writes fail immediately with the reason, and reads work', async () => {
    await withCluster({ nodes: 3, seed: 1, node: { readOnly: true } }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.advance(1_000)
      const error = await failure(cluster.run(client.set('k', 1), 1_000))
      expect(error.code).toBe('CASSIO_UNAVAILABLE')
      expect(error.causes).toHaveLength(3)
      expect((await failure(cluster.run(client.touch('k', { ttlMs: 5 }), 1_000))).code).toBe(
        'CASSIO_UNAVAILABLE',
      )
      expect(await cluster.run(client.get('k'))).toBeUndefined()
      await cluster.run(client.disconnect())
    })
  })

  it('writes that it missed: arrive by hints and read repair', async () => {
    await withReadOnlyNode(2, async (cluster) => {
      const client = await connectClient(cluster)
      cluster.partition([[0], [1, 2, 'client']])
      await cluster.run(client.set('k', 'new', { consistency: 'QUORUM' }))
      cluster.heal()
      await cluster.advance(30_000)
      expect(await cluster.run(client.get('k', { consistency: 'ALL' }))).toBe('new')
      const redis = await RespClient.dial(cluster, 0)
      await cluster.run(redis.ask('CASSIO.CONSISTENCY', 'ONE'))
      expect(String(await cluster.run(redis.ask('GET', 'k')))).toBe('new')
      redis.destroy()
      await cluster.run(client.disconnect())
    })
  })

  it("Redis' protocol: writes are refused in Redis' words, reads are answered", async () => {
    await withReadOnlyNode(3, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 'v'))
      const redis = await RespClient.dial(cluster, 0)
      const ask = (line: string) => cluster.run(redis.ask(...line.split(' ')))
      const writes = [
        ...['SET k 1', 'SET k 1 EX 5', 'SETEX k 5 1', 'MSET k 1 l 2', 'GETSET k 1', 'GETDEL k'],
        ...['GETEX k', 'DEL k', 'UNLINK k', 'EXPIRE k 5', 'PERSIST k', 'FLUSHALL', 'FLUSHDB'],
      ]
      for (const line of writes) {
        expect([line, await ask(line)]).toEqual([line, new Error(READONLY)])
      }
      for (const line of ['MULTI', "EVAL redis.call('del','k') 0", 'EXISTS k']) await ask(line)
      expect(await ask('EXEC')).toEqual([new Error(READONLY), 1])
      expect(String(await ask('GET k'))).toBe('v')
      expect(String(await ask('MGET k'))).toBe('v')
      expect(await ask('TOUCH k')).toBe(1)
      const info = String(await ask('INFO replication'))
      expect(info).toContain('role:slave\r\n')
      expect(info).toContain('slave_read_only:1\r\n')
      expect(info).toMatch(/master_host:[23]\.invalid\r\nmaster_port:9000\r\n/)
      expect(String(await ask('HELLO'))).toContain('role,replica')
      const writer = await RespClient.dial(cluster, 1)
      expect(String(await cluster.run(writer.ask('INFO', 'replication')))).toContain('role:master')
      expect(String(await cluster.run(writer.ask('HELLO')))).toContain('role,master')
      expect(String(await cluster.run(writer.ask('SET', 'k', 'w')))).toBe('OK')
      writer.destroy()
      redis.destroy()
      await cluster.run(client.disconnect())
    })
  })

  it('status: each node knows which are read-only, and a restart clears the flag', async () => {
    await withReadOnlyNode(4, async (cluster) => {
      const client = await connectClient(cluster)
      const readOnly = async () => {
        const { members } = await cluster.run(client.status(cluster.contactPoints[1]))
        return members.filter((each) => each.readOnly).map(({ address }) => address)
      }
      expect(await readOnly()).toEqual([cluster.contactPoints[0]])
      await cluster.run(cluster.restart(0))
      await cluster.advance(2_000)
      expect(await readOnly()).toEqual([])
      const key = keyHeldBy(client, cluster.contactPoints[0]!)
      await cluster.run(client.set(key, 1))
      await cluster.run(client.disconnect())
    })
  })
})
