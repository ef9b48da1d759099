import { RespClient } from '../../../../redis/test/resp-client'
import { connectClient, withCluster } from '../../node/support'
import { partsOf } from './internals'

test('an expired lease: a transaction that still saw it cannot commit after one that did not', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const [slow, quick] = [
      await connectClient(cluster, { name: 'slow' }),
      await connectClient(cluster, { name: 'quick' }),
    ]
    await cluster.run(slow.set('lease', 'slow', { ttlMs: 500 }))
    let calls = 0
    const work = slow.transaction(async (t) => {
      calls += 1
      if ((await t.get('lease')) !== 'slow') return 'lost the lease'
      await cluster.simulation.sleep(3_000)
      t.set('state', 'slow was here')
      return 'had the lease'
    })
    await cluster.advance(2_000)
    // The lease has run out 1.5 s ago, and nobody has changed the state.
    const seen = await cluster.run(
      quick.transaction(async (t) => [await t.get('lease'), await t.get('state')]),
    )
    expect(seen).toEqual([undefined, undefined])
    expect([await cluster.run(work), calls]).toEqual(['lost the lease', 2])
  })
})

test('WATCH: a key that expires before EXEC has changed, as in Redis 7', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await RespClient.dial(cluster)
    const ask = (...words: string[]) => cluster.run(client.ask(...words))
    await ask('SET', 'lock', 'me', 'PX', '200')
    await ask('WATCH', 'lock')
    expect(await ask('GET', 'lock')).toBe('me')
    await cluster.advance(1_000)
    await ask('MULTI')
    await ask('SET', 'state', 'x')
    expect(await ask('EXEC')).toBe(null)
  })
})

test('a transaction that reads and writes 600 keys: fits the limit of 1,024', async () => {
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const work = client.transaction(async (t) => {
      const keys = Array.from({ length: 600 }, (_, i) => `k${i}`)
      await Promise.all(keys.map((key) => t.get(key)))
      for (const key of keys) t.set(key, 1)
      return 'done'
    })
    expect(await cluster.run(work.catch((error) => error.message))).toBe('done')
  })
})

test('a key is set while it is read, and the read fails: the call fails, and nothing else', async () => {
  const unhandled: unknown[] = []
  const note = (error: unknown) => unhandled.push(error)
  process.on('unhandledRejection', note)
  await withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    cluster.kill(1)
    cluster.kill(2)
    await cluster.advance(10_000)
    const work = client.transaction(
      async (t) => {
        const before = t.get('k')
        t.set('k', 1)
        return await before
      },
      { timeoutMs: 1_000 },
    )
    expect(await cluster.run(work.catch((error) => error.code))).toMatch(/^CASSIO_/)
    await new Promise((resolve) => setTimeout(resolve, 50))
  })
  process.off('unhandledRejection', note)
  expect(unhandled).toEqual([])
})

test.each([
  ['alone, while its commit waits in the client', 1, true, 'none', undefined],
  ['in a group whose commit waits in the client', 4, true, 'none', 3],
  ['in a group whose commit has been sent', 4, false, 'unknown', 4],
])('a transaction is aborted %s', async (_, count, isJammed, applied, sum) => {
  await withCluster({ nodes: 1, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster, { inFlightBytesMax: 65_536 })
    const { transactions } = partsOf(cluster, 0)
    const run = transactions.run.bind(transactions)
    transactions.run = (...args: unknown[]) =>
      cluster.simulation.sleep(100).then(() => run(...args))
    const jam = (isDue: boolean) =>
      (isDue ? ['a', 'b'] : []).map((key) =>
        client.transaction((t) => t.set(key, Buffer.alloc(60_000))),
      )
    const stop = new AbortController()
    const large = jam(count === 1)
    const adding = Array.from({ length: count }, (_, i) =>
      client
        .transaction(async (t) => t.set('n', ((await t.get<number>('n')) ?? 0) + 1), {
          signal: i === count - 1 ? stop.signal : undefined,
        })
        .catch((error) => error.applied),
    )
    await cluster.advance(50)
    if (count > 1) {
      // The first transaction commits alone. The others follow as a group.
      large.push(...jam(isJammed))
      await cluster.advance(80)
    }
    stop.abort()
    expect(await cluster.run(Promise.all(adding))).toEqual([...Array(count - 1), applied])
    await cluster.run(Promise.all(large))
    expect(await cluster.run(client.get('n'))).toBe(sum)
  })
})
