import type { CassioClient } from '@cassiopeia/client'
import type { CassioError } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, failure, withCluster } from './support'

async function expectLimits(cluster: SimulatedCluster, clients: CassioClient[]): Promise<void> {
  // Ten visits in five seconds.
  const visit = (client: CassioClient) =>
    client.increment('visits:ada', 1, { ttlMs: 5_000, max: 10 })
  const together = () =>
    cluster.run(Promise.all(Array.from({ length: 15 }, (_, i) => visit(clients[i % 3]!))))
  const rising = (sums: unknown[]) => sums.filter((sum) => sum !== undefined).toSorted()
  const ten = Array.from({ length: 10 }, (_, i) => i + 1).toSorted()
  expect(rising(await together())).toEqual(ten)
  await cluster.advance(2_500)
  // Whoever is refused, or comes in between, does not lengthen the window.
  expect(rising(await together())).toEqual([])
  await cluster.advance(3_000)
  expect(rising(await together())).toEqual(ten)

  await cluster.run(clients[0]!.set('seats', 7))
  const booked = await cluster.run(
    Promise.all(
      Array.from({ length: 12 }, (_, i) => clients[i % 3]!.increment('seats', -1, { min: 0 })),
    ),
  )
  expect(booked.toSorted()).toEqual([0, 1, 2, 3, 4, 5, 6, ...Array(5).fill(undefined)])
  expect(await cluster.run(clients[0]!.get('seats'))).toBe(0)
}

function connectThree(cluster: SimulatedCluster): Promise<CassioClient[]> {
  return Promise.all(['a', 'b', 'c'].map((name) => connectClient(cluster, { name })))
}

describe('increment', () => {
  it('ttlMs, min, max: a rate limiter and a stock hold', async () => {
    await withCluster({ nodes: 3, seed: 40 }, async (cluster) => {
      await expectLimits(cluster, await connectThree(cluster))
    })
  })

  it.each([
    [1_000, 1],
    [1_500, 3],
  ])('%s concurrent, replicas: %s: all succeed', async (count, nodes) => {
    await withCluster({ nodes, seed: 53 }, async (cluster) => {
      const client = await connectClient(cluster)
      const calls = Array.from({ length: count }, () => client.increment('n'))
      await cluster.run(Promise.all(calls))
      expect(await cluster.run(client.get('n'))).toBe(count)
    })
  })

  it('more calls than a replica accepts, while no node is reachable: the error is not overload', async () => {
    await withCluster({ nodes: 1, seed: 54 }, async (cluster) => {
      const client = await connectClient(cluster)
      cluster.kill(0)
      await cluster.advance(100)
      const calls = Array.from({ length: 300 }, () => failure(client.increment('n')))
      const errors = await cluster.run(Promise.all(calls))
      expect(new Set(errors.map(({ code }) => code))).toEqual(new Set(['CASSIO_CONNECTION']))
    })
  })

  it('nodes fail and return: a stock is sold once, and never oversold', async () => {
    await withCluster({ nodes: 3, seed: 52 }, async (cluster) => {
      const clients = await connectThree(cluster)
      await cluster.run(clients[0]!.set('stock', 150))
      const counts = { done: 0, refused: 0, unknown: 0 }
      const work = clients.map(async (client) => {
        for (let i = 0; i < 100; i += 1) {
          try {
            const left = await client.increment('stock', -1, { min: 0, timeoutMs: 1_000 })
            if (left === undefined) counts.refused += 1
            else counts.done += 1
          } catch (error) {
            if ((error as CassioError).applied !== 'none') counts.unknown += 1
          }
          await cluster.simulation.sleep(15)
        }
      })
      const faults = async () => {
        for (const node of [0, 1, 2]) {
          await cluster.simulation.sleep(100)
          cluster.kill(node)
          await cluster.simulation.sleep(400)
          await cluster.restart(node)
        }
      }
      await cluster.run(Promise.all([...work, faults()]))
      await cluster.advance(2_000)
      const left = (await cluster.run(clients[1]!.get<number>('stock', { consistency: 'SERIAL' })))!
      expect(counts.refused).toBeGreaterThan(0)
      expect(left).toBe(0)
      expect(counts.done).toBeLessThanOrEqual(150)
      expect(counts.done + counts.unknown).toBeGreaterThanOrEqual(150)
    })
  })

  it('ttlMs: starts at the first increment; a number gets an expiry only if it has none', async () => {
    await withCluster({ nodes: 1, seed: 50 }, async (cluster) => {
      const client = await connectClient(cluster)
      const add = (options: object) => cluster.run(client.increment('n', 1, options))
      const left = () => cluster.run(client.ttl('n'))
      expect(await add({ ttlMs: 10_000 })).toBe(1)
      await cluster.advance(4_000)
      expect(await add({ ttlMs: 10_000 })).toBe(2)
      expect(await add({})).toBe(3)
      expect(await left()).toBeLessThanOrEqual(6_000)
      await cluster.advance(6_000)
      expect(await add({})).toBe(1)
      expect(await left()).toBe(Number.POSITIVE_INFINITY)
      // Versions without ttlMs left counters that never expire.
      expect(await add({ ttlMs: 1_000 })).toBe(2)
      expect(await left()).toBeLessThanOrEqual(1_000)
      await cluster.advance(1_000)
      const expiresAtMs = cluster.simulation.process('clock').ports.clock.wallMs() + 3_000
      expect(await add({ expiresAtMs })).toBe(1)
      expect((await cluster.run(client.getEntry('n')))!.expiresAtMs).toBe(expiresAtMs)
    })
  })

  it('wrong options: refused', async () => {
    await withCluster({ nodes: 1, seed: 51 }, async (cluster) => {
      const client = await connectClient(cluster)
      for (const wrong of [{ min: 0.5 }, { max: '7' }, { min: 2, max: 1 }, { ttlMs: 0 }]) {
        const call = client.increment('n', 1, wrong as never)
        expect(await failure(call)).toBeInstanceOf(RangeError)
      }
    })
  })
})
