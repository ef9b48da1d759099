import { connectClient, failure, withCluster } from './support'

describe('touch', () => {
  it('touch: a new time to live, or none: the value and its type stay', async () => {
    await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const value = { at: new Date(5), tags: new Set(['a']) }
      await cluster.run(client.set('k', value, { ttlMs: 5_000 }))
      expect(await cluster.run(client.touch('k', { ttlMs: 60_000 }))).toBe(true)
      await cluster.advance(10_000)
      expect(await cluster.run(client.get('k'))).toEqual(value)
      expect(await cluster.run(client.ttl('k'))).toBeLessThanOrEqual(50_000)
      expect(await cluster.run(client.ttl('k'))).toBeGreaterThan(49_000)

      expect(await cluster.run(client.touch('k', { ttlMs: Number.POSITIVE_INFINITY }))).toBe(true)
      expect(await cluster.run(client.ttl('k'))).toBe(Number.POSITIVE_INFINITY)

      const { expiresAtMs: _, ...before } = (await cluster.run(client.getEntry('k')))!
      const expiresAtMs = 4_000_000_000_000
      await cluster.run(client.touch('k', { expiresAtMs }))
      expect(await cluster.run(client.getEntry('k'))).toMatchObject({ value, expiresAtMs })
      expect(before.value).toEqual(value)

      await cluster.run(client.touch('k', { expiresAtMs: 1 }))
      expect(await cluster.run(client.get('k'))).toBeUndefined()
      expect(await cluster.run(client.touch('k', { ttlMs: 1_000 }))).toBe(false)
      expect(await cluster.run(client.get('k'))).toBeUndefined()
      await cluster.run(client.disconnect())
    })
  })

  it.each([1, 2])(
    'touch: writes at the same time through other nodes: none is lost (seed %d)',
    async (seed) => {
      await withCluster({ nodes: 3, seed }, async (cluster) => {
        const client = await connectClient(cluster)
        for (let i = 0; i < 15; i += 1) {
          await cluster.run(client.set('k', i))
          const calls = [
            client.touch('k', { ttlMs: 60_000 }),
            client.set('k', `${i}`),
            client.touch('k', { ttlMs: 90_000 }),
          ]
          await cluster.run(Promise.all(calls))
          expect(await cluster.run(client.get('k'))).toBe(`${i}`)
        }
        await cluster.run(client.disconnect())
      })
    },
  )

  it('touch: its answer is lost: the repeat may extend a later value, but not expire it', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const { simulation } = cluster
      const client = await connectClient(cluster)
      const other = await connectClient(cluster, { name: 'other' })
      await cluster.run(async () => {
        await client.set('replaced', 'old')
        await client.set('kept', 'old')
        await client.set('session', 'old')
        await client.set('shared', 'old')
        simulation.setLink({ bytesPerMs: 0.01 }, 'node-0', 'client')
        const replaced = failure(client.touch('replaced', { expiresAtMs: 1 }))
        const kept = client.touch('kept', { ttlMs: 60_000 })
        const session = client.touch('session', { ttlMs: 3_600_000 })
        const shared = client.touch('shared', { ttlMs: 60_000 })
        await simulation.sleep(50)
        // The same touch through a node whose clock is ahead would leave this expiry.
        await other.touch('shared', { ttlMs: 60_500 })
        await other.set('session', 'new', { ttlMs: 30_000 })
        expect(await other.has('replaced')).toBe(false)
        await other.set('replaced', 'new')
        simulation.setLink({ bytesPerMs: 100_000 }, 'node-0', 'client')
        simulation.resetConnections('client', 'node-0')
        expect(await kept).toBe(true)
        expect(await replaced).toMatchObject({ applied: 'unknown', isFinal: true })
        expect(await other.get('replaced')).toBe('new')
        expect(await shared).toBe(true)
        expect(await session).toBe(true)
        expect(await other.ttl('session')).toBeGreaterThan(30_000)
      })
    })
  })

  it('touch: a value above a lowered limit: its expiry changes', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const writer = await connectClient(cluster)
      await cluster.run(writer.set('k', Buffer.alloc(200_000), { ttlMs: 60_000 }))
      cluster.kill(0)
      await cluster.run(cluster.restart(0, { valueBytesMax: 100_000 }))
      const client = await connectClient(cluster)
      expect(await cluster.run(client.touch('k', { ttlMs: Infinity }))).toBe(true)
      expect(await cluster.run(client.ttl('k'))).toBe(Infinity)
    })
  })

  it('touch: an invalid time or option: refused before it is sent', async () => {
    await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const touch = (options: unknown) => cluster.run(client.touch('k', options as never))
      await expect(touch({})).rejects.toThrow(/give ttlMs or expiresAtMs/)
      await expect(touch({ ttl: 5 })).rejects.toThrow(/ttl: no such option/)
      await expect(touch({ ttlMs: 0 })).rejects.toThrow(RangeError)
      await expect(touch({ ttlMs: 1, expiresAtMs: 1 })).rejects.toThrow(/not both/)
      await cluster.run(client.disconnect())
    })
  })
})
