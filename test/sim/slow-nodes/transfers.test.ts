import { testSeeds } from '../../seed'
import { byTier, deepTest } from '../../tiers'
import { TRANSFER_BUGS } from '../planted/slow-nodes'
import { drawTransfers, playTransfers, type Transfers } from './transfers'

/** A planted bug counts as missed after this many runs that can show it. */
const SEARCHED_RUNS_MAX = 5

/** Seeds whose scenes have shown faults, which the usual seeds do not reach. */
const REGRESSION_SEEDS = [724, 26, 689176569, 835871707, 48]

async function expectSuccess(seed: number): Promise<void> {
  const plan = drawTransfers(seed)
  expect([plan, await playTransfers(plan)]).toEqual([plan, undefined])
}

testSeeds('transfers: seeds: calls that have their replicas succeed', byTier(2, 60), expectSuccess)

test.each(REGRESSION_SEEDS)('transfers: the scene of seed %d: the call succeeds', expectSuccess)

deepTest.each(TRANSFER_BUGS)('transfers: planted: $name: is found', async ({ needs, plant }) => {
  const fits = (plan: Transfers) =>
    Object.entries(needs).every(([name, value]) => plan[name as keyof Transfers] === value)
  const plans = Array.from({ length: 5_000 }, (_, i) => drawTransfers(i + 1)).filter(fits)
  const takeOut = plant()
  let found: Transfers | undefined
  try {
    for (const plan of plans.slice(0, SEARCHED_RUNS_MAX)) {
      if (found === undefined && (await playTransfers(plan)) !== undefined) found = plan
    }
  } finally {
    takeOut()
  }
  expect(found).toBeDefined()
  expect(await playTransfers(found!)).toBeUndefined()
})
