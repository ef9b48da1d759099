import { seeds } from '../seed'
import { deepTest } from '../tiers'
import { drawSites } from './follower-sites'
import { runMirrorWorld } from './mirrors/mirror-world'
import { runModelWorld } from './mirrors/model-world'
import { FEED_BUGS, MIRROR_BUGS } from './mirrors/planted'

const replay = (seed: number) => `CASSIO_TEST_SEED=${seed} npx jest test/sim/mirrors`

const MODEL_SEEDS_MAX = 200
const CLUSTER_SEEDS_MAX = 20

async function isFound(plant: () => () => void, seedsMax: number, run: typeof runModelWorld) {
  const takeOut = plant()
  try {
    for (let seed = 1; seed <= seedsMax; seed += 1) if ((await run(seed)).length > 0) return true
    return false
  } finally {
    takeOut()
  }
}

describe('simulation: mirrors', () => {
  test('mirrors: a source with the worst timing: never staler than claimed, equal in the end', async () => {
    for (const seed of seeds(20)) {
      expect([replay(seed), await runModelWorld(seed)]).toEqual([replay(seed), []])
    }
  }, 7_200_000)

  deepTest.each(seeds(1))('mirrors: a cluster with faults: seed %i', async (seed) => {
    const { faults, harms, acknowledged, checks } = await runMirrorWorld(seed)
    expect([replay(seed), harms, faults]).toEqual([replay(seed), harms, []])
    expect([acknowledged > 50, checks > 1_000]).toEqual([true, true])
  })

  deepTest.each(seeds(1))(
    'mirrors: two datacenters with faults: seed %i',
    async (seed) => {
      const { faults, harms, checks } = await runMirrorWorld(seed, drawSites(seed))
      expect([replay(seed), harms, faults]).toEqual([replay(seed), harms, []])
      expect(checks).toBeGreaterThan(1_000)
    },
    600_000,
  )

  deepTest.each(MIRROR_BUGS)('mirrors: planted bug: %s: found', async (_name, plant) => {
    expect(await isFound(plant, MODEL_SEEDS_MAX, runModelWorld)).toBe(true)
  })

  deepTest.each(FEED_BUGS)('mirrors: planted bug in nodes: %s: found', async (_name, plant) => {
    const run = async (seed: number) => [...(await runMirrorWorld(seed)).faults]
    expect(await isFound(plant, CLUSTER_SEEDS_MAX, run)).toBe(true)
  })
})
