import { seeds } from '../seed'
import { byTier, deepTest } from '../tiers'
import { runClusterWorld } from './sql/cluster-world'
import { TRANSFERS } from './sql/judge'
import { runModelWorld } from './sql/model-world'
import { SQL_BUGS, UNIQUE_BUGS } from './sql/planted'
import type { Checker, Scenario } from './sql/scenario'
import { UNIQUE } from './sql/unique-judge'

const replay = (seed: number) => `CASSIO_TEST_SEED=${seed} npx jest test/sim/sql`

const PLANTED_SEEDS_MAX = 20
const BUGS = [
  ...SQL_BUGS.map((bug) => [...bug, TRANSFERS] as const),
  ...UNIQUE_BUGS.map((bug) => [...bug, UNIQUE] as const),
]

describe('simulation: SQL', () => {
  test.each(seeds(byTier(1, 2)))(
    'sql: many writers on a store in memory: seed %i',
    async (seed) => {
      const { faults, acknowledged, totalsChecked } = await runModelWorld(seed, TRANSFERS)
      expect([replay(seed), faults.slice(0, 3)]).toEqual([replay(seed), []])
      expect([acknowledged > 200, totalsChecked > 30]).toEqual([true, true])
    },
  )

  deepTest.each(seeds(1))(
    'sql: a cluster with kills, partitions and gaps: seed %i',
    async (seed) => {
      const { faults, acknowledged, totalsChecked } = await runClusterWorld(seed, TRANSFERS)
      expect([replay(seed), faults.slice(0, 3)]).toEqual([replay(seed), []])
      expect([acknowledged > 50, totalsChecked > 10]).toEqual([true, true])
    },
  )

  test.each(seeds(byTier(1, 2)))(
    'sql: UNIQUE and AUTOINCREMENT on a store in memory: seed %i',
    async (seed) => {
      const { faults, acknowledged, violations } = await runModelWorld(seed, UNIQUE)
      expect([replay(seed), faults.slice(0, 3)]).toEqual([replay(seed), []])
      expect([acknowledged > 100, violations > 20]).toEqual([true, true])
    },
  )

  deepTest.each(seeds(1))(
    'sql: UNIQUE and AUTOINCREMENT in a cluster with faults: seed %i',
    async (seed) => {
      const { faults, acknowledged, violations } = await runClusterWorld(seed, UNIQUE)
      expect([replay(seed), faults.slice(0, 3)]).toEqual([replay(seed), []])
      expect([acknowledged > 30, violations > 5]).toEqual([true, true])
    },
  )

  deepTest.each(BUGS)(
    'sql: planted bug: %s: found',
    async (_name, fault, plant, scenario: Scenario<Checker>) => {
      const takeOut = plant()
      let faults: string[] = []
      try {
        for (let seed = 1; seed <= PLANTED_SEEDS_MAX && faults.length === 0; seed += 1) {
          faults = (await runModelWorld(seed, scenario)).faults
        }
      } finally {
        takeOut()
      }
      expect(faults.join('\n')).toMatch(fault)
    },
  )
})
