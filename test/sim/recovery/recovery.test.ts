import { amount, chooseSeed, testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { drawPlan, type Plan } from './plan'
import { PLANTED_BUGS } from './planted-bugs'
import { GATE_SCENARIOS, SCENARIOS } from './scenarios'
import { runRecovery } from './world'

const SEEDS = byTier(2, 20)
// All seeds run in one test, and a single one takes minutes on a busy machine.
jest.setTimeout(amount(SEEDS) * 300_000)

async function expectRecovery(plan: Plan): Promise<void> {
  const { broken, story } = await runRecovery(plan)
  expect(broken && [...story, JSON.stringify(plan)].join('\n')).toBeUndefined()
}

testSeeds('recovery: seeds: the operator gets a healthy cluster', SEEDS, (seed) =>
  expectRecovery(drawPlan(seed)),
)

for (const [name, plan] of Object.entries(SCENARIOS)) {
  const define = GATE_SCENARIOS.includes(plan) ? test : deepTest
  define(`recovery: ${name}: the operator gets a healthy cluster`, () =>
    expectRecovery({ ...plan, seed: chooseSeed(plan.seed) }),
  )
}

deepTest.each(PLANTED_BUGS)('recovery: planted: $name: is found', async ({ plan, plant, rule }) => {
  const takeOut = plant()
  const { broken } = await runRecovery(plan).finally(takeOut)
  expect(broken).toBe(rule)
})
