/**
 * Which members hold which partitions: a placement table, or the actual state while data is moving
 * from one table to the next.
 */
export interface Holdings {
  readonly partitionBits: number
  /** How many slots a partition has. A slot names one replica, or is empty. */
  readonly replicationFactor: number
  /** The members' ids, without duplicates. */
  readonly memberIds: readonly string[]
  /** Members that are still joining: they may hold data, but not their whole share yet. */
  readonly newcomers?: ReadonlySet<string>
  /** @returns the index in `memberIds` of the replica in a slot, or −1 if the slot is empty. */
  replica(partition: number, slot: number): number
}

/** Returns a function that says if a member is joining: absent from `before`, or a newcomer. */
export function newcomersTo(before: Holdings | undefined): (id: string) => boolean {
  const knownIds = new Set(before?.memberIds)
  return (id) => !knownIds.has(id) || before?.newcomers?.has(id) === true
}

export function holds(holdings: Holdings, partition: number, memberIndex: number): boolean {
  for (let slot = 0; slot < holdings.replicationFactor; slot++) {
    if (holdings.replica(partition, slot) === memberIndex) return true
  }
  return false
}
