import {
  ConsistencyLevel,
  type ReplicaQuorum,
  type RowQuorum,
  replicaBits,
  rowQuorum,
} from '@cassiopeia/protocol'
import {
  isAloneInGroup,
  isSchemeMove,
  type MovingRow,
  majoritiesOf,
  replicasOf,
  type SiteOf,
} from './row-moves'

/** A condition on the set of replicas that compare their data before a move finishes. */
interface Need {
  /** The replicas that can help meet the condition, as a bit mask. */
  readonly replicas: number
  isMet(taking: number): boolean
}

/**
 * Decides which replicas must compare their data before a partition's move may finish. Pure.
 *
 * A partition may have a *scheme*: a number of replicas for each datacenter. A datacenter *counts*
 * if the scheme lists it. The scheme marks some datacenters as the *home*.
 *
 * Each consistency level that promises anything needs a majority of one *group* of replicas. For
 * QUORUM the group is the home. For LOCAL_QUORUM it is the client's datacenter. But if that
 * datacenter is part of the home, or does not count, the group is the home. EACH_QUORUM and ALL
 * include a majority of each of these groups. A set of replicas *witnesses* a group if it
 * intersects every majority of the group.
 *
 * **If a move changes any client's group, the participants of the comparison must witness the
 * present group, and include a majority of the next.** Then that client sees its earlier writes:
 *
 * - A write made under an earlier version of the partition's row (its entry in the cluster map) is
 *   on a majority of the present group, and so on some participant. That participant stored the
 *   write before the comparison, because it refuses writes of that version afterwards. The
 *   comparison copies the write to all participants, so a majority of the next group has it.
 * - A write made in the move's joint stage ('joining') needs a majority of both groups anyway.
 * - A group that stays the same needs nothing.
 *
 * Rejected: looking only at QUORUM. When a datacenter starts or stops counting, the home stays the
 * same, but that datacenter's clients get another group.
 *
 * Two more conditions arise only with datacenters:
 *
 * - Before a datacenter starts counting, all its replicas and a majority of the home take part. The
 *   datacenter may have been in the home, and still hold the cell of an undecided Paxos round.
 * - A home that is lost has no witnesses. All other groups are witnessed instead, so the next home
 *   has every write that the surviving datacenters have acknowledged.
 *
 * Sets of replicas are bit masks, in the order of `replicas`.
 */
export class Handover {
  readonly replicas: readonly number[]
  /** The groups that change. A move without any needs no comparison. */
  readonly changes: readonly RowQuorum[]
  /** Whether the home is lost: its remaining members no longer witness it. */
  readonly isRecovery: boolean
  private readonly members: number
  private readonly needs: Need[] = []

  /**
   * @param isMember false for a removed node. A removed node can never come back with older data,
   * so it counts towards a majority of the next group without taking part.
   */
  constructor(
    private readonly row: MovingRow,
    private readonly siteOf: SiteOf | undefined,
    isMember: (seat: number) => boolean,
  ) {
    this.replicas = replicasOf(row)
    this.members = replicaBits(this.replicas, isMember)
    this.changes = changedGroups(row, siteOf)
    const isLost = (group: ReplicaQuorum) =>
      row.scheme !== undefined && !group.isWitnessed(this.members)
    this.isRecovery = isLost(majoritiesOf(row, siteOf).present)
    for (const { present, next } of this.changes) {
      if (!(this.isRecovery && isLost(present))) this.needWitnesses(present)
      this.needHeirs(next)
    }
    for (const { datacenter, isHome } of row.scheme ?? []) {
      if (this.isRecovery && !isHome) this.needWitnesses(groupsOf(row, siteOf, datacenter).present)
    }
    for (const { datacenter, isHome } of row.move?.scheme ?? []) {
      const counts = row.scheme?.some((each) => each.datacenter === datacenter)
      if (isHome || counts) continue
      const { present, next } = groupsOf(row, siteOf, datacenter)
      this.needAll(next)
      this.needHeirs(present)
    }
  }

  isEnough(participants: number): boolean {
    return this.needs.every((need) => need.isMet(participants))
  }

