import { testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { drawPlan, type Plan } from './plan'
import { PLANTED_BUGS } from './planted-bugs'
import { RULES, violationsOf } from './rules'
import { runCoordination } from './world'

/** A planted bug counts as missed after this many plans that can show it. */
const SEARCHED_PLANS_MAX = 20

testSeeds('coordination: seeds: all rules hold', byTier(4, 15), async (seed) => {
  const plan = drawPlan(seed)
  const history = await runCoordination(plan)
  const violations = violationsOf(history, plan)
  if (violations.length > 0) {
    const details = [plan, ...history.faults].map((each) => JSON.stringify(each))
    throw new Error([...violations, ...details].join('\n'))
  }
  expect(history.holds.length).toBeGreaterThan(0)
})

deepTest.each(PLANTED_BUGS)(
  'coordination: planted: $name: is found',
  async ({ fits, plant, rule }) => {
    const breaksRule = async (plan: Plan) =>
      RULES[rule](await runCoordination(plan), plan).length > 0
    const plans = Array.from({ length: 2_000 }, (_, i) => drawPlan(i + 1)).filter(fits)
    const takeOut = plant()
    let found: Plan | undefined
    try {
      for (const plan of plans.slice(0, SEARCHED_PLANS_MAX)) {
        if (found === undefined && (await breaksRule(plan))) found = plan
      }
    } finally {
      takeOut()
    }
    expect(found).toBeDefined()
    expect(await breaksRule(found!)).toBe(false)
  },
  300_000,
)
