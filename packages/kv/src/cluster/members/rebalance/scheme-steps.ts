import {
  homeFactor,
  isSameScheme,
  type ReplicaRow,
  type RowMove,
  replicaBits,
  type Scheme,
} from '@cassiopeia/protocol'
import { changedGroups, groupsOf } from './handover'
import {
  atRest,
  differenceOf,
  hasMajority,
  isLost,
  moveOf,
  type RowDifference,
  replicasOf,
  withFactor,
} from './row-moves'

export interface SeatFacts {
  siteOf(seat: number): string
  isMember(seat: number): boolean
}

export type SchemeRow = ReplicaRow & { readonly scheme: Scheme }

/**
 * Finds the steps that take one partition (row) to its goal, if the row has a *scheme*: a number of
 * replicas for each datacenter. Pure.
 *
 * A datacenter *counts* if the row's scheme lists it; only then do quorums use its replicas. The
 * *home* datacenters decide on QUORUM and Paxos. Replicas join and leave within their datacenter,
 * one at a time, as they do without schemes. Other steps change only the scheme. A datacenter goes
 * through these states:
 *
 *                  fill                  prove, count
 *   no replicas ─────────▶ not counting ─────────────▶ counting
 *               ◀─────────    │    ▲    ◀─────────────
 *                  clear      ▼    │       uncount
 *                              home
 *
 * - To *prove* a datacenter is to compare its replicas with those of the other datacenters.
 * - A datacenter that does not count is in no quorum, so it is filled and cleared without a joint
 *   stage (in which requests need both the old and the new quorum). The home serves its clients.
 * - No datacenter stops counting before all replicas of the goal have arrived.
 * - A datacenter enters and leaves the home only through the state "not counting". So its replicas
 *   never serve LOCAL_QUORUM by themselves while they may hold cells of undecided Paxos rounds.
 *   Only the successor of a lost home enters directly, because no round can run then.
 *
 * Rejected: moving the home in one joint stage. A Paxos round that reaches only the old home would
 * leave its undecided cell on a majority there, and local reads would return that cell afterwards.
 */
export class SchemeSteps {
  private readonly isHomeLost: boolean
  private parts: Map<string, RowDifference> | undefined

  constructor(
    private readonly row: SchemeRow,
    private readonly goal: SchemeRow,
    private readonly seats: SeatFacts,
  ) {
    this.isHomeLost = isLost(row, (seat) => !seats.isMember(seat), seats.siteOf)
  }

  /** Whether the home is lost, and no datacenter that counts can take its place. */
  get hasNoHeir(): boolean {
    return this.isHomeLost && this.heir() === undefined
  }

  /** The row after a change that needs no move; undefined if there is none. */
  corrected(): ReplicaRow | undefined {
    const { row, goal, seats } = this
    const scheme = row.scheme.filter((each) => each.isHome || this.isIntact(each.datacenter))
    // Until a lost home has a successor, any replica may have the only copy of a write.
    const isKept = (seat: number) =>
      shareOf(scheme, seats.siteOf(seat)) !== undefined ||
      (seats.isMember(seat) && (this.isHomeLost || goal.holders.includes(seat)))
    const holders = row.holders.filter(isKept)
    if (holders.length < row.holders.length || scheme.length < row.scheme.length) {
      return { holders, factor: row.factor, scheme }
    }
    if (row.move !== undefined) return undefined
    if (this.datacenters.length === 0 && isSameScheme(scheme, goal.scheme) && !this.isHomeLost) {
      return goal
    }
    const move = this.schemeMove()
    if (move === undefined || changedGroups({ ...row, move }, seats.siteOf).length > 0) {
      return undefined
    }
    return { holders, factor: move.factor, scheme: move.scheme! }
  }

  /** The next move that changes only the scheme; undefined if replicas have to move first. */
  schemeMove(): RowMove | undefined {
    const scheme = this.nextScheme()?.sort((a, b) => (a.datacenter < b.datacenter ? -1 : 1))
    if (scheme === undefined) return undefined
    const gains = scheme.some(({ datacenter }) => !this.counts(datacenter))
    const stage = gains ? 'copying' : 'joining'
    return { stage, joiner: -1, leaver: -1, factor: homeFactor(scheme), scheme }
  }

  /** Whether the move that is under way changes only the scheme, and is still the next step. */
  get isSchemeMoveDue(): boolean {
    const next = this.schemeMove()?.scheme
    return next !== undefined && isSameScheme(next, this.row.move!.scheme!)
  }

  /** The datacenters whose replicas may move now: the home first, those not counting last. */
  get datacenters(): string[] {
    if (this.isHomeLost) return []
    const rank = (datacenter: string) => {
      const share = shareOf(this.row.scheme, datacenter)
      return share === undefined ? 2 : share.isHome ? 0 : 1
    }
    const names = this.goal.scheme.map(({ datacenter }) => datacenter)
    return names.filter((name) => !this.hasArrived(name)).sort((a, b) => rank(a) - rank(b))
  }

  /** The part of the row that lies in one datacenter, as if it were a row without a scheme. */
  partIn(datacenter: string): RowDifference {
    this.parts ??= new Map()
    const part = this.parts.get(datacenter) ?? this.findPart(datacenter)
    this.parts.set(datacenter, part)
    return part
  }

