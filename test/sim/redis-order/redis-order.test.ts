import { testSeeds } from '../../seed'
import { byTier } from '../../tiers'
import { REDIS_ORDER_SEEDS } from '../plan'
import { formatFailure } from '../report'
import { runSeed } from '../run'

describe('simulation: pipelines and commands on several keys', () => {
  testSeeds('redis order: all rules hold', byTier(3, 20), async (seed) => {
    const result = await runSeed(REDIS_ORDER_SEEDS + seed)
    if (result.violations.length > 0) throw new Error(formatFailure(result))
    expect(result.history.calls.filter(({ outcome }) => outcome === 'ok')).not.toEqual([])
  })
})
