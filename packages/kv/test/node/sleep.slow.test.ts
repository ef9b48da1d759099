import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from './support'

const HOUR_MS = 3_600_000
const CLOCKS = ['both', 'wall'] as const

async function sleep(cluster: SimulatedCluster, ms: number, clocks: 'both' | 'wall') {
  cluster.suspend(clocks)
  await cluster.advance(ms)
  cluster.wake()
}

function timeOf(stamp: string | undefined): number {
  return Number.parseInt(stamp!, 10)
}

describe.each(CLOCKS)('sleep, counted by clocks: %s', (clocks) => {
  test.each([1, 3])('sleep: %d nodes: the first calls of each kind succeed', async (nodes) => {
    await withCluster({ nodes, seed: 1 }, async (cluster) => {
      const client = await connectClient(cluster)
      const { clock } = cluster.clientPorts('watch')
      for (const [index, ms] of [HOUR_MS, 20_000, 480_000, 48 * HOUR_MS].entries()) {
        await cluster.advance(700)
        await sleep(cluster, ms, clocks)
        const wokeMs = clock.wallMs()
        const calls = Promise.all([
          client.increment('n'),
          client.set('plain', index),
          client.listAt('list').push('item'),
          client.transaction((transaction) => transaction.set('whole', index)),
          client.get('unwritten'),
        ])
        const [count, { stamp }, length] = await cluster.run(calls)
        expect([count, length]).toEqual([index + 1, index + 1])
        // Neither as old as the sleep, nor ahead by a share of it.
        expect(Math.abs(timeOf(stamp) - wokeMs)).toBeLessThan(2_000)
        const counter = await cluster.run(client.getEntry('n'))
        expect(Math.abs(timeOf(counter!.stamp) - wokeMs)).toBeLessThan(2_000)
      }
      await cluster.run(client.disconnect())
    })
  })
})

describe('an idle node', () => {
  const tuning = { 'clock.rest-after-ms': 5_000 }

  test('rest: no writes: the disk is not used; the next stamp has the present time', async () => {
    await withCluster({ nodes: 3, seed: 1, tuning }, async (cluster) => {
      const client = await connectClient(cluster)
      await cluster.run(client.set('k', 1))
      await cluster.advance(8_000)
      const reserved = () =>
        cluster.run(Promise.all([0, 1, 2].map((i) => reservationOf(cluster, i))))
      const before = await reserved()
      await cluster.advance(8_000)
      expect(await reserved()).toEqual(before)
      const nowMs = cluster.clientPorts('watch').clock.wallMs()
      const { stamp } = await cluster.run(client.set('k', 2))
      expect(timeOf(stamp)).toBeGreaterThanOrEqual(nowMs)
      expect(await cluster.run(client.increment('n'))).toBe(1)
      expect(await reserved()).not.toEqual(before)
      await cluster.run(client.disconnect())
    })
  })

  test('rest: a power cut, and a clock that is set back: stamps still rise', async () => {
    await withCluster({ nodes: 1, seed: 1, tuning }, async (cluster) => {
      const client = await connectClient(cluster)
      let last = ''
      for (const afterWriteMs of [0, 8_000]) {
        await cluster.advance(8_000)
        const first = await cluster.run(client.set('k', 1))
        await cluster.advance(afterWriteMs)
        cluster.powerCut(0)
        cluster.skewClock(0, -60_000)
        await cluster.run(cluster.restart(0))
        const second = await cluster.run(client.set('k', 2))
        expect(last < first.stamp! && first.stamp! < second.stamp!).toBe(true)
        last = second.stamp!
      }
      await cluster.run(client.disconnect())
    })
  })
})

async function reservationOf(cluster: SimulatedCluster, index: number): Promise<string> {
  const { disk } = cluster.machine(index).ports
  return (await disk.readFile('/data/clock.entries')).toString('hex')
}
