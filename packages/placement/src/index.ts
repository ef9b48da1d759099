/**
 * Decides which nodes store a key: key → vector → partition → replicas. `vector` hashes a key to a
 * point in ten dimensions, and `partition` maps that point to a cell of a fixed grid.
 * `placement-table` lists each partition's replicas, and `placement` computes the next table when
 * members change. See docs/internals/placement.md.
 *
 * The code is pure, and uses only operations whose results IEEE 754 defines exactly, so that every
 * node and every version computes the same answer.
 */
export { type Balance, balance, minimumMovement, movement } from './balance'
export { fairShares } from './fair-share'
export type { Holdings } from './holdings'
export { fold, foldTable, laneOf, split } from './machine-lanes'
export {
  MEMBERS_MAX,
  type PlacementMember,
  type PlacementOptions,
  REPLICATION_FACTOR_MAX,
  WEIGHT_MAX,
} from './member'
export { nodeVectors, VECTORS_PER_WEIGHT } from './node-vectors'
export {
  DEFAULT_PARTITION_BITS,
  PARTITION_BITS_MAX,
  PARTITION_BITS_MIN,
  partitionOf,
  partitionOfKey,
  partitionOfKeyAt,
  partitionOfVector,
  partitionsOfPrefix,
  partitionVector,
  positionHash,
} from './partition'
export { nextPlacement } from './placement'
export { PlacementTable } from './placement-table'
export { type MembershipPreview, previewMembership } from './preview'
export { type FactorUse, nextSharedPlacement } from './slot-order'
export { axisWords, KEY_AXES, keyVector, similarity } from './vector'
