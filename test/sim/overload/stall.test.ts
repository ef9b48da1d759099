import type { ClientOptions } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { DeadlineWheel } from '../../../packages/kv/src/replication/coordinator/deadline-wheel'
import { chooseSeed, testSeeds } from '../../seed'
import { byTier } from '../../tiers'
import { sdkDoor } from './doors'
import { Load, timeOf } from './open-loop'

const NODES = [0, 1, 2]
const WRITES = 2_000
const STALL_MS = 600
/** A node gives a write up a second after the deadline of its attempt. The client must repeat it. */
const GIVEN_UP_MS = 250 + 1_000
const VALUE = 'x'.repeat(400)

/** Begins a stall of all nodes. It ends by itself. */
type Stall = (cluster: SimulatedCluster) => void

function pause(afterMs: number): Stall {
  return (cluster) => {
    const { simulation } = cluster
    for (const node of NODES) {
      simulation.at(simulation.nowMs + afterMs, () => cluster.pause(node))
      // The nodes do not come back at the same moment.
      simulation.at(simulation.nowMs + afterMs + STALL_MS + 30 * node, () => cluster.resume(node))
    }
  }
}

function pauseAllButFirst(cluster: SimulatedCluster, forMs: number): void {
  for (const node of [1, 2]) {
    cluster.pause(node)
    cluster.simulation.at(cluster.simulation.nowMs + forMs, () => cluster.resume(node))
  }
}

const STALLS: Record<string, Stall> = {
  'processes stop before the writes arrive': pause(0),
  'processes stop in the middle of the writes': pause(15),
  'disks stall': ({ simulation }) => {
    for (const { disk } of simulation.processes) {
      disk.faults.slowFactor = 1_000
      simulation.at(simulation.nowMs + STALL_MS / 2, () => disk.faults.clear())
    }
  },
}

async function start(options: Partial<ClientOptions> = {}, seed = chooseSeed()) {
  const cluster = await startCluster({ simulated: true, seed })
  const door = await sdkDoor(cluster, (client, key) => client.set(key, VALUE), options)
  const load = new Load(cluster, door)
  for (const node of NODES) cluster.slowDown(node, 5)
  await load.offer(200, 1_000)
  await load.settle()
  load.calls.length = 0
  return { cluster, load }
}

/** Measures a burst of writes that meets the stall: all nodes' processor time, and its length. */
async function costOf(
  stall: Stall,
  options: Partial<ClientOptions>,
  seed: number,
): Promise<{ usedMs: number; longestMs: number }> {
  const { cluster, load } = await start(options, seed)
  const usedMs = () =>
    NODES.reduce((sum, node) => sum + cluster.machine(node).ports.usage!.loopActiveMs(), 0)
  const beforeMs = usedMs()
  stall(cluster)
  await load.burst(WRITES)
  expect(load.with('ok').length).toBe(WRITES)
  expect(timeOf(load.calls, 1)).toBeGreaterThan(300)
  return { usedMs: usedMs() - beforeMs, longestMs: timeOf(load.calls, 1) }
}

afterEach(() => jest.restoreAllMocks())

describe('stall', () => {
  for (const [name, stall] of Object.entries(STALLS)) {
    const title = `stall: ${name}: the writes cost little more than with a client that just waits`
    testSeeds(title, byTier(1, 6), async (seed) => {
      const patient = await costOf(stall, { attemptTimeoutMs: 5_000 }, seed)
      const { usedMs } = await costOf(stall, {}, seed)
      // A slow disk draws its delays, and for some seeds they are that long.
      if (patient.longestMs < GIVEN_UP_MS) expect(usedMs / patient.usedMs).toBeLessThan(1.5)
    })
  }

  test('stall: the replicas answer after the first attempt: no write times out', async () => {
    const { cluster, load } = await start()
    pauseAllButFirst(cluster, STALL_MS)
    await load.burst(60)
    expect(load.with('ok').length).toBe(60)
    expect(timeOf(load.calls, 1)).toBeGreaterThan(300)
    expect(cluster.node(0).coordinator.shared.counters.timeouts).toBe(0)
  })

  test('stall: late operations are watched again during a tick: one timer ticks', async () => {
    const { cluster, load } = await start()
    const { mock } = jest.spyOn(DeadlineWheel.prototype, 'advance')
    pauseAllButFirst(cluster, GIVEN_UP_MS)
    await load.burst(60)
    for (const wheel of new Set(mock.contexts)) {
      const ticks = mock.calls.filter((_, i) => mock.contexts[i] === wheel).map(([nowMs]) => nowMs)
      const gaps = ticks.slice(1).map((nowMs, i) => nowMs - ticks[i]!)
      expect(Math.min(...gaps)).toBeGreaterThan(1)
    }
    expect(mock.calls.length).toBeGreaterThan(10)
  })

  test.each<[string, Stall]>([
    ['stops', (cluster) => cluster.pause(0)],
    ['loses its power', (cluster) => cluster.powerCut(0)],
    ['is cut off from the other nodes', (cluster) => cluster.partition([[0], [1, 2]])],
  ])('stall: one node %s: its writes go to the others after one attempt', async (_, harm) => {
    for (const writes of [3, 60]) {
      const { cluster, load } = await start()
      harm(cluster)
      await load.burst(writes)
      expect(load.with('ok').length).toBe(writes)
      expect(timeOf(load.calls, 1)).toBeGreaterThan(250)
      expect(timeOf(load.calls, 1)).toBeLessThan(350)
    }
  })

  test('stall: all nodes stop, and one never comes back: its writes go to the others', async () => {
    const { cluster, load } = await start()
    const { simulation } = cluster
    for (const node of NODES) cluster.pause(node)
    for (const node of [1, 2]) simulation.at(load.nowMs + STALL_MS, () => cluster.resume(node))
    await load.burst(60)
    expect(load.with('ok').length).toBe(60)
    expect(timeOf(load.calls, 1)).toBeLessThan(STALL_MS + 350)
  })
})
