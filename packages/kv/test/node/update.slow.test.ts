import type { CassioClient, Transaction } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, failure, withCluster } from './support'

function connect(cluster: SimulatedCluster, count: number): Promise<CassioClient[]> {
  const names = Array.from({ length: count }, (_, i) => `client-${i}`)
  return Promise.all(names.map((name) => connectClient(cluster, { name })))
}

function upTo(count: number): number[] {
  return Array.from({ length: count }, (_, i) => i + 1)
}

function nowMs(cluster: SimulatedCluster): number {
  return cluster.clientPorts('clock').clock.monotonicMs()
}

describe('update', () => {
  it.each([1, 3])(
    '400 concurrent updates through %s clients: all succeed in order, within the default time',
    async (count) => {
      await withCluster({ nodes: 3, seed: 60 + count }, async (cluster) => {
        const clients = await connect(cluster, count)
        const add = (client: CassioClient) => client.update<number>('n', (n = 0) => n + 1)
        const sums = await cluster.run(Promise.all(upTo(400).map((i) => add(clients[i % count]!))))
        expect(sums.toSorted((a, b) => a! - b!)).toEqual(upTo(400))
        expect(await cluster.run(clients[0]!.get('n'))).toBe(400)
      })
    },
  )

  it('functions that also call the cluster: 150 concurrent updates succeed', async () => {
    await withCluster({ nodes: 3, seed: 70 }, async (cluster) => {
      const [client] = await connect(cluster, 1)
      await cluster.run(client!.set('price', 2))
      const pay = () =>
        client!.update<number>('sum', async (sum = 0) => {
          await cluster.simulation.sleep(5)
          return sum + (await client!.get<number>('price'))!
        })
      await cluster.run(Promise.all(upTo(150).map(pay)))
      expect(await cluster.run(client!.get('sum'))).toBe(300)
    })
  })

  it('a function throws or changes nothing: that counts only for a value that really existed', async () => {
    await withCluster({ nodes: 3, seed: 64 }, async (cluster) => {
      const clients = await connect(cluster, 3)
      await cluster.run(clients[0]!.set('seats', { left: 20 }, { ttlMs: 600_000 }))
      const book = (i: number) =>
        clients[i % 3]!.update<{ left: number }>('seats', (seats) => {
          if (seats!.left === 0) {
            if (i % 2 === 0) return undefined
            throw new Error('sold out')
          }
          // Changed in place: what others find must not change with it.
          seats!.left -= 1
          return seats
        })
      const all = await cluster.run(Promise.allSettled(upTo(60).map(book)))
      const left = all.map((each) => (each.status === 'fulfilled' ? each.value!.left : -1))
      expect(new Set(left.filter((n) => n > 0))).toEqual(new Set(upTo(19)))
      expect(left.filter((n) => n > 0)).toHaveLength(19)
      const thrown = all.flatMap((each) => (each.status === 'rejected' ? each.reason.message : []))
      expect(new Set(thrown)).toEqual(new Set(['sold out']))
      expect(await cluster.run(clients[0]!.get('seats'))).toEqual({ left: 0 })
      expect(await cluster.run(clients[0]!.ttl('seats'))).toBeLessThan(600_001)
    })
  })

  it('timeoutMs: covers the whole call, and nothing is applied after it', async () => {
    await withCluster({ nodes: 3, seed: 65 }, async (cluster) => {
      const [client, other] = await connect(cluster, 2)
      const { sleep } = cluster.simulation
      const slowly = (ms: number, timeoutMs?: number) =>
        client!.update(
          'n',
          async () => {
            await sleep.call(cluster.simulation, ms)
            return ms
          },
          timeoutMs === undefined ? {} : { timeoutMs },
        )
      let beganMs = nowMs(cluster)
      const late = await cluster.run(failure(slowly(2_000, 500)))
      expect(late).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'none' })
      expect(nowMs(cluster) - beganMs).toBeLessThan(600)
      await cluster.advance(3_000)
      expect(await cluster.run(other!.get('n'))).toBeUndefined()
      // Programs without a limit of their own may have functions that take longer than a request.
      expect(await cluster.run(slowly(7_000))).toBe(7_000)

      for (const node of [0, 1, 2]) cluster.pause(node)
      beganMs = nowMs(cluster)
      const calls = upTo(3).map((i) =>
        failure(client!.update('n', () => i, { timeoutMs: i * 200 })),
      )
      const errors = await cluster.run(Promise.all(calls))
      expect(errors.map(({ applied }) => applied)).toEqual(['none', 'none', 'none'])
      expect(nowMs(cluster) - beganMs).toBeLessThan(700)
      for (const node of [0, 1, 2]) cluster.resume(node)
      const aborter = new AbortController()
      const aborted = failure(client!.update('n', () => new Promise(() => {}), aborter))
      await cluster.advance(50)
      aborter.abort()
      expect(await cluster.run(aborted)).toMatchObject({ code: 'CASSIO_ABORTED', applied: 'none' })
    })
  })

  it('a call with a short timeout: does not fail concurrent calls with longer ones', async () => {
    await withCluster({ nodes: 3, seed: 71 }, async (cluster) => {
      const [client] = await connect(cluster, 1)
      cluster.partition([
        [0, 'client-0'],
        [1, 2],
      ])
      await cluster.advance(2_000)
      const add = (i: number, options = {}) =>
        client!.update<number>(`n${i}`, (n = 0) => n + 1, options)
      const short = upTo(20).map((i) => failure(add(i, { timeoutMs: 20 + i })))
      const long = upTo(20).map((i) => add(i))
      await cluster.run(Promise.all(short))
      cluster.heal()
      expect(await cluster.run(Promise.all(long))).toEqual(upTo(20).map(() => 1))
    })
  })

  it('a value that cannot be read: nothing is applied', async () => {
    await withCluster({ nodes: 3, seed: 72 }, async (cluster) => {
      const [client] = await connect(cluster, 1)
      for (const node of [1, 2]) cluster.kill(node)
      const outcomes = upTo(20).map(async (i) => {
        const options = { timeoutMs: 20 * i }
        const update = await failure(client!.update(`n${i}`, () => i, options))
        const body = async (t: Transaction) => t.set(`n${i}`, await t.get(`m${i}`))
        const transaction = await failure(client!.transaction(body, options))
        return [update.applied, update.operation, transaction.applied, transaction.operation]
      })
      const all = (await cluster.run(Promise.all(outcomes))).flat()
      expect(new Set(all)).toEqual(new Set(['none', undefined]))
    })
  })

  it('nodes fail and return: a success counts once, and a failure at most once', async () => {
    await withCluster({ nodes: 3, seed: 68 }, async (cluster) => {
      const clients = await connect(cluster, 3)
      const counts = { done: 0, unknown: 0 }
      const work = clients.map(async (client) => {
        for (let round = 0; round < 12; round += 1) {
          const add = () => client.update<number>('n', (n = 0) => n + 1, { timeoutMs: 1_500 })
          for (const each of await Promise.allSettled(upTo(5).map(add))) {
            if (each.status === 'fulfilled') counts.done += 1
            else if (each.reason.applied !== 'none') counts.unknown += 1
          }
          await cluster.simulation.sleep(100)
        }
      })
      const faults = async () => {
        for (const node of [0, 1, 2]) {
          await cluster.simulation.sleep(150)
          cluster.kill(node)
          await cluster.simulation.sleep(700)
          await cluster.restart(node)
        }
        cluster.partition([
          [0, 'client-0'],
          [1, 2, 'client-1', 'client-2'],
        ])
        await cluster.simulation.sleep(2_000)
        cluster.heal()
      }
      await cluster.run(Promise.all([...work, faults()]))
      await cluster.advance(2_000)
      const value = (await cluster.run(clients[1]!.get<number>('n', { consistency: 'SERIAL' })))!
      expect(counts.done).toBeGreaterThan(60)
      expect(value).toBeGreaterThanOrEqual(counts.done)
      expect(value).toBeLessThanOrEqual(counts.done + counts.unknown)
    })
  })

  it('a slow function, and one that changes the other key: block no other update', async () => {
    await withCluster({ nodes: 3, seed: 66 }, async (cluster) => {
      const [client] = await connect(cluster, 1)
      const slow = client!.update<number>('a', async (n = 0) => {
        await cluster.simulation.sleep(1_000)
        return n + 1_000
      })
      await cluster.advance(5)
      const beganMs = nowMs(cluster)
      const quick = upTo(50).map(() => client!.update<number>('a', (n = 0) => n + 1))
      await cluster.run(Promise.all(quick))
      expect(nowMs(cluster) - beganMs).toBeLessThan(200)
      await cluster.run(slow)
      expect(await cluster.run(client!.get('a'))).toBe(1_050)

      const both = ['a', 'b'].map((key, i) =>
        client!.update<number>(key, async (n = 0) => {
          await client!.update<number>(['b', 'a'][i]!, (m = 0) => m + 1)
          return n + 1
        }),
      )
      await cluster.run(Promise.all(both))
    })
  })

  it('more at once than inFlightMax: refused', async () => {
    await withCluster({ nodes: 1, seed: 69 }, async (cluster) => {
      const client = await connectClient(cluster, { inFlightMax: 10 })
      const calls = upTo(12).map(() => client.update<number>('n', (n = 0) => n + 1))
      const all = await cluster.run(Promise.allSettled(calls))
      const refused = all.filter(({ status }) => status === 'rejected')
      expect(refused).toHaveLength(2)
      expect(refused[0]).toMatchObject({ reason: { code: 'CASSIO_OVERLOADED', applied: 'none' } })
      expect(await cluster.run(client.get('n'))).toBe(10)
    })
  })

  it('a value that a node refuses: only its own call fails', async () => {
    await withCluster({ nodes: 3, seed: 67, node: { valueBytesMax: 4_096 } }, async (cluster) => {
      const [client] = await connect(cluster, 1)
      const add = (text: string) => client!.update<string>('text', (old = '') => old + text)
      const calls = ['a', 'b', 'x'.repeat(5_000), 'c'].map(add)
      const all = await cluster.run(Promise.allSettled(calls))
      expect(all.map(({ status }) => status)).toEqual([
        'fulfilled',
        'fulfilled',
        'rejected',
        'fulfilled',
      ])
      expect(all[2]).toMatchObject({ reason: { code: 'CASSIO_VALUE_TOO_LARGE' } })
      expect(await cluster.run(client!.get('text'))).toBe('abc')
    })
  })
})
