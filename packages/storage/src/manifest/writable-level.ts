import { FeatureLevel, featureLevelOf } from '@cassiopeia/protocol'
import type { ManifestState } from './format'

/**
 * The lowest feature level at which a store may have the tables that this version writes. A node's
 * new store begins here, and its cluster map raises it further.
 */
export const WRITABLE_LEVEL_MIN: number = FeatureLevel.tableFormat2

/**
 * Whether a store may write tables and change its manifest. If not, it has been written by a
 * release that reads only format 1, and must stay readable for that release until it is raised.
 * Pass only a state that is already on disk.
 */
export function isWritable(state: ManifestState): boolean {
  return featureLevelOf(state) >= WRITABLE_LEVEL_MIN
}
