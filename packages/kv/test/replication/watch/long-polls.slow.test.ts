import { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from '../../node/support'

function withClient(
  nodes: number,
  body: (client: CassioClient, cluster: SimulatedCluster) => Promise<void>,
  seed = 1,
) {
  return withCluster({ nodes, seed, node: { partitionBits: 10 } }, async (cluster) => {
    const client = await connectClient(cluster, { inFlightMax: 200 })
    await cluster.run(() => body(client, cluster))
  })
}

test('long polls: 4,096 watches: calls, locks and leases work, and the ends free them', () =>
  withClient(1, async (client, cluster) => {
    const lock = await client.coordination.lock('job', { ttlMs: 3_000 })
    const lease = await client.lease('presence', { ttlMs: 3_000 })
    const watches = Array.from({ length: 4_096 }, (_, i) => client.watch({ key: `user/${i}` }))
    const events = watches.map((watch) => watch.next())
    await Promise.all(watches.map(({ started }) => started))
    await cluster.simulation.sleep(6_000)
    expect([lock.signal.aborted, lease.signal.aborted]).toEqual([false, false])
    await client.increment('user/7')
    expect((await events[7]!).value).toMatchObject({ key: 'user/7', value: 1 })
    for (const watch of watches) void watch.return()
    await client.increment('visits')
    expect(cluster.node(0).watches.size).toBe(0)
  }))

test('long polls: a table watch or mirror ends, or a client leaves: the node frees the watch', () =>
  withClient(1, async (client, cluster) => {
    await client.cql.execute('CREATE TABLE pets (id int PRIMARY KEY)')
    const [table, mirror] = [client.cql.watch('pets'), client.mirror('a')]
    await Promise.all([table.started, mirror.ready, client.watch({ key: 'b' }).started])
    const sizes = [cluster.node(0).watches.size]
    for (const end of [() => table.return(), () => mirror.close(), () => client.disconnect()]) {
      await end()
      await cluster.simulation.sleep(200)
      sizes.push(cluster.node(0).watches.size)
    }
    expect(sizes).toEqual([3, 2, 1, 0])
  }))

test('watch: two pending calls of next: they share one poll', () =>
  withClient(1, async (client, cluster) => {
    const polls = jest.spyOn(cluster.node(0).watches, 'answer')
    const watch = client.watch({ prefix: 'a' })
    const events = Promise.all([watch.next(), watch.next()])
    await cluster.simulation.sleep(2_000)
    expect(polls.mock.calls.length).toBeLessThan(5)
    await client.setMany(Object.entries({ a1: 1, a2: 2 }))
    expect((await events).map(({ value }) => value?.type)).toEqual(['set', 'set'])
  }))

describe('watch: a new watch from the cursor of each event', () => {
  test.each([1, 30])('30 changes of %d keys wait: each comes once', (keys) =>
    withClient(3, async (client, cluster) => {
      let watch = client.watch({ prefix: 'jobs/' })
      await watch.started
      const values = Array.from({ length: 30 }, (_, i) => i)
      for (const i of values) await client.set(`jobs/${i % keys}`, i)
      await cluster.simulation.sleep(500)
      const handled: unknown[] = []
      while (handled.length < values.length) {
        const event = (await watch.next()).value!
        await watch.return()
        handled.push(event.type === 'set' ? event.value : event.type)
        watch = client.watch({ prefix: 'jobs/', from: event.cursor })
      }
      expect(handled).toEqual(values)
    }),
  )

  test("changes come one by one: none repeats, and a node's own cursor works too", () =>
    withClient(3, async (client) => {
      let watch = client.watch({ prefix: 'jobs/' })
      await watch.started
      let cursor = ''
      for (let i = 0; i < 20; i += 1) {
        await client.set(`jobs/${i}`, i)
        const event = (await watch.next()).value!
        expect(event).toMatchObject({ value: i })
        await watch.return()
        cursor = event.cursor
        watch = client.watch({ prefix: 'jobs/', from: cursor })
      }
      await client.set('jobs/last', 'last')
      for await (const event of client.watch({ prefix: 'jobs/', from: cursor.split('=')[0] })) {
        expect(event.type).toBe('set')
        if (event.type === 'set' && event.value === 'last') break
      }
    }))
})

test('watch: its signal fires while events are unread: the next call fails', () =>
  withClient(1, async (client, cluster) => {
    const aborter = new AbortController()
    const watch = client.watch({ signal: aborter.signal })
    await watch.started
    await Promise.all(['a', 'b'].map((key) => client.set(key, 1)))
    await cluster.simulation.sleep(200)
    await watch.next()
    aborter.abort()
    await expect(watch.next()).rejects.toMatchObject({ code: 'CASSIO_ABORTED' })
  }))

test('watch: an answer needs longer on its link than a poll may take: it still arrives', () =>
  withClient(1, async (client, cluster) => {
    const watch = client.watch()
    await watch.started
    await client.setMany(Array.from({ length: 12 }, (_, i) => [`${i}`, Buffer.alloc(50_000, i)]))
    await cluster.simulation.sleep(200)
    cluster.simulation.setLink({ bytesPerMs: 60 }, 'node-0', 'client')
    for (let i = 0; i < 12; i++) expect((await watch.next()).value?.type).toBe('set')
  }))

async function cursorOfSet(client: CassioClient): Promise<string> {
  const watch = client.watch()
  await watch.started
  await client.set('key', 'old')
  const { cursor } = (await watch.next()).value!
  await watch.return()
  return cursor
}

test('watch: from the cursor of a cluster whose clock was ahead: new changes follow the gap', async () => {
  let from = ''
  const inOtherCluster = async (client: CassioClient, cluster: SimulatedCluster) => {
    await cluster.simulation.sleep(10_000)
    from = await cursorOfSet(client)
  }
  await withClient(1, inOtherCluster, 2)
  await withClient(1, async (client) => {
    const watch = client.watch({ from })
    expect((await watch.next()).value?.type).toBe('gap')
    await client.set('key', 'new')
    await client.set('last', 'last')
    expect((await watch.next()).value).toMatchObject({ value: 'new' })
  })
})

test("watch: from the cursor of an old cursor's gap: the gap does not come again", () =>
  withClient(1, async (client, cluster) => {
    const from = await cursorOfSet(client)
    await cluster.restart(0)
    const first = client.watch({ from })
    const gap = (await first.next()).value!
    await first.return()
    await client.set('key', 'new')
    const next = await client.watch({ from: gap.cursor }).next()
    expect([gap, next.value]).toMatchObject([{ type: 'gap' }, { value: 'new' }])
  }))

test('watch: from the cursor of a gap that came with changes: the gap does not come again', () =>
  withClient(1, async (client, cluster) => {
    const from = await cursorOfSet(client)
    await cluster.restart(0)
    await cursorOfSet(client)
    const first = client.watch({ from })
    const gap = (await first.next()).value!
    await first.return()
    await client.set('key', 'new')
    const next = await client.watch({ from: gap.cursor }).next()
    expect([gap.type, next.value?.type]).toEqual(['gap', 'set'])
  }))

test('watch: idle for longer than its timeoutMs when its node is lost: continues through another', () =>
  withClient(3, async (client, cluster) => {
    const watch = client.watch({ timeoutMs: 1_000 })
    const next = watch.next()
    await cluster.simulation.sleep(1_500)
    cluster.kill([0, 1, 2].find((index) => cluster.node(index).watches.size > 0)!)
    const [event] = await Promise.all([next, client.set('key', 1)])
    expect(event.value).toMatchObject({ value: 1 })
  }))

test('watch: its cluster is rebuilt with an earlier clock: new changes follow the gap', () =>
  withClient(1, async (client, cluster) => {
    const watch = client.watch()
    await watch.started
    await client.set('key', 'old')
    const { cursor } = (await watch.next()).value!
    cluster.kill(0)
    cluster.machine(0).disk.wipe()
    cluster.skewClock(0, -3_600_000)
    await cluster.restart(0)
    await expect(watch.next()).rejects.toMatchObject({ code: 'CASSIO_IDENTITY' })
    const { contactPoints } = cluster
    const restarted = new CassioClient({ contactPoints, ports: cluster.clientPorts('restarted') })
    await restarted.connect()
    const resumed = restarted.watch({ from: cursor })
    expect((await resumed.next()).value?.type).toBe('gap')
    await restarted.set('key', 'new')
    await restarted.set('last', 'last')
    expect((await resumed.next()).value).toMatchObject({ value: 'new' })
    await restarted.disconnect()
  }))