  /** The `partIn` that the current move changes; undefined if the move must be abandoned. */
  get movingPart(): RowDifference | undefined {
    const { joiner, leaver, stage, scheme } = this.row.move!
    const datacenter = this.seats.siteOf(joiner < 0 ? leaver : joiner)
    if (this.isHomeLost || shareOf(this.goal.scheme, datacenter) === undefined) return undefined
    const part = this.partIn(datacenter)
    const factor = shareOf(scheme!, datacenter)?.factor ?? 0
    return { ...part, row: { ...part.row, move: { stage, joiner, leaver, factor } } }
  }

  /** The move by which a replica joins or leaves a datacenter, or both. */
  moveIn(datacenter: string, seats: Pick<RowMove, 'joiner' | 'leaver'>): RowMove {
    const { factor } = shareOf(this.goal.scheme, datacenter)!
    const move = moveOf(this.partIn(datacenter), { ...seats, factor })
    const scheme = withFactor(this.row.scheme, datacenter, move.factor)
    return { ...move, factor: homeFactor(scheme), scheme }
  }

  /** How many live replicas are missing in the datacenters that count and will keep counting. */
  lacking(isLive: (seat: number) => boolean): number {
    let sum = 0
    for (const { datacenter, isHome } of this.row.scheme) {
      const { row, wanted } = this.partIn(datacenter)
      const due = isHome ? Math.max(wanted, row.holders.length) : wanted
      sum += Math.max(0, due - row.holders.filter(isLive).length)
    }
    return sum
  }

  private nextScheme(): Scheme[number][] | undefined {
    const { scheme } = this.row
    const { scheme: wanted } = this.goal
    const local = scheme.filter(({ isHome }) => !isHome)
    if (this.isHomeLost) {
      const heir = this.heir()
      return heir && local.map((each) => (each === heir ? { ...each, isHome: true } : each))
    }
    const isLeft = ({ datacenter }: Scheme[number]) =>
      this.partIn(datacenter).row.holders.some((seat) => this.seats.isMember(seat))
    if (!scheme.every(isLeft)) return scheme.filter(isLeft)
    const filled = wanted.filter(
      ({ datacenter, isHome }) =>
        !isHome && !this.counts(datacenter) && this.hasArrived(datacenter),
    )
    // Proving a datacenter needs Paxos rounds, so a home without a majority is healed first.
    const mayProve = this.datacenters.length === 0 || this.hasMajority
    if (filled.length > 0 && mayProve) return [...scheme, ...filled]
    if (this.datacenters.length > 0 || isSameScheme(scheme, wanted)) return undefined
    const staying = scheme.filter(
      ({ datacenter, isHome }) => isHome || shareOf(wanted, datacenter)?.isHome === false,
    )
    if (staying.length < scheme.length) return staying
    // A datacenter that leaves the home counts again in the next step.
    return wanted.filter(({ datacenter, isHome }) => isHome || shareOf(local, datacenter))
  }

  private get hasMajority(): boolean {
    return hasMajority(this.row, (seat) => this.seats.isMember(seat), this.seats.siteOf)
  }

  /** The datacenter that replaces a lost home; if possible, one that the goal has as home. */
  private heir(): Scheme[number] | undefined {
    const able = this.row.scheme.filter((each) => !each.isHome && this.isIntact(each.datacenter))
    return able.find(({ datacenter }) => shareOf(this.goal.scheme, datacenter)?.isHome) ?? able[0]
  }

  /** Whether a datacenter's remaining members have all writes that it has acknowledged. */
  private isIntact(datacenter: string): boolean {
    const { row, seats } = this
    const members = replicaBits(replicasOf(row), seats.isMember)
    return groupsOf(row, seats.siteOf, datacenter).present.isWitnessed(members)
  }

  private counts(datacenter: string): boolean {
    return shareOf(this.row.scheme, datacenter) !== undefined
  }

  private hasArrived(datacenter: string): boolean {
    const { missing, surplus } = this.partIn(datacenter)
    return missing.length + surplus.length === 0
  }

  private findPart(datacenter: string): RowDifference {
    const isThere = (seat: number) => this.seats.siteOf(seat) === datacenter
    const holders = this.row.holders.filter(isThere)
    const factor = shareOf(this.row.scheme, datacenter)?.factor ?? holders.length
    return differenceOf({ holders, factor }, this.goal.holders.filter(isThere))
  }
}

/**
 * Gives a row its first scheme, with the same quorums as before: every datacenter that has a holder
 * becomes part of the home. A move that is under way ends.
 */
export function withScheme(row: ReplicaRow, siteOf: SeatFacts['siteOf']): SchemeRow {
  const sites = row.holders.map(siteOf).sort()
  const vacant = row.factor - sites.length
  const scheme = [...new Set(sites)].map((datacenter, i) => ({
    datacenter,
    factor: sites.filter((site) => site === datacenter).length + (i === 0 ? vacant : 0),
    isHome: true,
  }))
  return { ...atRest(row), scheme }
}

function shareOf(scheme: Scheme, datacenter: string): Scheme[number] | undefined {
  return scheme.find((each) => each.datacenter === datacenter)
}
