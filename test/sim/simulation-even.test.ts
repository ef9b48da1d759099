import { byTier } from '../tiers'
import { runShare } from './share'

test('simulation: seeds keep every promise (even)', () => runShare(2, 2, byTier(1, 15)), 900_000)
