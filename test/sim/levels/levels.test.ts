import { FEATURE_LEVEL_MAX, FEATURE_LEVEL_MIN } from '@cassiopeia/protocol'
import { replayCommand, seeds } from '../../seed'
import { byTier, HAS_ALL_SEEDS } from '../../tiers'
import { LEVEL_WORLD_BUGS } from '../planted/levels'
import { range } from '../swarm'
import { runLevelWorld } from './run'

const SEEDS = byTier(3, 25)
/** Each planted bug is found within this many seeds, several times what it takes. */
const SEEDS_TO_FIND = 150

/** Without these, the runs have proven little. */
const EXPECTED = [
  'downgraded',
  'downgrade refused',
  'earlier node joined',
  'later node joined',
  'join refused',
  'feature before map',
  `recovered at level ${FEATURE_LEVEL_MIN}`,
  `recovered at level ${FEATURE_LEVEL_MAX}`,
]

describe('feature level: an upgrade under faults', () => {
  test('feature level: seeds: it rises only when all members have stored it', async () => {
    const seen = new Set<string>()
    for (const seed of seeds(SEEDS)) {
      const world = await runLevelWorld(seed)
      if (world.violations.length > 0) {
        throw new Error([`replay with: ${replayCommand(seed)}`, ...world.story].join('\n'))
      }
      for (const what of world.seen) seen.add(what)
    }
    if (HAS_ALL_SEEDS) expect(EXPECTED.filter((what) => !seen.has(what))).toEqual([])
  }, 7_200_000)

  test.each(LEVEL_WORLD_BUGS)(
    'feature level: planted: $name: found by $rule',
    async (bug) => {
      const takeOut = bug.plant()
      try {
        for (const seed of new Set([byTier(bug.likelySeed ?? 1, 1), ...range(1, SEEDS_TO_FIND)])) {
          const { violations } = await runLevelWorld(seed)
          if (!violations.some((each) => each.startsWith(bug.rule))) continue
          process.stderr.write(`planted: ${bug.name}: found by seed ${seed}\n`)
          return
        }
      } finally {
        takeOut()
      }
      throw new Error(`not found in ${SEEDS_TO_FIND} seeds`)
    },
    600_000,
  )
})
