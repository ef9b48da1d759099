import { checkPartitionBits } from './partition'

export interface PlacementMember {
  /** 1 to 255 printable ASCII characters without spaces; in practice a UUID. */
  readonly id: string
  /** The member's share of the data relative to other members: an integer from 1 to 64. */
  readonly weight: number
  /**
   * The replicas of a partition are put in different racks where possible. Equal strings mean the
   * same rack.
   */
  readonly rack: string
}

export interface PlacementOptions {
  /** How many replicas a partition has: 1 to 255. */
  readonly replicationFactor: number
  /** The cluster has 2^`partitionBits` partitions. 10 to 20, fixed for the cluster's life. */
  readonly partitionBits: number
}

export const WEIGHT_MAX = 64
export const REPLICATION_FACTOR_MAX = 255
/** A member's index must fit in 16 bits, and 0xffff marks an empty slot. */
export const MEMBERS_MAX = 0xfffe

const MEMBER_ID = /^[\x21-\x7e]{1,255}$/

/** @throws RangeError for an id that a placement table cannot contain. */
export function checkMemberId(id: string): void {
  if (!MEMBER_ID.test(id)) {
    throw new RangeError(
      `a member id must be 1 to 255 printable ASCII characters without spaces, got '${id}'`,
    )
  }
}

/** @throws RangeError unless the factor is an integer from 1 to 255. */
export function checkReplicationFactor(factor: number): void {
  if (!Number.isInteger(factor) || factor < 1 || factor > REPLICATION_FACTOR_MAX) {
    throw new RangeError(
      `replicationFactor must be an integer from 1 to ${REPLICATION_FACTOR_MAX}, got ${factor}`,
    )
  }
}

/** @throws RangeError for options outside their limits, and for invalid, repeated or no members. */
export function checkMembers(members: readonly PlacementMember[], options: PlacementOptions): void {
  checkPartitionBits(options.partitionBits)
  checkReplicationFactor(options.replicationFactor)
  if (members.length < 1 || members.length > MEMBERS_MAX) {
    throw new RangeError(`a placement has 1 to ${MEMBERS_MAX} members, got ${members.length}`)
  }
  const seen = new Set<string>()
  for (const { id, weight } of members) {
    checkMemberId(id)
    if (seen.has(id)) throw new RangeError(`member '${id}' is listed twice`)
    seen.add(id)
    if (!Number.isInteger(weight) || weight < 1 || weight > WEIGHT_MAX) {
      throw new RangeError(
        `the weight of '${id}' must be an integer from 1 to ${WEIGHT_MAX}, got ${weight}`,
      )
    }
  }
}
