import { byTier, deepTest } from '../../tiers'
import { LANE_SEEDS, makePlan } from '../plan'
import { isSmallPlan } from '../small-plan'
import { range, runSwarm } from '../swarm'

function firstSmallSeed(): number {
  for (let seed = LANE_SEEDS + 9; ; seed += 10) {
    const plan = makePlan(seed)
    if (isSmallPlan(plan) && Math.max(...plan.lanes!.cores) === 2) return seed
  }
}

deepTest(
  'simulation: machines with lanes keep every promise',
  async () => {
    const seeds = byTier([firstSmallSeed()], [...range(LANE_SEEDS, LANE_SEEDS + 6)])
    const { summary, failures } = await runSwarm(seeds)
    expect(failures).toEqual([])
    expect(summary.counter('partitionsJoined')).toBeGreaterThan(0)
  },
  900_000,
)
