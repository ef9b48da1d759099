/** The name of a dropped keyspace, with the nodes that would go on serving it without the drop. */
export interface FreedName {
  /** Empty if the keyspace was dropped under several names. */
  readonly name: string
  /** The id of the dropped keyspace. */
  readonly id: number
  /** The epoch of the drop. */
  readonly epoch: number
  /** The seats of the keyspace's replicas that counted for QUORUM. */
  readonly seats: readonly number[]
  /** The size of its smallest quorum. */
  readonly quorum: number
}

export function isFreedName(value: unknown): value is FreedName {
  const { name, id, epoch, seats, quorum } = (value ?? {}) as Partial<FreedName>
  if (typeof name !== 'string' || !Array.isArray(seats)) return false
  return [id, epoch, quorum, ...seats].every((each) => Number.isSafeInteger(each) && each >= 0)
}
