import type { SimulatedCluster } from '@cassiopeia/server'
import { seeds } from '../../../../../test/seed'
import { deepOnly, deepTest } from '../../../../../test/tiers'
import type { Answer } from '../../../../redis/test/reply-parser'
import { errorText, RespClient } from '../../../../redis/test/resp-client'
import { withCluster } from '../../node/support'

/** One client writes numbers that rise, others change the time to live of the same key all the while. */
async function raceWithChanges(
  cluster: SimulatedCluster,
  keys: readonly string[],
  writes: number,
  nemesis: (isOver: () => boolean) => Promise<void> = async () => {},
) {
  const { simulation } = cluster
  const random = simulation.random('race')
  const writer = await RespClient.dial(cluster, 0, 'writer')
  const others = await Promise.all(
    [0, 1, 2, 1, 2].map((node, i) => RespClient.dial(cluster, node, `other ${i}`)),
  )
  const commands = [
    ['EXPIRE', 1_000],
    ['EXPIRE', 2_000, 'GT'],
    ['PERSIST'],
    ['GETEX', 'EX', 3_000],
    ['GETEX', 'PERSIST'],
  ] as const
  let isOver = false
  let changes = 0
  const disturb = async (client: RespClient): Promise<void> => {
    while (!isOver) {
      const [name, ...options] = commands[random.below(commands.length)]!
      const answer = await client.ask(name, keys[random.below(keys.length)]!, ...options)
      if (answer !== 0 && !(answer instanceof Error)) changes += 1
    }
  }
  const wrong: unknown[] = []
  /** What each key may be: the last acknowledged value, and those whose outcome is unknown since. */
  const possible = new Map<string, Set<Answer>>(keys.map((key) => [key, new Set([null])]))
  const write = async (): Promise<void> => {
    for (let i = 0; i < writes; i += 1) {
      const key = keys[random.below(keys.length)]!
      if ((await writer.ask('SET', key, i)) === 'OK') possible.set(key, new Set([String(i)]))
      else possible.get(key)!.add(String(i))
      // A pipeline is in order: one of those who change the key may well be asked, too.
      for (const reader of [writer, others[random.below(others.length)]!]) {
        const answer = await reader.ask('GET', key)
        const isRight = answer instanceof Error || possible.get(key)!.has(answer)
        if (!isRight) wrong.push([i, answer, [...possible.get(key)!]])
      }
    }
    isOver = true
  }
  await cluster.run(Promise.all([write(), nemesis(() => isOver), ...others.map(disturb)]))
  return { wrong, changes }
}

