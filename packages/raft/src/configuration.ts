/**
 * Identifies a node for the life of its disk. A node that loses its disk gets a new id, because it
 * has forgotten the votes and acknowledgements that it gave under the old id.
 */
export type NodeId = string

/** The group's members. A node uses the last configuration in its log, committed or not (§6). */
export interface Configuration {
  readonly voters: readonly NodeId[]
  /** The new voters during a change. The configuration is then joint (the paper's C-old,new). */
  readonly next?: readonly NodeId[]
  /** Members that receive the log but do not vote, like etcd's learners. */
  readonly listeners: readonly NodeId[]
}

export function isVoter({ voters, next }: Configuration, id: NodeId): boolean {
  return voters.includes(id) || next?.includes(id) === true
}

export function membersOf({ voters, next = [], listeners }: Configuration): NodeId[] {
  return [...new Set([...voters, ...next, ...listeners])]
}

/**
 * The highest value that a majority of the voters has reached. In a joint configuration both sets
 * need a majority (§6). 0 when there are no voters.
 */
export function reachedByQuorum(
  { voters, next }: Configuration,
  reachedBy: (voter: NodeId) => number,
): number {
  const sets = next === undefined ? [voters] : [voters, next]
  const reached = sets.map((set) => {
    const values = set.map(reachedBy).sort((a, b) => b - a)
    return values[Math.floor(set.length / 2)] ?? 0
  })
  return Math.min(...reached)
}

export function isQuorum(configuration: Configuration, has: (voter: NodeId) => boolean): boolean {
  return reachedByQuorum(configuration, (voter) => (has(voter) ? 1 : 0)) === 1
}

export function sameMembers(one: readonly NodeId[], other: readonly NodeId[]): boolean {
  return one.length === other.length && one.every((id) => other.includes(id))
}
