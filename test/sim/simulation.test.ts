import { byTier } from '../tiers'
import { runShare, SEEDS_FOR_RARE_PATHS } from './share'

test(
  'simulation: seeds keep every promise (odd)',
  () => runShare(1, 2, byTier(1, SEEDS_FOR_RARE_PATHS)),
  900_000,
)
