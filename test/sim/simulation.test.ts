import { deepTest } from '../tiers'
import { runShare, SEEDS_FOR_RARE_PATHS } from './share'

// The gate's seed is in `simulation-even.test.ts`.
deepTest(
  'simulation: seeds keep every promise (odd)',
  () => runShare(1, 2, SEEDS_FOR_RARE_PATHS),
  900_000,
)
