import { invariant } from '../common/invariant'
import type { ConsistencyCode } from './consistency-level'
import { levelGroups, type ReplicaGroup } from './level-groups'
import type { RowMove } from './replica-rows'
import type { Scheme } from './scheme'

/** The most replicas that hold a partition. With one more that joins, they fit 32 bits. */
export const ROW_HOLDERS_MAX = 31

/**
 * Which replicas must agree before a request is answered, or before a change of members continues.
 *
 * The replicas of an operation are bits: replica *i* is `1 << i`. A quorum is a list of groups of
 * replicas, each with the number that must agree in it. A set of replicas **meets** the quorum if
 * it has that many of every group.
 *
 * 1. *A set that meets the quorum still meets it after replicas are added*, since each number is
 *    only a lower bound. So the quorum can still be met if all replicas except the lost ones meet
 *    it: `isMet(~lost)`.
 * 2. *The asked replicas overlap every set that meets the quorum exactly if the other replicas do
 *    not meet it.* If the others meet it, they are such a set without an asked replica. If they do
 *    not, no subset of them does (1), so every set that meets it contains an asked replica.
 * 3. *Two sets that meet majorities of the same group overlap*: together they have more replicas
 *    than the group.
 * 4. *This also holds while a partition moves.* First the present replicas are the only group, then
 *    the present and the next replicas are two groups, then the next replicas are the only group.
 *    Neighbouring stages have a group in common (3). The first and the last have none, so two more
 *    rules separate them. A replica refuses requests made for an earlier version of the partition's
 *    replica set. And before the last stage, a repair reads from replicas that overlap every
 *    present majority, and copies what they hold to a majority of the next replicas.
 *
 * Rejected: counting answers instead of collecting bits. Every group would need its own counter,
 * updated with each answer, and a replica that answers twice would count twice.
 */
export class ReplicaQuorum {
  /** All replicas that belong to some group. */
  readonly replicas: number
  /** The sum of the required answers over all groups, for error messages. */
  readonly required: number

  constructor(readonly groups: readonly ReplicaGroup[]) {
    this.replicas = groups.reduce((all, { replicas }) => all | replicas, 0)
    this.required = groups.reduce((sum, { required }) => sum + required, 0)
  }

  /** Whether enough replicas of every group agree. Bits of other replicas do not count. */
  isMet(agreed: number): boolean {
    const { groups } = this
    for (let i = 0; i < groups.length; i += 1) {
      const { replicas, required } = groups[i]!
      if (bitCount(agreed & replicas) < required) return false
    }
    return true
  }

  /**
   * Whether the asked replicas overlap every set that meets the quorum. Then they hold every write
   * that the quorum has acknowledged, and a write that they refuse is never acknowledged. If there
   * are too few replicas to meet the quorum, any one of them is enough; but at least one is needed,
   * since it may hold what was written at a lower level.
   */
  isWitnessed(asked: number): boolean {
    return (asked & this.replicas) !== 0 && !this.isMet(~asked)
  }

  /** The replicas that have not agreed yet, and are in groups that still need answers. */
  lacking(agreed: number): number {
    const { groups } = this
    let lacking = 0
    for (let i = 0; i < groups.length; i += 1) {
      const { replicas, required } = groups[i]!
      if (bitCount(agreed & replicas) < required) lacking |= replicas
    }
    return lacking & ~agreed
  }

  /**
   * Whether every set that meets this quorum also meets `other`. For each group of `other`, it adds
   * up how many of that group's replicas each of our groups is sure to supply. So our groups must
   * not overlap.
   */
  implies(other: ReplicaQuorum): boolean {
    return other.groups.every((wanted) => {
      let certain = 0
      for (const { replicas, required } of this.groups) {
        certain += Math.max(0, required - bitCount(replicas & ~wanted.replicas))
      }
      return certain >= wanted.required
    })
  }

  /** How many answers there are, counted like `required`. */
  count(agreed: number): number {
    let sum = 0
    for (const { replicas } of this.groups) sum += bitCount(agreed & replicas)
    return sum
  }
}

/** The quorums of one partition at one consistency level. */
export interface RowQuorum {
  /** The quorum among the present holders. Reads use their votes. */
  readonly present: ReplicaQuorum
  /**
   * The quorum among the holders after the move; the same object as `present` if there is no move.
   */
  readonly next: ReplicaQuorum
  /** What a request must meet: `present`, and in a move's 'joining' stage also `next`. */
  readonly joint: ReplicaQuorum
  /** In the 'joining' stage, the bits of the replicas that count only in `present`; else 0. */
  readonly leaving: number
}

/** The datacenters of nodes, as a coordinator sees them. */
export interface Sites {
  /** The coordinator's datacenter. Only the LOCAL levels depend on it. */
  readonly own: string | undefined
  /** The datacenter of a present or former member, by its seat (member number). */
  of(seat: number): string | undefined
}

/** The parts of a `ReplicaRow` that determine its quorums. */
export interface QuorumRow {
  readonly factor: number
  readonly scheme?: Scheme | undefined
  readonly move?: RowMove | undefined
}

/**
 * Returns the quorums of a partition at a consistency level.
 * @param replicas Seats in the order of their bits: the holders in any order, then the joining one.
 * @param sites Needed if the row or its move has a scheme.
 */
export function rowQuorum(
  row: QuorumRow,
  replicas: readonly number[],
  level: ConsistencyCode,
  sites?: Sites,
): RowQuorum {
  const { move } = row
  const bitsIn = (datacenter: string): number => {
    invariant(sites !== undefined, 'the quorums of a scheme are made with the datacenters of seats')
    return replicaBits(replicas, (seat) => sites.of(seat) === datacenter)
  }
  const quorumWithout = (absent: number | undefined, { factor, scheme }: QuorumRow) => {
    const holders = replicaBits(replicas, (seat) => seat !== absent)
    return new ReplicaQuorum(levelGroups({ holders, factor, scheme, bitsIn }, level, sites?.own))
  }
  const present = quorumWithout(move?.joiner, row)
  if (move === undefined) return { present, next: present, joint: present, leaving: 0 }
  const next = quorumWithout(move.leaver, move)
  if (move.stage === 'copying') return { present, next, joint: present, leaving: 0 }
  return {
    present,
    next,
    joint: new ReplicaQuorum([...present.groups, ...next.groups]),
    leaving: present.replicas & ~next.replicas,
  }
}

/** The bits of the replicas whose seats are wanted. */
export function replicaBits(
  replicas: readonly number[],
  isWanted: (seat: number) => boolean,
): number {
  let bits = 0
  for (let i = 0; i < replicas.length; i += 1) if (isWanted(replicas[i]!)) bits |= 1 << i
  return bits
}

/** @see Warren, "Hacker's Delight", chapter 5. */
function bitCount(bits: number): number {
  const pairs = bits - ((bits >>> 1) & 0x55555555)
  const fours = (pairs & 0x33333333) + ((pairs >>> 2) & 0x33333333)
  return Math.imul((fours + (fours >>> 4)) & 0x0f0f0f0f, 0x01010101) >>> 24
}
