import { connectClient, withCluster } from '../../node/support'

test('16 callers of one client change the same two keys: few attempts are wasted', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    let attempts = 0
    const transfer = (from: string, to: string) =>
      client.transaction(async (t) => {
        attempts += 1
        const [had, has] = await Promise.all([t.get<number>(from), t.get<number>(to)])
        t.set(from, (had ?? 0) - 1)
        t.set(to, (has ?? 0) + 1)
      })
    const work = async (_: unknown, i: number) => {
      for (let n = 0; n < 10; n += 1) {
        if (i % 2 === 0) await transfer('a', 'b')
        else await transfer('b', 'a')
      }
    }
    await cluster.run(Promise.all(Array.from({ length: 16 }, work)))
    expect(await cluster.run(client.getMany(['a', 'b']))).toEqual([0, 0])
    expect(attempts).toBeLessThan(2 * 160)
  })
})

test('a transaction that has its turn waits for another one on the same keys: both end', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const read = () => client.transaction(async (t) => [await t.get('a'), await t.get('b')])
    let attempts = 0
    const work = client.transaction(async (t) => {
      attempts += 1
      const before = (await t.get<number>('a')) ?? 0
      if (attempts === 1) await cluster.simulation.sleep(100)
      else expect(await read()).toEqual([1, undefined])
      t.set('a', before + 1)
    })
    await cluster.advance(50)
    await cluster.run(client.increment('a'))
    await cluster.run(work)
    expect([await cluster.run(client.get('a')), attempts]).toEqual([2, 2])
  })
})

test('slow transactions of a client: others with short timeouts commit meanwhile, or end on time', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const count = (pauseMs: number, options = {}) =>
      client.transaction(async (t) => {
        const before = (await t.get<number>('a')) ?? 0
        await cluster.simulation.sleep(pauseMs)
        t.set('a', before + 1)
      }, options)
    const first = [count(100), count(100)]
    await cluster.advance(150)
    const stop = new AbortController()
    const ended = [count(0, { timeoutMs: 100 }), count(0, { signal: stop.signal })].map((each) =>
      each.then(
        () => 'done',
        (error) => error.code,
      ),
    )
    const last = count(0)
    await cluster.advance(1)
    stop.abort()
    expect(await cluster.run(Promise.all(ended))).toEqual(['done', 'CASSIO_ABORTED'])
    await cluster.run(Promise.all([...first, last]))
    expect(await cluster.run(client.get('a'))).toBe(4)
  })
})

test('500 people book 300 seats concurrently through three clients: all are answered in time', async () => {
  await withCluster({ nodes: 3, seed: 23 }, async (cluster) => {
    const names = ['shop0', 'shop1', 'shop2']
    const clients = await Promise.all(names.map((name) => connectClient(cluster, { name })))
    await cluster.run(clients[0]!.set('event/9', { left: 300 }))
    const book = (_: unknown, i: number) =>
      clients[i % 3]!.transaction(async (t) => {
        const event = (await t.get<{ left: number }>('event/9'))!
        if (event.left === 0) return 'full'
        t.set('event/9', { left: event.left - 1 })
        t.set(`ticket/9/${i}`, { of: i })
        return 'booked'
      })
    const ends = await cluster.run(Promise.all(Array.from({ length: 500 }, book)))
    expect(ends.filter((end) => end === 'booked')).toHaveLength(300)
    expect(await cluster.run(clients[0]!.get('event/9'))).toEqual({ left: 0 })
    let tickets = 0
    const count = async () => {
      for await (const _ of clients[1]!.keys({ prefix: 'ticket/9/' })) tickets += 1
    }
    await cluster.run(count())
    expect(tickets).toBe(300)
  })
})
