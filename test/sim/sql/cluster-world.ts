import { CassioClient } from '@cassiopeia/client'
import { KeyedRandom, sleep } from '@cassiopeia/env'
import { startCluster } from '@cassiopeia/server'
import { sqlite, type ViewEngine } from '@cassiopeia/sql'
import { untilHalfCommitted } from '../../../packages/server/test/services/sql/support'
import { byTier } from '../../tiers'
import type { Checker, Scenario } from './scenario'

const HOSTS = ['view0', 'view1']
const WRITERS = 6
const CALM_MS = byTier(1_000, 2_000)
/** After the last fault, the views must have all writes within this time. */
const SETTLE_MS_MAX = 120_000

/**
 * Writers work through the views of two clients: first in a calm cluster, then while nodes are
 * killed and cut off. In the end the scenario's checker compares the views with a new scan.
 */
export async function runClusterWorld<Checks extends Checker>(
  seed: number,
  scenario: Scenario<Checks>,
): Promise<Checks> {
  const random = new KeyedRandom(seed, 'sql world')
  const node = { partitionBits: 10 }
  const cluster = await startCluster({ nodes: 3, simulated: true, seed: `sql ${seed}`, node })
  const { simulation, contactPoints } = cluster
  const { timers } = cluster.clientPorts('judge')
  const nodes = [...contactPoints.keys()]
  const last = () => sleep(timers, 300 + random.below(byTier(3_000, 6_000)))
  const restart = async (some: readonly number[], pause?: Promise<void>) => {
    for (const each of some) cluster.kill(each)
    await pause
    await Promise.all(some.map((each) => cluster.restart(each)))
  }
  const harms = [
    (one: number) => restart([one], last()),
    async (one: number) => {
      cluster.partition([[one], nodes.filter((each) => each !== one)])
      await last()
      cluster.heal()
    },
    // A node is lost when one key of its transaction has the new value.
    async () => {
      const one = await untilHalfCommitted(cluster)
      await restart([one], last())
    },
    // The view misses changes that no node remembers: a gap.
    async (one: number) => {
      cluster.partition([[HOSTS[one % 2]!], nodes])
      await last()
      await restart(nodes)
      cluster.heal()
    },
  ]
  const open = async (name: string): Promise<ViewEngine> => {
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(name) })
    let engine: ViewEngine | undefined
    await client.sql.view({
      open(...terms) {
        engine = sqlite.open(...terms)
        return engine
      },
    })
    return engine!
  }

  return cluster.run(async () => {
    const views = await Promise.all(HOSTS.map(open))
    await views[0]!.applySchema({ sql: scenario.schema })
    const { seen } = await views[0]!.write({ statements: scenario.firstRows })
    await views[1]!.query({ sql: 'SELECT 1', after: seen })
    await sleep(timers, 3_000)
    const judge = scenario.checkerOf(views, random)
    await judge.subscribe()
    let isWriting = true
    let isCalm = true
    const writing = Array.from({ length: WRITERS }, async (_, writer) => {
      while (isWriting) {
        await judge.write(writer)
        await sleep(timers, random.below(isCalm ? 50 : 600))
      }
    })
    await sleep(timers, CALM_MS)
    isCalm = false
    if (scenario.changesSchemaInCluster) writing.push(judge.changeSchema())
    for (let i = 0; i < harms.length; i += 1) {
      await harms[(seed + i) % harms.length]!(random.below(nodes.length))
      const filled = await open(`filled${i}`)
      judge.checkFilled(filled)
      filled.close()
      await sleep(timers, random.below(byTier(1_500, 3_000)))
    }
    isWriting = false
    await Promise.all(writing)
    // A write whose outcome is unknown is finished by the next one that needs its keys.
    await sleep(timers, 20_000)
    const endedMs = simulation.nowMs
    while (views.some(({ staleMs }) => staleMs >= simulation.nowMs - endedMs)) {
      if (simulation.nowMs > endedMs + SETTLE_MS_MAX) throw new Error('a view stays stale')
      await sleep(timers, 500)
    }
    const fresh = await open('judge')
    await sleep(timers, 3_000)
    judge.checkEnd(fresh)
    return judge
  }, 7_200_000)
}
