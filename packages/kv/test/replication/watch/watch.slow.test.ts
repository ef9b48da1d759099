import { getEventListeners } from 'node:events'
import type { CassioClient, Watch, WatchEvent } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { byTier, deepOnly } from '../../../../../test/tiers'
import { connectClient, failure, withCluster } from '../../node/support'

const three = { nodes: 3, seed: 'watch', node: { partitionBits: byTier(10, 12) } }

/** What a watch tells, gathered while the test goes on. */
class Told {
  readonly events: WatchEvent[] = []
  error: Error | undefined

  constructor(
    private readonly cluster: SimulatedCluster,
    readonly watch: Watch,
  ) {
    void this.gather()
  }

  static async of(cluster: SimulatedCluster, client: CassioClient, options = {}): Promise<Told> {
    const ready = new Told(cluster, client.watch(options))
    await cluster.run(ready.watch.started)
    return ready
  }

  get short(): unknown[] {
    return this.events.map((event) => {
      if (event.type === 'gap') return 'gap'
      return event.type === 'set' ? [event.key, event.value] : [event.key]
    })
  }

  async until(count: number): Promise<unknown[]> {
    await this.cluster.simulation.runUntil(
      () => this.events.length >= count || this.error !== undefined,
      60_000,
    )
    if (this.error !== undefined) throw this.error
    return this.short
  }

  private async gather(): Promise<void> {
    try {
      for await (const event of this.watch) this.events.push(event)
    } catch (error) {
      this.error = error as Error
    }
  }
}

