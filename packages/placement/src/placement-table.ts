import { checkMemberId, checkReplicationFactor, MEMBERS_MAX } from './member'
import { checkPartitionBits } from './partition'
import { decodePlacementTable, encodePlacementTable, HOLE } from './placement-table-codec'

/**
 * Which members hold which partition. The table is part of the cluster map, and only
 * `nextPlacement` makes a new table. Immutable.
 *
 * A partition has `replicationFactor` slots. Each slot contains an index into `memberIds`. If there
 * are fewer members than slots, the last slots are empty, and are called holes. A keyspace with a
 * smaller replication factor uses the first slots: see `slot-order.ts`.
 */
export class PlacementTable {
  readonly memberIds: readonly string[]
  private readonly loads: Uint32Array

  /**
   * @param memberIds In ascending order (by code unit), each id once.
   * @param assignment Has slot `s` of partition `p` at index `p × replicationFactor + s`. A slot is
   * a
   *   member's index or {@link HOLE}. The table keeps this array; do not change it afterwards.
   * @throws RangeError if an argument is invalid.
   */
  constructor(
    readonly partitionBits: number,
    readonly replicationFactor: number,
    memberIds: readonly string[],
    private readonly assignment: Uint16Array,
  ) {
    checkPartitionBits(partitionBits)
    checkReplicationFactor(replicationFactor)
    checkMemberIds(memberIds)
    this.memberIds = Object.freeze([...memberIds])
    this.loads = loadsOf(this, assignment)
  }

  /**
   * Decodes a table that {@link toBytes} has encoded. Keeps no reference to `bytes`.
   * @throws RangeError for anything else, including any damage.
   */
  static fromBytes(bytes: Uint8Array): PlacementTable {
    const fields = decodePlacementTable(bytes)
    return new PlacementTable(
      fields.partitionBits,
      fields.replicationFactor,
      fields.memberIds,
      fields.assignment,
    )
  }

  get partitionCount(): number {
    return 1 << this.partitionBits
  }

  /** @returns the index in `memberIds` of the replica in a slot, or −1 for a hole. */
  replica(partition: number, slot: number): number {
    const member = this.assignment[partition * this.replicationFactor + slot]!
    return member === HOLE ? -1 : member
  }

  /** @returns the ids of the members that hold a partition, as a new array. */
  replicaIds(partition: number): string[] {
    const ids: string[] = []
    for (let slot = 0; slot < this.replicationFactor; slot++) {
      const member = this.replica(partition, slot)
      if (member >= 0) ids.push(this.memberIds[member]!)
    }
    return ids
  }

  /** Whether a member, given by its index, holds a partition. */
  holds(partition: number, memberIndex: number): boolean {
    for (let slot = 0; slot < this.replicationFactor; slot++) {
      if (this.replica(partition, slot) === memberIndex) return true
    }
    return false
  }

  /** How many partitions a member, given by its index, holds. */
  partitionsOf(memberIndex: number): number {
    return this.loads[memberIndex] ?? 0
  }

  /** Returns a table with only the first `count` slots of each partition. */
  firstSlots(count: number): PlacementTable {
    const { partitionBits, partitionCount, replicationFactor, memberIds, assignment } = this
    if (count >= replicationFactor) return this
    const first = new Uint16Array(partitionCount * count)
    for (let partition = 0; partition < partitionCount; partition++) {
      for (let slot = 0; slot < count; slot++) {
        first[partition * count + slot] = assignment[partition * replicationFactor + slot]!
      }
    }
    return new PlacementTable(partitionBits, count, memberIds, first)
  }

  /** Encodes the table. docs/internals/placement.md describes the layout. */
  toBytes(): Uint8Array {
    const { partitionBits, replicationFactor, memberIds, assignment } = this
    return encodePlacementTable({ partitionBits, replicationFactor, memberIds, assignment })
  }

  equals(other: PlacementTable): boolean {
    return (
      this.partitionBits === other.partitionBits &&
      this.replicationFactor === other.replicationFactor &&
      this.memberIds.length === other.memberIds.length &&
      this.memberIds.every((id, i) => id === other.memberIds[i]) &&
      this.assignment.every((member, i) => member === other.assignment[i])
    )
  }
}

function checkMemberIds(memberIds: readonly string[]): void {
  if (memberIds.length < 1 || memberIds.length > MEMBERS_MAX) {
    throw new RangeError(`a table has 1 to ${MEMBERS_MAX} members, got ${memberIds.length}`)
  }
  memberIds.forEach((id, i) => {
    checkMemberId(id)
    if (i > 0 && memberIds[i - 1]! >= id) {
      throw new RangeError(`member ids must ascend: '${id}' follows '${memberIds[i - 1]}'`)
    }
  })
}

/** Checks every slot of an assignment, and counts each member's partitions. */
function loadsOf(table: PlacementTable, assignment: Uint16Array): Uint32Array {
  const { replicationFactor, partitionCount } = table
  const memberCount = table.memberIds.length
  if (assignment.length !== partitionCount * replicationFactor) {
    throw new RangeError(
      `${partitionCount} partitions of ${replicationFactor} replicas need ` +
        `${partitionCount * replicationFactor} slots, got ${assignment.length}`,
    )
  }
  const loads = new Uint32Array(memberCount)
  const replicas = Math.min(replicationFactor, memberCount)
  // For each member: 1 + the last partition in which the loop below has found the member.
  const seenIn = new Uint32Array(memberCount)
  for (let partition = 0; partition < partitionCount; partition++) {
    for (let slot = 0; slot < replicationFactor; slot++) {
      const member = assignment[partition * replicationFactor + slot]!
      if (slot >= replicas ? member !== HOLE : member >= memberCount) {
        throw new RangeError(
          `slot ${slot} of partition ${partition} must be ` +
            `${slot >= replicas ? 'a hole' : `a member below ${memberCount}`}, got ${member}`,
        )
      }
      if (member === HOLE) continue
      if (seenIn[member] === partition + 1) {
        throw new RangeError(`partition ${partition} lists member ${member} twice`)
      }
      seenIn[member] = partition + 1
      loads[member] = loads[member]! + 1
    }
  }
  return loads
}
