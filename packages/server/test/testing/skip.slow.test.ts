import { sleep } from '@cassiopeia/env'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import type { SimulatedCluster } from '../../src'

const HOUR_MS = 3_600_000
const DAY_MS = 24 * HOUR_MS
const YEAR_MS = 365 * DAY_MS

function kill({ simulation }: SimulatedCluster, name: string): void {
  simulation.processes.find((each) => each.name === name)!.kill()
}

describe.each([
  { nodes: 1, stopped: false, ms: DAY_MS },
  { nodes: 3, stopped: false, ms: YEAR_MS },
  { nodes: 3, stopped: true, ms: DAY_MS },
  { nodes: 3, stopped: false, ms: 31_000 },
])('skip: $ms ms, $nodes nodes, one stopped: $stopped', ({ nodes, stopped, ms }) => {
  test('keys and rows expire on time, and a watch goes on', async () => {
    await withCluster({ nodes, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const watch = client.watch({ prefix: 'seen' })[Symbol.asyncIterator]()
      const next = watch.next()
      await cluster.run(async () => {
        await client.cql.execute(
          `CREATE KEYSPACE s WITH replication = {'class': 'SimpleStrategy', 'replication_factor': ${nodes}}`,
        )
        await client.cql.execute('CREATE TABLE s.t (id int PRIMARY KEY)')
        await client.cql.execute(`INSERT INTO s.t (id) VALUES (1) USING TTL ${ms / 1_000 - 1}`)
        await client.set('due', 1, { ttlMs: ms })
        await client.set('later', 2, { ttlMs: ms + 10_000 })
      })
      if (stopped) cluster.kill(0)
      const { nowMs, wallMs } = cluster.simulation
      await cluster.skip(ms)
      expect(cluster.simulation.wallMs - wallMs).toBeCloseTo(ms, 1)
      expect(cluster.simulation.nowMs - nowMs).toBeLessThan(60_000)
      await cluster.run(async () => {
        expect([await client.get('due'), await client.get('later')]).toEqual([undefined, 2])
        expect((await client.cql.execute('SELECT * FROM s.t')).rows).toEqual([])
        if (stopped) await cluster.restart(0)
        await client.set('seen', 3)
        expect((await next).value).toMatchObject({ key: 'seen' })
        await client.disconnect()
      })
      expect(cluster.fatalErrors).toEqual([])
    })
  })

  test('live clients keep their leases and locks, and dead ones lose them', async () => {
    await withCluster({ nodes, seed: 1 }, async (cluster) => {
      const live = await connectClient(cluster)
      const dead = await connectClient(cluster, { name: 'dead' })
      const longMs = Math.min(HOUR_MS, ms - 16_000)
      const onLost = jest.fn()
      if (stopped) cluster.kill(0)
      await cluster.run(async () => {
        for (const ttlMs of [1_000, longMs]) {
          await (await live.lease(`live${ttlMs}`, { ttlMs, onLost })).set(`live/${ttlMs}`, 1)
          await live.coordination.lead(`kept${ttlMs}`, 'live', { ttlMs, onLost })
        }
        await (await dead.lease('dead', { ttlMs: longMs })).set('dead/key', 1)
        await dead.coordination.lead('free', 'dead', { ttlMs: longMs })
        await dead.coordination.lead('awaited', 'dead', { ttlMs: longMs })
      })
      const waiting = live.coordination.lead('awaited', 'live')
      await cluster.advance(100)
      kill(cluster, 'dead')
      await cluster.skip(ms)
      expect(onLost.mock.calls).toEqual([])
      await cluster.run(async () => {
        const keys = ['live/1000', `live/${longMs}`, 'dead/key']
        expect(await Promise.all(keys.map((key) => live.has(key)))).toEqual([true, true, false])
        const leases = (await live.leases()).map(({ name }) => name)
        expect(leases.sort()).toEqual(['live1000', `live${longMs}`].sort())
        const locks = ['kept1000', `kept${longMs}`, 'free', 'awaited']
        const leaders = await Promise.all(locks.map((key) => live.coordination.leader(key)))
        expect(leaders).toEqual(['live', 'live', undefined, 'live'])
        await waiting
        await live.disconnect()
      })
    })
  })
})

test('skip: locks and leases requested during the jump: kept', () =>
  withCluster({ nodes: 3, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    const onLost = jest.fn()
    const request = (name: string) =>
      Promise.all([
        client.coordination.lead(name, 'live', { onLost, waitMs: 0 }),
        client.lease(name, { ttlMs: HOUR_MS, onLost }),
      ])
    const { timers } = cluster.clientPorts()
    const delays = [0, 1, 2, 3, 5, 8, 12, 20, 50]
    const requests = delays.map((ms) => sleep(timers, ms).then(() => request(`${ms}`)))
    await cluster.advance(1)
    await cluster.skip(DAY_MS)
    await cluster.run(async () => {
      await Promise.all(requests)
      for (const ms of delays) expect(await client.coordination.leader(`${ms}`)).toBe('live')
      expect(await client.leases()).toHaveLength(delays.length)
      expect(onLost.mock.calls).toEqual([])
      await client.disconnect()
    })
  }))

test('skip: dead members are removed automatically: live ones stay', async () => {
  await withCluster({ nodes: 4, seed: 1 }, async (cluster) => {
    const client = await connectClient(cluster)
    await cluster.run(cluster.members.ask('change', { removeDeadAfterMs: 600_000 }))
    await cluster.advance(2_000)
    const { epoch } = await cluster.run(client.status())
    await cluster.skip(YEAR_MS)
    const status = await cluster.run(client.status())
    expect([status.epoch, status.automaticChanges ?? []]).toEqual([epoch, []])
    await cluster.run(client.disconnect())
  })
})

test("skip: the program's timers: overdue ones fire once, and a virtual Date follows", async () => {
  await withCluster({ nodes: 1, seed: 1, virtualDate: true }, async (cluster) => {
    const fired: string[] = []
    const beforeMs = await cluster.run(async () => {
      setTimeout(() => fired.push('never'), 2 * DAY_MS).unref()
      setTimeout(() => fired.push('second'), 2 * HOUR_MS)
      setTimeout(() => fired.push('first'), HOUR_MS)
      return Date.now()
    })
    await cluster.skip(DAY_MS)
    expect(fired).toEqual(['first', 'second'])
    expect(await cluster.run(async () => Date.now())).toBe(beforeMs + DAY_MS)
    await expect(cluster.skip(Number.NaN)).rejects.toThrow(RangeError)
  })
})
