/**
 * Where data is stored: key → vector → partition → replicas. Pure. It uses only operations with
 * exactly defined results in IEEE 754, so that every node and every version computes the same
 * answer. docs/internals/placement.md explains it.
 */
export { type Balance, balance, minimumMovement, movement } from './balance'
export { fairShares } from './fair-share'
export type { Holdings } from './holdings'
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
export { KEY_LANES, keyVector, lanes, similarity } from './vector'
