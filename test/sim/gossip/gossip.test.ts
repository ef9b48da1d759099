import { KeyedRandom } from '@cassiopeia/env'
import { FeatureLevel, onBrokenInvariant } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { testSeeds } from '../../seed'
import { GOSSIP_WORLD_BUGS } from '../planted/gossip'
import { FAULTS, join, rise } from './faults'
import { GossipWorld, IDLE_MS, NODES, SECRET } from './world'

type Fault = (world: GossipWorld) => Promise<void>

/** @throws Violation. */
async function run(seed: number, draw: (random: KeyedRandom) => readonly Fault[]): Promise<void> {
  const random = new KeyedRandom(seed, 'gossip world')
  const faults = draw(random)
  const isUpgrade = faults[0] === rise
  const cluster = await startCluster({
    nodes: NODES,
    simulated: true,
    seed: `gossip ${seed}`,
    node: {
      partitionBits: 10,
      replicationFactor: 1,
      // With a secret, links have TLS.
      ...(seed % 2 === 0 && { secret: SECRET }),
      featureLevelMax: FeatureLevel.seatGossip - Number(isUpgrade),
    },
    tuning: { 'links.idle-ms': IDLE_MS },
  })
  const world = new GossipWorld(cluster, random)
  const broken: string[] = []
  const stop = onBrokenInvariant(({ message }) => broken.push(message))
  try {
    if (!isUpgrade) await world.settle()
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
  testSeeds('gossip: seeds: the dead are noticed, the living are not suspected', 2, (seed) =>
    run(seed, (random) => {
      const ranked = Object.values(FAULTS).map((fault) => ({ fault, rank: random.unit() }))
      const faults = ranked.sort((a, b) => a.rank - b.rank).map(({ fault }) => fault)
      return seed % 2 === 0 ? [rise, ...faults] : [...faults, join]
    }),
  )

  test.each(GOSSIP_WORLD_BUGS)('gossip: planted: $name: found by $rule', async (bug) => {
    const takeOut = bug.plant()
    try {
      // The node that a fault hits may be one whose links hide the bug.
      const search = async () => {
        for (const seed of [1, 3, 5]) await run(seed, () => [{ ...FAULTS, rise }[bug.fault]])
      }
      await expect(search()).rejects.toThrow(`${bug.rule}:`)
    } finally {
      takeOut()
    }
  })
})
