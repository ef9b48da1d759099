import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { chooseSeed, testSeeds } from '../../seed'
import { byTier, deepOnly } from '../../tiers'
import { type Door, HTTP, PoolDoor, REDIS, sdkDoor, VALUE } from './doors'
import { Load, timeOf } from './open-loop'

/** With processors this much slower, three nodes take 1,000 to 2,000 requests a second. */
const SLOW = 100
const NODES = [0, 1, 2]
/** More than the nodes serve in half a second, so that they have to refuse some. */
const CONNECTIONS = 900
/** In the first second the SDK sends 10,000 calls, most of which these nodes must refuse. */
const LOAD_MS = 4_000

const DOORS: Record<string, (cluster: SimulatedCluster) => Door | Promise<Door>> = {
  'writes of the SDK': (cluster) => sdkDoor(cluster, (client, key) => client.set(key, VALUE)),
  'reads of the SDK': (cluster) => sdkDoor(cluster, (client, key) => client.get(key)),
  'increments of the SDK': (cluster) => sdkDoor(cluster, (client, key) => client.increment(key)),
  Redis: (cluster) => new PoolDoor(cluster, REDIS, { connections: CONNECTIONS }),
  HTTP: (cluster) => new PoolDoor(cluster, HTTP, { connections: CONNECTIONS }),
}

/** Slows the nodes down, and measures how much they can take. */
async function prepare(cluster: SimulatedCluster, door: Door, workers = 150) {
  const load = new Load(cluster, door)
  await load.burst(door instanceof PoolDoor ? CONNECTIONS : 1)
  await load.offer(200, 300)
  for (const node of NODES) cluster.slowDown(node, SLOW)
  const maximum = await load.maximum(workers, 1_500)
  await load.offer(maximum / 10, 500)
  await load.settle()
  load.calls.length = 0
  return { load, maximum }
}

const CASES: readonly (readonly [door: string, times: number, seeds?: number])[] = [
  ['writes of the SDK', 2],
  ['writes of the SDK', 10, byTier(1, 6)],
  ...deepOnly(['reads of the SDK', 10], ['increments of the SDK', 10]),
  ['Redis', 2],
  ...deepOnly(['Redis', 10]),
  ['HTTP', 10, byTier(1, 6)],
  ...deepOnly(['HTTP', 2]),
]

/** Reads the keys of refused writes. @returns those that have a value. */
async function appliedOf(cluster: SimulatedCluster, load: Load): Promise<string[]> {
  for (const node of NODES) cluster.slowDown(node, 0)
  const applied: string[] = []
  const reader = await sdkDoor(cluster, async (client, key) => {
    if ((await client.get(key)) !== undefined) applied.push(key)
  })
  // Those that nodes have refused took longest.
  const refused = load.with('refused').filter((call) => call.endMs - call.startMs > 100)
  for (const { key } of refused.slice(0, 300)) await cluster.run(reader.call(key))
  return applied
}

describe('overload', () => {
  for (const [name, times, seeds = 1] of CASES) {
    const title = `overload: ${name} at ${times} times the maximum: 80 % of it is done, the rest refused, and it ends`
    testSeeds(title, seeds, async (seed) => {
      const cluster = await startCluster({ simulated: true, seed })
      const door = await DOORS[name]!(cluster)
      const { load, maximum } = await prepare(cluster, door)
      const startMs = load.nowMs
      await load.offer(times * maximum, LOAD_MS)
      const endMs = load.nowMs
      await load.offer(maximum / 4, 1_500)
      await load.settle()

      expect(load.with('failed').length).toBe(0)
      expect(timeOf(load.with('refused'), 0.5)).toBeLessThan(600)
      expect(timeOf(load.with('ok'), 0.5)).toBeLessThan(1_000)
      if (door instanceof PoolDoor) expect(door.refusedByNodes).toBeGreaterThan(0)
      const after = load.calls.filter((call) => call.startMs >= endMs + 1_000)
      expect(after.filter(({ outcome }) => outcome !== 'ok')).toEqual([])
      expect(timeOf(after, 0.99)).toBeLessThan(200)
      if (!name.startsWith('reads')) expect(await appliedOf(cluster, load)).toEqual([])

      // By HTTP this is close: no request ends in the half second in which all connections begin.
      expect(load.goodput(startMs, endMs) / maximum).toBeGreaterThan(0.8)
      expect(timeOf(load.with('refused'), 1)).toBeLessThan(2_000)
    })
  }

  testSeeds(
    'overload: deep pipelines of Redis clients: all is done, and another client is served meanwhile',
    byTier(1, 3),
    async (seed) => {
      const cluster = await startCluster({ simulated: true, seed })
      const door = new PoolDoor(cluster, REDIS, { connections: 45, depth: 256 })
      const { load, maximum } = await prepare(cluster, door, 600)
      const other = new Load(cluster, await DOORS['writes of the SDK']!(cluster))
      const startMs = load.nowMs
      await load.offer(10 * maximum, 1_000)
      await other.offer(20, 2_000)
      await load.settle()
      await other.settle()

      expect([load.with('failed').length, door.refusedByNodes]).toEqual([0, 0])
      expect(load.goodput(startMs, load.nowMs) / maximum).toBeGreaterThan(0.8)
      expect(other.with('ok').length).toBe(40)
      // The pipelines hold ten seconds of work. 24 seeds gave 320 to 740 ms.
      expect(timeOf(other.calls, 0.9)).toBeLessThan(1_000)
    },
  )

  test.each(['writes of the SDK', 'Redis', ...deepOnly('increments of the SDK')])(
    'overload: a burst of %s that takes seconds: nothing is refused',
    async (name) => {
      const cluster = await startCluster({ simulated: true, seed: chooseSeed() })
      const { load, maximum } = await prepare(cluster, await DOORS[name]!(cluster))
      const calls = name === 'Redis' ? CONNECTIONS : Math.round(2.5 * maximum)
      await load.burst(calls)
      expect(load.with('ok').length).toBe(calls)
    },
  )
})
