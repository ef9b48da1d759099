import { SimHost } from '../../../packages/agent/test/world'
import { withCluster } from '../../../packages/kv/test/node/support'
import type { SimulatedCluster } from '../../../packages/server/src'
import { check, type Tenure } from './checkers'
import { LOCK, PLACES, Program, SEMAPHORE, type Stage, TOKEN } from './program'

/** Three nodes, three agents, and programs on further machines that lock through the agents. */

const AGENTS = ['h1', 'h2', 'h3']
const NODES = [0, 1, 2]

interface World {
  readonly cluster: SimulatedCluster
  readonly startAgent: (name: string) => Promise<unknown>
  readonly node: number
  readonly agent: string
}

const machineOf = ({ cluster, agent }: World) =>
  cluster.simulation.processes.find(({ name }) => name === agent)!

/** Each fault returns a function that ends it. */
export const FAULTS = {
  'kill a node': ({ cluster, node }) => {
    cluster.kill(node)
    return () => cluster.run(cluster.restart(node))
  },
  'cut the power of a node': ({ cluster, node }) => {
    cluster.powerCut(node)
    return () => cluster.run(cluster.restart(node))
  },
  'pause a node': ({ cluster, node }) => {
    cluster.pause(node)
    return () => cluster.resume(node)
  },
  'cut off a node with an agent': ({ cluster, node, agent }) => {
    const others = [...NODES, ...AGENTS].filter((each) => each !== node && each !== agent)
    cluster.partition([[node, agent], others])
    return () => cluster.heal()
  },
  'cut off an agent': ({ cluster, agent }) => {
    cluster.partition([[agent], NODES])
    return () => cluster.heal()
  },
  'cut all nodes apart': ({ cluster }) => {
    cluster.partition(NODES.map((node) => [node]))
    return () => cluster.heal()
  },
  'kill an agent': (world) => {
    machineOf(world).kill()
    return () => {
      machineOf(world).restart()
      return world.startAgent(world.agent)
    }
  },
  'set the clock of an agent': (world) => {
    machineOf(world).skewClock(60_000)
    return () => machineOf(world).skewClock(-60_000)
  },
} satisfies Record<string, (world: World) => () => unknown>

export interface Plan extends Pick<Stage, 'lockDelay' | 'holdMsMax' | 'mishaps'> {
  readonly faults: readonly (keyof typeof FAULTS)[]
  readonly rounds: number
  readonly faultMsMax: number
  /** The time to live of the agents' leases. */
  readonly ttlMs: number
  readonly keys: readonly (typeof LOCK | typeof SEMAPHORE)[]
}

const USUAL: Plan = {
  faults: Object.keys(FAULTS) as Plan['faults'],
  rounds: 2,
  faultMsMax: 25_000,
  ttlMs: 5_000,
  lockDelay: '15s',
  holdMsMax: 6_000,
  mishaps: 0.15,
  keys: [LOCK, LOCK, SEMAPHORE, SEMAPHORE, SEMAPHORE],
}

/** After the last fault, each key must get a new holder within this time. */
const RECOVERY_MS = 90_000

export async function runLocks(seed: number, changes: Partial<Plan> = {}) {
  const plan = { ...USUAL, ...changes }
  const tenures: Tenure[] = []
  await withCluster({ nodes: 3, seed, node: { partitionBits: 10 } }, async (cluster) => {
    const { clock, random } = cluster.clientPorts('observer')
    const pick = <T>(all: readonly T[]) => all[random.u32() % all.length]!
    const nowMs = () => clock.monotonicMs()
    const startAgent = (host: string) =>
      new SimHost(cluster, host).agent({
        listen: { host, port: 8500 },
        httpToken: TOKEN,
        writable: ['app/'],
        ttlMs: plan.ttlMs,
      })
    for (const name of AGENTS) await startAgent(name)
    const stage: Stage = { ...plan, agents: AGENTS, tenures, nowMs, isOver: false }
    const errors: unknown[] = []
    for (const [i, key] of plan.keys.entries()) {
      new Program(new SimHost(cluster, `p${i}`), stage, key).run().catch((e) => errors.push(e))
    }
    for (let round = 0; round < plan.rounds; round += 1) {
      await cluster.advance(3_000 + 5_000 * random.unit())
      const holding = tenures.filter(({ wasLost }) => wasLost === undefined).map((t) => t.agent)
      const agent = pick(holding.length > 0 ? holding : AGENTS)
      const world = { cluster, startAgent, node: pick(NODES), agent }
      const end = FAULTS[pick(plan.faults)](world)
      await cluster.advance(plan.faultMsMax * (0.2 + 0.8 * random.unit()))
      await end()
    }
    const healedMs = nowMs()
    const isTaken = (key: string) => tenures.some((t) => t.key === key && t.fromMs > healedMs)
    while (!plan.keys.every(isTaken)) {
      if (nowMs() > healedMs + RECOVERY_MS) throw new Error('a key has found no new holder')
      await cluster.advance(1_000)
    }
    stage.isOver = true
    if (errors.length > 0) throw errors[0]
  })
  return { tenures, violations: check(tenures, { [LOCK]: 1, [SEMAPHORE]: PLACES }) }
}