describe('watch', () => {
  test('watch: many watches and waits of a client, on one signal: none adds a listener', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const added = jest.spyOn(EventTarget.prototype, 'addEventListener')
      const stop = new AbortController()
      const { signal } = stop
      const watches = Array.from({ length: 12 }, () => client.watch({ signal }))
      await cluster.run(Promise.all(watches.map(({ started }) => started)))
      const gate = client.coordination.gate('closed')
      await cluster.run(gate.close())
      const waits = watches.map(() => failure(gate.pass({ signal })))
      await cluster.advance(1_000)
      // Node warns of an eleventh.
      const listeners = new Map<unknown, number>()
      for (const target of added.mock.contexts) {
        listeners.set(target, getEventListeners(target as EventTarget, 'abort').length)
      }
      added.mockRestore()
      expect(listeners.get(signal)).toBeLessThan(5)
      expect(Math.max(...listeners.values())).toBeLessThan(5)
      stop.abort()
      const codes = (await cluster.run(Promise.all(waits))).map(({ code }) => code)
      expect(new Set(codes)).toEqual(new Set(['CASSIO_ABORTED']))
      expect(getEventListeners(signal, 'abort')).toHaveLength(0)
    })
  })

  test('watch: sets and deletes of keys with the prefix: reported once, in order, quickly', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client, { prefix: 'a' })
      const beforeMs = cluster.simulation.nowMs
      const receipt = await cluster.run(client.set('a1', { n: 1 }))
      await cluster.run(client.set('b', 2))
      await cluster.run(client.set('a1', 'x', { ttlMs: 60_000 }))
      await cluster.run(client.del('a1'))
      expect(await ready.until(3)).toEqual([['a1', { n: 1 }], ['a1', 'x'], ['a1']])
      expect(cluster.simulation.nowMs - beforeMs).toBeLessThan(100)
      expect(ready.events[0]).toMatchObject({ stamp: receipt.stamp, cursor: expect.any(String) })
      expect(ready.events[1]).toMatchObject({ expiresAtMs: expect.any(Number) })
      await cluster.advance(20_000)
      expect(ready.events).toHaveLength(3)
    })
  })

  test('watch: atomic operations, transactions and large values: reported like other changes', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client, { prefix: 'k' })
      await cluster.run(client.increment('k1'))
      await cluster.run(client.increment('k1'))
      await cluster.run(client.get('k1', { consistency: 'SERIAL' }))
      await cluster.run(
        client.transaction(async (keys) => {
          await keys.set('k2', 'a')
          await keys.set('k3', 'b')
        }),
      )
      const large = 'x'.repeat(300_000)
      await cluster.run(client.set('k4', large))
      await ready.until(5)
      await cluster.advance(10_000)
      const short = ready.short as [string, unknown][]
      expect(short.filter(([key]) => key === 'k1')).toEqual([
        ['k1', 1],
        ['k1', 2],
      ])
      expect(short.slice(2).sort()).toEqual([
        ['k2', 'a'],
        ['k3', 'b'],
        ['k4', large],
      ])
    })
  })

  test('watch: files: their chunks are not reported as keys', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client)
      await cluster.run(client.files.put(Buffer.alloc(100_000, 'x')))
      await cluster.run(client.set('k', 1))
      await ready.until(1)
      await cluster.advance(5_000)
      expect(ready.short).toEqual([['k', 1]])
    })
  })

  test('watch: its node is lost: continues through another, without a gap', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client)
      for (let round = 0; round < 3; round += 1) {
        for (let i = 0; i < 10; i += 1) await cluster.run(client.set(`k${i}`, round * 10 + i))
        cluster.kill(round)
        for (let i = 0; i < 10; i += 1) await cluster.run(client.set(`k${i}`, 100 + round * 10 + i))
        await cluster.run(cluster.restart(round))
        await cluster.advance(5_000)
      }
      await ready.until(60)
      await cluster.advance(10_000)
      const expected = [0, 1, 2].flatMap((round) =>
        [0, 100].flatMap((more) =>
          Array.from({ length: 10 }, (_, i) => [`k${i}`, more + round * 10 + i]),
        ),
      )
      // Only the changes of one key are ordered. The sort is stable.
      const byKey = (all: unknown[][]) => [...all].sort(([a], [b]) => `${a}`.localeCompare(`${b}`))
      expect(byKey(ready.short as unknown[][])).toEqual(byKey(expected))
    })
  })

  test.each<readonly [number, number]>([[70_000, 30_000], ...deepOnly([300_000, 1_000])])(
    'watch: its program is paused for %d ms: continues, and reports a gap for anything missed',
    async (ms, timeoutMs) => {
      await withCluster(three, async (cluster) => {
        const { simulation } = cluster
        const client = await connectClient(cluster)
        const writer = await connectClient(cluster, { name: 'writer' })
        const ready = await Told.of(cluster, client, { timeoutMs })
        await cluster.run(writer.set('key', 'before'))
        await ready.until(1)
        const program = simulation.processes.find(({ name }) => name === 'client')!
        // The answer to the question that is out gets lost, so its time is over when the program goes on.
        for (const node of [0, 1, 2]) simulation.cut('client', `node-${node}`)
        program.pause()
        await cluster.run(writer.set('key', 'meanwhile'))
        await cluster.advance(ms)
        cluster.heal()
        program.resume()
        await cluster.advance(10_000)
        await cluster.run(writer.set('key', 'after'))
        await simulation.runUntil(
          () => ready.error !== undefined || JSON.stringify(ready.short).includes('after'),
          60_000,
        )
        expect(ready.error).toBeUndefined()
        const meanwhile = ready.short.slice(1, -1)
        expect(meanwhile.length).toBeGreaterThan(0)
        for (const each of meanwhile) expect(['gap', ['key', 'meanwhile']]).toContainEqual(each)
        await cluster.run(Promise.all([ready.watch.return(), writer.disconnect()]))
      })
    },
  )

  test('watch: nodes are restarted one after the other: it continues, without a gap', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client)
      for (let node = 0; node < 3; node += 1) {
        await cluster.run(cluster.node(node).close())
        await cluster.run(client.set('k', node))
        await cluster.run(cluster.restart(node))
        // Two polls of 2 s cover the lost journal, and the cursor follows with the third.
        await cluster.advance(7_000)
      }
      expect(await ready.until(3)).toEqual([
        ['k', 0],
        ['k', 1],
        ['k', 2],
      ])
    })
  })

  test('watch: many watches move to another node: they share one feed again', async () => {
    await withCluster(three, async (cluster) => {
      const clients = []
      for (let i = 0; i < 12; i += 1) clients.push(await connectClient(cluster, { name: `c${i}` }))
      const ready = []
      for (const client of clients) ready.push(await Told.of(cluster, client, { prefix: 'a' }))
      await cluster.run(clients[0]!.set('a', 1))
      cluster.kill(0)
      await cluster.run(clients[0]!.set('a', 2))
      for (const each of ready) await each.until(2)
      await cluster.advance(10_000)
      const feeds = [1, 2].map((node) => {
        return (cluster.node(node).watches as unknown as { feeds: Set<unknown> }).feeds.size
      })
      expect(feeds).toEqual([1, 1])
      await cluster.run(clients[0]!.set('a', 3))
      for (const each of ready)
        expect(await each.until(3)).toEqual([
          ['a', 1],
          ['a', 2],
          ['a', 3],
        ])
    })
  })

  test('watch: from a cursor: reports all changes since, also to another client', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const first = await Told.of(cluster, client, { prefix: 'a' })
      await cluster.run(client.set('a1', 1))
      await first.until(1)
      await cluster.run(first.watch.return())
      await cluster.run(client.set('a2', 2))
      await cluster.run(client.set('a3', 3))
      const other = await connectClient(cluster, { name: 'other' })
      const from = first.events[0]!.cursor
      const second = await Told.of(cluster, other, { prefix: 'a', from })
      const short = (await second.until(2)).slice(-2)
      expect(short).toEqual([
        ['a2', 2],
        ['a3', 3],
      ])
      // Nobody has followed for longer than nodes remember.
      await cluster.run(second.watch.return())
      await cluster.advance(120_000)
      await cluster.run(client.set('a4', 4))
      const late = await Told.of(cluster, other, { prefix: 'a', from })
      expect(await late.until(1)).toContain('gap')
    })
  })

  test('watch: no quorum can be followed: reports that, and does not fall silent', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const ready = await Told.of(cluster, client)
      cluster.kill(0)
      cluster.kill(1)
      await cluster.advance(60_000)
      expect(ready.error).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
      const error = await cluster.run(failure(client.watch({ timeoutMs: 5_000 }).started))
      expect(error).toMatchObject({ code: 'CASSIO_UNAVAILABLE' })
    })
  })

  test('watch: a long outage, with onProblem: waits on, unless it has a timeoutMs', async () => {
    await withCluster({ ...three, nodes: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const onProblem = jest.fn()
      const patient = await Told.of(cluster, client, { onProblem })
      const limited = await Told.of(cluster, client, { onProblem, timeoutMs: 5_000 })
      cluster.kill(0)
      await cluster.advance(70_000)
      expect([patient.error, limited.error === undefined]).toEqual([undefined, false])
      expect(onProblem.mock.calls).toMatchObject([[{ code: 'CASSIO_CONNECTION' }]])
      await cluster.run(cluster.restart(0))
      await cluster.advance(10_000)
      await cluster.run(client.set('key', 'after'))
      await cluster.advance(1_000)
      expect(patient.short).toContainEqual(['key', 'after'])
      await cluster.run(patient.watch.return())
    })
  })

  test('watch: ends by break, by its signal, and with the client', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const aborter = new AbortController()
      const ready = await Told.of(cluster, client, { signal: aborter.signal })
      aborter.abort()
      await cluster.advance(10)
      expect(ready.error).toMatchObject({ code: 'CASSIO_ABORTED' })
      const other = await Told.of(cluster, client)
      await cluster.run(client.disconnect())
      await cluster.advance(10)
      expect(other.error).toBeUndefined()
    })
  })

  test('watch: a client with a prefix: keys without it', async () => {
    await withCluster(three, async (cluster) => {
      const client = await connectClient(cluster)
      const app = client.withPrefix('app/')
      const ready = new Told(cluster, app.watch({ prefix: 'u' }))
      await cluster.run(ready.watch.started)
      await cluster.run(app.set('u1', 1))
      expect(await ready.until(1)).toEqual([['u1', 1]])
    })
  })
})