  /** The replicas that could help with the conditions that these participants do not meet. */
  helpful(participants: number): number {
    return this.needs.reduce(
      (all, need) => (need.isMet(participants) ? all : all | need.replicas),
      0,
    )
  }

  /**
   * The replicas that take part if they can: those that enter or leave the quorums. A write at ONE
   * may be on just one of them, and a read at ONE may ask just one of them.
   *
   * If the move changes only the scheme, and affects a group with a single replica, all members
   * take part. That replica may be damaged, and any other member may have a write that it has lost.
   */
  get desired(): number {
    if (this.isRecovery) return this.members
    const { row, replicas, siteOf } = this
    const alone = replicaBits(replicas, (seat) => isAloneInGroup(row, seat, siteOf))
    const isWitnessAlone = this.changes.some(({ present }) => (present.replicas & alone) !== 0)
    if (isWitnessAlone && isSchemeMove(row.move)) return this.members
    const sites = siteOf && { own: undefined, of: siteOf }
    const { present, next } = rowQuorum(row, replicas, ConsistencyLevel.ALL, sites)
    return present.replicas ^ next.replicas
  }

  /**
   * Whether the live replicas include a majority of each next group, which requests need in the
   * joint stage. A group whose remaining members are all live passes too, because waiting would not
   * help.
   */
  isServed(live: number): boolean {
    return this.changes.every(
      ({ next }) =>
        next.isWitnessed(live) &&
        (next.isMet(live) || (next.replicas & this.members & ~live) === 0),
    )
  }

  private needWitnesses(present: ReplicaQuorum): void {
    this.needs.push({
      replicas: present.replicas,
      isMet: (participants) => present.isWitnessed(participants),
    })
  }

  /** Requires that a majority of this group takes part, and so inherits the data. */
  private needHeirs(next: ReplicaQuorum): void {
    const isMet = (participants: number) => {
      const counted = participants | ~this.members
      // The next group may have fewer replicas than a majority needs. Then all of them take part.
      return next.isMet(counted) || (next.replicas & ~counted) === 0
    }
    this.needs.push({ replicas: next.replicas, isMet })
  }

  private needAll({ replicas }: ReplicaQuorum): void {
    this.needs.push({
      replicas,
      isMet: (participants) => (replicas & this.members & ~participants) === 0,
    })
  }
}

/** The majorities that a move changes for some client. The same change may appear twice. */
export function changedGroups(row: MovingRow, siteOf: SiteOf | undefined): RowQuorum[] {
  const listed = [...(row.scheme ?? []), ...(row.move?.scheme ?? [])]
  const local = new Set(listed.filter(({ isHome }) => !isHome).map(({ datacenter }) => datacenter))
  const all = [majoritiesOf(row, siteOf), ...[...local].map((own) => groupsOf(row, siteOf, own))]
  return all.filter(
    ({ present, next }) => present.replicas !== next.replicas || present.required !== next.required,
  )
}

/** The majorities that serve LOCAL_QUORUM for the clients of a datacenter. */
export function groupsOf(row: MovingRow, siteOf: SiteOf | undefined, own: string): RowQuorum {
  const sites = siteOf && { own, of: siteOf }
  return rowQuorum(row, replicasOf(row), ConsistencyLevel.LOCAL_QUORUM, sites)
}

/**
 * Returns the seat of the node that carries out a partition's move and reports when it is done.
 * That is the joining node, or if none joins, a live replica of a group that changes. If two nodes
 * each consider themselves the worker, both do the work, which is harmless.
 *
 * @returns -1 when nothing moves, or no such node answers.
 */
export function workerOf(
  row: MovingRow,
  isLive: (seat: number) => boolean,
  siteOf?: SiteOf,
): number {
  if (row.move === undefined) return -1
  if (row.move.joiner >= 0) return row.move.joiner
  const counted = changedGroups(row, siteOf).reduce((all, { next }) => all | next.replicas, 0)
  const able = row.holders.filter((seat, i) => (counted & (1 << i)) !== 0 && isLive(seat))
  // With a scheme, the replica that joined last is chosen. It knows whether repair has proven the
  // partition consistent since then.
  return (row.scheme === undefined ? able[0] : able.at(-1)) ?? -1
}
