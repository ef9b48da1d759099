import { invariant } from '../common/invariant'
import type { ConsistencyCode } from './consistency-level'
import { levelGroups, type ReplicaGroup } from './level-groups'
import type { RowMove } from './replica-rows'
import type { Scheme } from './scheme'

/** The most replicas of a partition. With one more that is joining, each has a bit of a u32. */
export const ROW_HOLDERS_MAX = 31

/**
 * Which replicas must agree before a request is answered, or before a change of members continues.
 *
 * A set of replicas is a bit mask: replica *i* is `1 << i`. A quorum is a list of groups of
 * replicas, each with the number that must agree in it. A set of replicas **meets** the quorum if
 * it has that many of every group.
 *
 * 1. *A set that meets the quorum still meets it after replicas are added*, since each number is
 *    only a lower bound. So after some replicas have failed, `isMet(~failed)` tells whether the
 *    quorum can still be met.
 * 2. *A set A overlaps every set that meets the quorum if and only if the replicas outside A do not
 *    meet it.* If they meet it, they are a set that A does not overlap. If they do not, then by (1)
 *    no subset of them does, so every set that meets the quorum has a replica of A.
 * 3. *Two majorities of the same group overlap*: together they have more replicas than the group.
 * 4. *Quorums also overlap while a partition moves.* A move has three stages: the only group is the
 *    present replicas, then the present and the next replicas are two groups, then the only group
 *    is the next replicas. Neighbouring stages share a group, so they overlap by (3). The first and
 *    the last stage share none, so two more rules protect them. A replica refuses requests made for
 *    an earlier version of the partition's replica set. And before the last stage, a repair reads
 *    from replicas that overlap every present majority, and copies what they hold to a majority of
 *    the next replicas.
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
   * Whether the `asked` replicas overlap every set that meets the quorum. Then they hold every
   * write that the quorum has acknowledged, and a write that they refuse is never acknowledged. If
   * the groups are too small ever to meet the quorum, one asked replica is enough. None is not
   * enough, because the replicas may hold writes made at a lower consistency level.
   */
  isWitnessed(asked: number): boolean {
    return (asked & this.replicas) !== 0 && !this.isMet(~asked)
  }

  /**
   * Whether the `asked` replicas overlap every set that witnesses a group. Such a set is enough to
   * end a move. Two of them need not overlap: they may be the halves of a group of four.
   */
  overlapsWitnesses(asked: number): boolean {
    return this.groups.every(
      ({ replicas, required }) =>
        bitCount(asked & replicas) >= required || (replicas & ~asked) === 0,
    )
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
   * Whether every set that meets this quorum also meets `other`. For each group of `other`, it sums
   * the replicas that each of our groups is sure to contribute. Our groups must not overlap, or a
   * replica would count twice.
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

  /** The sum of the agreeing replicas over all groups, to compare with `required`. */
  count(agreed: number): number {
    let sum = 0
    for (const { replicas } of this.groups) sum += bitCount(agreed & replicas)
    return sum
  }
}

/** The quorums of one partition at one consistency level. */
export interface RowQuorum {
  /** The quorum among the replicas that hold the partition now. Reads use their answers. */
  readonly present: ReplicaQuorum
  /**
   * The quorum among the holders after the move; the same object as `present` if there is no move.
   */
  readonly next: ReplicaQuorum
  /** What a request must meet: `present`, and also `next` in the move's middle stage, 'joining'. */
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
 * @param replicas The seat of replica *i* at index *i*: the holders, then the joining replica.
 * @param sites Needed if the row or its move has a scheme (replicas by datacenter).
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

/** Returns the bit mask of the replicas whose seats satisfy `isWanted`. */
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
