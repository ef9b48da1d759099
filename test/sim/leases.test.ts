import { seeds } from '../seed'
import { byTier, deepTest } from '../tiers'
import { CHECKERS, violationsOf } from './leases/checkers'
import { PLANTED_BUGS, planOf } from './leases/planted-bugs'
import { drawPlan, type Plan, runLeaseWorld } from './leases/world'

const PLANTED_SEEDS_MAX = 10

function smaller(plan: Plan): Plan {
  return { ...plan, nodes: 3, ttlsMs: plan.ttlsMs.slice(0, 3), faults: plan.faults.slice(0, 2) }
}

/** `node test/sim/leases/seeds.js FIRST COUNT` runs more seeds, and replays one. */
describe('leases: programs, nodes, links, clocks and disks fail', () => {
  test.each(seeds(byTier(1, 2)))('leases: seed %d: all promises hold', async (seed) => {
    const plan = drawPlan(seed)
    const history = await runLeaseWorld(byTier(smaller(plan), plan))
    expect(history.scans.length).toBeGreaterThan(40)
    expect(history.lateWrites.length).toBeGreaterThan(0)
    expect(violationsOf(history)).toEqual([])
  })

  deepTest.each(seeds(1))(
    'leases: two datacenters, a keyspace: seed %d: all promises hold',
    async (seed) => {
      expect(violationsOf(await runLeaseWorld(drawPlan(seed, true)))).toEqual([])
    },
    600_000,
  )

  deepTest.each(Object.entries(PLANTED_BUGS))(
    'leases: planted bug: %s: found',
    async (_what, bug) => {
      let violations: readonly unknown[] = []
      // Some bugs show only if two timers fire in a certain order.
      for (let seed = 1; seed <= PLANTED_SEEDS_MAX && violations.length === 0; seed += 1) {
        const remove = bug.plant()
        const history = await runLeaseWorld(planOf(bug, seed)).finally(remove)
        violations = CHECKERS[bug.foundBy](history)
      }
      expect(violations).not.toEqual([])
    },
  )
})
