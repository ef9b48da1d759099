import { deepTest } from '../../tiers'
import { LANE_SEEDS } from '../plan'
import { range, runSwarm } from '../swarm'

/** Lane 0 loses its directory while lane 1 joins for the first time. */
const LOST_WHILE_JOINING = 200114337877

deepTest(
  'simulation: machines with lanes keep every promise',
  async () => {
    const seeds = [...range(LANE_SEEDS, LANE_SEEDS + 6), LOST_WHILE_JOINING]
    const { summary, failures } = await runSwarm(seeds)
    expect(failures).toEqual([])
    expect(summary.counter('partitionsJoined')).toBeGreaterThan(0)
  },
  900_000,
)
