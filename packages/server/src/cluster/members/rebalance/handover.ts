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

/** A condition on the participants of a comparison. Only `replicas` can help to meet it. */
interface Need {
  readonly replicas: number
  isMet(taking: number): boolean
}

/**
 * The rule for who must compare a row before its next groups count alone. Pure.
 *
 * Each level that promises anything is a majority of one group: the home for QUORUM, and for
 * LOCAL_QUORUM the client's datacenter, or the home if that datacenter is part of it or does not
 * count. EACH_QUORUM and ALL include a majority of each of these groups.
 *
 * **Wherever the group of any client changes, the participants witness the present group, and
 * meet the next one.** Then that client's later requests see its earlier writes:
 *
 * - A write of an earlier version of the row is on a majority of the present group. A witness has
 *   taken it before the comparison, because it refuses that version afterwards. The comparison
 *   copies it to all participants, so a majority of the next group has it.
 * - A write of the joint stage needs a majority of the next group itself.
 * - A group that stays the same needs nothing.
 *
 * Rejected: looking only at QUORUM. When a datacenter begins or ends to count, the home stays the
 * same, but that datacenter's clients get another group.
 *
 * Two more needs arise only with datacenters:
 *
 * - Before a datacenter serves its own clients, all its replicas and a majority of the home take
 *   part. It may have been in the home, and still hold the cell of a round that was never decided.
 * - A home that is lost has no witnesses. All other groups are witnessed instead, so the next home
 *   has every write that the surviving datacenters have acknowledged.
 *
 * Sets of replicas are bits in the order of `replicas`.
 */
export class Handover {
  readonly replicas: readonly number[]
  /** The groups that change. A move without any needs no comparison. */
  readonly changes: readonly RowQuorum[]
  /** Whether too many replicas of the home were removed. */
  readonly isRecovery: boolean
  private readonly members: number
  private readonly needs: Need[] = []

  /**
   * @param isMember false for a removed node. It can never come back with older data, so a
   * majority of the next group may be smaller by one.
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

  isEnough(taking: number): boolean {
    return this.needs.every((need) => need.isMet(taking))
  }

  /** The replicas that would bring these participants nearer to being enough. */
  helpful(taking: number): number {
    return this.needs.reduce((all, need) => (need.isMet(taking) ? all : all | need.replicas), 0)
  }

  /**
   * The replicas that take part if they can: those that begin or end to count. Writes at ONE may be
   * on one of them alone, and reads at ONE may ask one of them alone.
   *
   * All take part if the only witness may be salvaged: any may have a write that it has lost.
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
   * Whether requests can meet the next groups, as they must in the joint stage. Also true if all
   * members of such a group are live, because waiting would not help then.
   */
  isServed(live: number): boolean {
    return this.changes.every(
      ({ next }) =>
        next.isWitnessed(live) &&
        (next.isMet(live) || (next.replicas & this.members & ~live) === 0),
    )
  }

  private needWitnesses(present: ReplicaQuorum): void {
    this.needs.push({ replicas: present.replicas, isMet: (taking) => present.isWitnessed(taking) })
  }

  private needHeirs(next: ReplicaQuorum): void {
    const isMet = (taking: number) => {
      const heirs = taking | ~this.members
      // There may be fewer next holders than a majority of their factor. Then all of them take part.
      return next.isMet(heirs) || (next.replicas & ~heirs) === 0
    }
    this.needs.push({ replicas: next.replicas, isMet })
  }

  private needAll({ replicas }: ReplicaQuorum): void {
    this.needs.push({ replicas, isMet: (taking) => (replicas & this.members & ~taking) === 0 })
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
 * The node that works on a row's move and reports when it is done: the joining node. If none joins,
 * it is a live one of the groups that change. If two nodes disagree on which one that is, both do
 * the work, which is harmless.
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
  const heirs = changedGroups(row, siteOf).reduce((all, { next }) => all | next.replicas, 0)
  const able = row.holders.filter((seat, i) => (heirs & (1 << i)) !== 0 && isLive(seat))
  // The holder that has joined last knows whether the row was proven since.
  return (row.scheme === undefined ? able[0] : able.at(-1)) ?? -1
}
