import { KeyedRandom } from '@cassiopeia/env'
import { onBrokenInvariant } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { GOSSIP_WORLD_BUGS } from '../planted/gossip'
import { FAULTS, join } from './faults'
import { GossipWorld, IDLE_MS, NODES, SECRET } from './world'

type Fault = (world: GossipWorld) => Promise<void>

/** A planted bug counts as missed after this many seeds. */
const SEARCHED_SEEDS_MAX = 20

/** @throws Violation. */
async function run(seed: number, draw: (random: KeyedRandom) => readonly Fault[]): Promise<void> {
  const random = new KeyedRandom(seed, 'gossip world')
  const faults = draw(random)
  const cluster = await startCluster({
    nodes: NODES,
    simulated: true,
    seed: `gossip ${seed}`,
    node: {
      partitionBits: 10,
      replicationFactor: 1,
      // With a secret, links have TLS.
      ...(seed % 2 === 0 && { secret: SECRET }),
    },
    tuning: { 'links.idle-ms': IDLE_MS },
  })
  const world = new GossipWorld(cluster, random)
  const broken: string[] = []
  const stop = onBrokenInvariant(({ message }) => broken.push(message))
  try {
    await world.settle()
    for (const fault of faults) {
      await fault(world)
      await world.settle()
    }
  } finally {
    stop()
    await cluster.close()
  }
  expect([broken, cluster.fatalErrors]).toEqual([[], []])
}

describe('gossip and resting links under faults', () => {
  testSeeds(
    'gossip: seeds: the dead are noticed, the living are not suspected',
    byTier(1, 2),
    (seed) =>
      run(seed, (random) => {
        const ranked = Object.values(FAULTS).map((fault) => ({ fault, rank: random.unit() }))
        const faults = ranked.sort((a, b) => a.rank - b.rank).map(({ fault }) => fault)
        return [...faults, join]
      }),
  )

  deepTest.each(GOSSIP_WORLD_BUGS)('gossip: planted: $name: found by $rule', async (bug) => {
    const takeOut = bug.plant()
    try {
      // The node that a fault hits may be one whose links hide the bug. The search ends at
      // the first seed that finds it. Odd seeds run without TLS, and so faster.
      const search = async () => {
        for (let seed = 1; seed < 2 * SEARCHED_SEEDS_MAX; seed += 2) {
          await run(seed, () => [FAULTS[bug.fault]])
        }
      }
      await expect(search()).rejects.toThrow(`${bug.rule}:`)
    } finally {
      takeOut()
    }
  })
})
