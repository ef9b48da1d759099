import { byTier } from '../../../test/tiers'
import { THREE } from './world'

/** Options for tests that treat the cluster as a whole. The gate runs them with one node. */
export const ANY_SIZE = { ...THREE, nodes: byTier(1, 3) }