describe('resp keyspace', () => {
  deepTest.each(seeds(3))(
    'resp: EXPIRE, PERSIST and GETEX while the key is set: no acknowledged write vanishes (seed %d)',
    async (seed) => {
      await withCluster({ nodes: 3, seed }, async (cluster) => {
        cluster.skewClock(0, -1_000)
        cluster.skewClock(2, 1_000)
        const writes = 150
        const { wrong, changes } = await raceWithChanges(cluster, ['a', 'b'], writes)
        expect(wrong).toEqual([])
        expect(changes).toBeGreaterThan(100)
      })
    },
  )

  deepTest.each(seeds(6))(
    'resp: the same while links are cut, a node stops for a while, and repairs continue (seed %d)',
    async (seed) => {
      const node = { repairIntervalMs: 5_000, partitionBits: 10, respTimeoutMs: 1_000 }
      await withCluster({ nodes: 3, seed, node }, async (cluster) => {
        const random = cluster.simulation.random('nemesis')
        const { timers } = cluster.clientPorts('nemesis')
        const pause = (ms: number) => new Promise<void>((resolve) => timers.after(ms, resolve))
        const { wrong, changes } = await raceWithChanges(cluster, ['a'], 100, async (isOver) => {
          while (!isOver()) {
            await pause(random.below(1_000))
            // The writer's own node stays with the majority: it is to get on.
            const victim = 1 + random.below(2)
            if (random.chance(0.5)) cluster.partition([[0, 3 - victim], [victim]])
            else cluster.pause(victim)
            await pause(random.below(3_000))
            cluster.heal()
            for (const paused of [1, 2]) cluster.resume(paused)
          }
        })
        expect(wrong).toEqual([])
        expect(changes).toBeGreaterThan(100)
      })
    },
  )

  deepTest(
    'resp: keys that replicas have agreed on long ago: their expiry can be changed',
    async () => {
      const node = { repairIntervalMs: 1_000, repairLagMs: 1_000, partitionBits: 10 }
      await withCluster({ nodes: 3, seed: 4, node }, async (cluster) => {
        const client = await RespClient.dial(cluster)
        await cluster.run(client.ask('MSET', 'a', 1, 'b', 2))
        await cluster.advance(60_000)
        const [verified] = [0, 1, 2].map((i) => cluster.node(i).counters.partitionsProven)
        expect(verified).toBeGreaterThan(0)
        expect(await cluster.run(client.ask('EXPIRE', 'a', 100))).toBe(1)
        expect(await cluster.run(client.ask('TTL', 'a'))).toBe(100)
        expect(await cluster.run(client.ask('GETDEL', 'b'))).toBe('2')
        expect(await cluster.run(client.ask('GET', 'b'))).toBeNull()
        expect(await cluster.run(client.ask('SET', 'b', 3))).toBe('OK')
        expect(await cluster.run(client.ask('GET', 'b'))).toBe('3')
      })
    },
  )

  test.each([1, ...deepOnly(2)])(
    'resp: a node is paused for long during EXPIRE: the old value does not overwrite a new one (seed %d)',
    async (seed) => {
      const node = { respTimeoutMs: 60_000 }
      await withCluster({ nodes: 3, seed, node }, async (cluster) => {
        const slow = await RespClient.dial(cluster, 0, 'slow')
        const quick = await RespClient.dial(cluster, 1, 'quick')
        await cluster.run(slow.ask('SET', 'k', 'old'))
        // Whoever says nothing at first is put out.
        await cluster.run(quick.ask('PING'))
        await cluster.advance(20_000)
        const changed = slow.ask('EXPIRE', 'k', 1_000)
        // Somewhere between its read and its write.
        await cluster.advance(cluster.simulation.random('moment').unit() * 4)
        cluster.pause(0)
        await cluster.advance(30_000)
        expect(await cluster.run(quick.ask('SET', 'k', 'new'))).toBe('OK')
        await cluster.advance(15_000)
        cluster.resume(0)
        await cluster.run(changed)
        expect(await cluster.run(quick.ask('GET', 'k'))).toBe('new')
      })
    },
  )

  test('resp: EXPIRE at ONE on a node that has missed a write: does not bring back the old value', async () => {
    const node = { hintBytesMax: 0, antiEntropy: false, readRepairPercent: 0 }
    await withCluster({ nodes: 3, seed: 6, node }, async (cluster) => {
      const client = await RespClient.dial(cluster, 1)
      await cluster.run(client.ask('CASSIO.CONSISTENCY', 'ALL'))
      await cluster.run(client.ask('SET', 'k', 'old'))
      await cluster.run(client.ask('CASSIO.CONSISTENCY', 'QUORUM'))
      cluster.kill(0)
      expect(await cluster.run(client.ask('SET', 'k', 'new'))).toBe('OK')
      await cluster.run(cluster.restart(0))
      await cluster.advance(30_000)
      const behind = await RespClient.dial(cluster, 0)
      await cluster.run(behind.ask('CASSIO.CONSISTENCY', 'ONE'))
      expect(await cluster.run(behind.ask('GET', 'k'))).toBe('old')
      expect(await cluster.run(behind.ask('EXPIRE', 'k', 1_000))).toBe(1)
      expect(await cluster.run(client.ask('GET', 'k'))).toBe('new')
    })
  })

  test('resp: with too few replicas: errors in the form of Redis, with the code', async () => {
    await withCluster({ nodes: 3, seed: 5 }, async (cluster) => {
      const client = await RespClient.dial(cluster)
      await cluster.run(client.ask('SET', 'k', 'v'))
      cluster.kill(1)
      cluster.kill(2)
      await cluster.advance(5_000)
      for (const command of [
        ['GET', 'k'],
        ['SET', 'k', 'v'],
        ['EXPIRE', 'k', 5],
        ['MGET', 'k', 'l'],
      ]) {
        const answer = errorText(await cluster.run(client.ask(...command)))
        expect(answer).toMatch(/^CLUSTERDOWN CASSIO_UNAVAILABLE 1 of 3 replicas are live, 2 are /)
      }
      const many = errorText(await cluster.run(client.ask('MSET', 'k', 1, 'l', 2)))
      expect(many).not.toMatch(/may have been applied|keys are set/)
      expect(await cluster.run(client.ask('CASSIO.CONSISTENCY', 'ONE'))).toBe('OK')
      expect(await cluster.run(client.ask('GET', 'k'))).toBe('v')
    })
  })
})
