import { onBrokenInvariant } from '@cassiopeia/protocol'
import {
  type ClusterOptions,
  type SimulatedCluster,
  type SimulatedClusterOptions,
  startCluster,
} from '@cassiopeia/server'
import { CALLERS, type CallerName, connectSdk } from './callers'
import { FAULTS, type FaultName } from './faults'
import { Load, type Sample } from './load'

export interface Scene {
  readonly seed: number
  /** Every node is a replica of every key. */
  readonly nodes: 3 | 5
  readonly fault: FaultName
  /** A minority is one of three nodes, or two of five. The coordinator is the callers' node. */
  readonly harmed: 'minority' | 'all but one' | 'coordinator'
  readonly callers: readonly CallerName[]
  /** The rate of each kind of call. */
  readonly perSecond: number
  readonly faultMs: number
  /** The rate of another client's sets at QUORUM during the fault. They are not judged. */
  readonly crowdPerSecond?: number
  readonly node?: ClusterOptions['node']
}

export interface Result {
  readonly name: string
  readonly factor: number
  readonly healthy: Sample
  /** Without the fault's first second. */
  readonly faulty: Sample
}

/** The time that clients and nodes get to notice a fault. */
export const GRACE_MS = 1_000
const HEALTHY_MS = 3_000

/** Runs `body` on a cluster whose round trips take half a millisecond. */
export async function onCluster<Answer>(
  options: Omit<SimulatedClusterOptions, 'simulated'> & { readonly seed: number },
  body: (cluster: SimulatedCluster) => Promise<Answer>,
): Promise<Answer> {
  const node = { partitionBits: 10, replicationFactor: options.nodes, ...options.node }
  const cluster = await startCluster({ ...options, simulated: true, node })
  const broken: string[] = []
  const stop = onBrokenInvariant(({ message }) => broken.push(message))
  try {
    cluster.simulation.setLink({ latencyMinMs: 0.2, latencyMaxMs: 0.3, tailProbability: 0 })
    // A replica whose disk stalls is not healthy, and the p99 would count only those stalls.
    for (const { disk } of cluster.simulation.processes) disk.faults.stallProbability = 0
    await cluster.advance(5_000)
    const answer = await cluster.run(() => body(cluster))
    broken.push(...cluster.fatalErrors.map(({ message }) => message))
    if (broken.length > 0) throw new Error(`invariant: ${broken[0]}`)
    return answer
  } finally {
    stop()
    await cluster.close()
  }
}

/** Measures each kind of call on a healthy cluster, and then during the fault. */
export function play(scene: Scene): Promise<Result[]> {
  const { seed, nodes, harmed, crowdPerSecond = 0, node = {} } = scene
  return onCluster({ seed, nodes, node }, async (cluster) => {
    const { simulation, contactPoints } = cluster
    const random = simulation.random('fault')
    const used = Math.floor(random.unit() * nodes)
    const others = contactPoints.map((_, i) => (used + i) % nodes).slice(1)
    const victims = {
      minority: others.slice(nodes >> 1),
      'all but one': others,
      coordinator: [used],
    }
    const kinds = []
    for (const name of scene.callers) {
      const { factor, connect } = CALLERS[name]
      const calls = Object.entries(await connect(cluster, contactPoints[used]!))
      kinds.push(...calls.map(([verb, call]) => ({ name: `${name}: ${verb}`, factor, call })))
    }
    const crowd = crowdPerSecond > 0 ? await connectSdk(cluster, 'crowd') : undefined
    const loads = kinds.map(({ name, call }) => new Load(cluster, name, call, scene.perSecond))
    await simulation.sleep(GRACE_MS + HEALTHY_MS + random.between(0, 1_000))
    const beganMs = simulation.nowMs
    if (crowd) loads.push(new Load(cluster, 'crowd', (i) => crowd.set(`c${i}`, i), crowdPerSecond))
    const ends = victims[harmed].map((victim) => FAULTS[scene.fault](cluster, victim, random))
    await simulation.sleep(scene.faultMs)
    await Promise.all(loads.map((load) => load.stop()))
    for (const end of ends) end()
    return kinds.map(({ name, factor }, i) => ({
      name,
      factor,
      healthy: loads[i]!.between(beganMs - HEALTHY_MS, beganMs - 100),
      faulty: loads[i]!.between(beganMs + GRACE_MS, Number.POSITIVE_INFINITY),
    }))
  })
}
