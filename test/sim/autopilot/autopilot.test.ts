import { seeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { AUTOPILOT_SEEDS } from '../plan'
import { CALLERS } from '../slow-nodes/callers'
import { FAULTS, type FaultName } from '../slow-nodes/faults'
import { judge } from '../slow-nodes/judge'
import { Load } from '../slow-nodes/load'
import { GRACE_MS, onCluster, type Scene } from '../slow-nodes/world'
import { range, runSwarm } from '../swarm'

deepTest(
  'simulation: nodes come and go by themselves: every promise is kept',
  async () => {
    const { summary, failures } = await runSwarm([...range(AUTOPILOT_SEEDS, AUTOPILOT_SEEDS + 6)])
    expect(failures).toEqual([])
    expect(summary.counter('partitionsJoined')).toBeGreaterThan(0)
  },
  900_000,
)

/** Only these faults silence a node. After all others it is slow, and must stay. */
const SILENCING: readonly FaultName[] = ['pause', 'one-way loss']
const FAULT_NAMES = byTier<FaultName[]>(['pause'], Object.keys(FAULTS) as FaultName[])

test.each(FAULT_NAMES)('autopilot: %s, and a node is added: calls end in time', async (fault) => {
  const [seed] = seeds(1) as [number]
  const scene = { fault, harmed: 'minority' } as Scene
  const tuning = { 'autopilot.dead-ms-min': 1_000, 'autopilot.stable-ms': 1_000 }
  await onCluster({ seed, nodes: 4, node: { replicationFactor: 3 }, tuning }, async (cluster) => {
    const { simulation } = cluster
    await cluster.members.ask('change', { removeDeadAfterMs: 3_000 })
    const { factor, connect } = CALLERS.sdk
    const calls = Object.entries(await connect(cluster))
    const loads = calls.map(([name, call]) => new Load(cluster, name, call, 30))
    await simulation.sleep(GRACE_MS + 3_000)
    await cluster.startNewcomer({ add: true })
    const map = () => cluster.node(0).coordinator.shared.view!.map
    const beganMs = simulation.nowMs
    while (map().before !== undefined || map().members.some(({ phase }) => phase)) {
      await simulation.sleep(100)
    }
    const end = FAULTS[fault](cluster, 3, simulation.random('fault'))
    const faultMs = simulation.nowMs
    await simulation.sleep(16_000)
    await Promise.all(loads.map((load) => load.stop()))
    end()
    const broken = [
      [beganMs, faultMs - 100],
      [faultMs + GRACE_MS, Number.POSITIVE_INFINITY],
    ].flatMap(([fromMs, toMs]) => {
      const results = loads.map((load, i) => {
        const healthy = load.between(beganMs - 3_000, beganMs)
        return { name: calls[i]![0], factor, healthy, faulty: load.between(fromMs!, toMs!) }
      })
      return judge(scene, results)
    })
    expect([seed, broken]).toEqual([seed, []])
    if (!SILENCING.includes(fault)) expect([seed, map().removed]).toEqual([seed, []])
    if (fault === 'pause') expect([seed, map().removed.length]).toEqual([seed, 1])
  })
})
