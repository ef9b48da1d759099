import { type Moment, momentOf, type ReplicaQuorum, type StampText } from '@cassiopeia/protocol'
import { standsFor } from '../../replica/heirs'
import type { KeyPast, PastCell } from '../../replica/recent-cells'
import { isWeakStamp } from '../../replica/weak-writes'

/**
 * Decides whether an operation has taken effect, when the key's own record no longer says so: a
 * plain write erases the record, and 64 later operations fill it. Pure.
 *
 * A cell is *chosen* once a quorum has accepted it. Reads at QUORUM and Paxos rounds answer only
 * from chosen cells. A round may build on a cell that only a minority has; the round's cell is then
 * its descendant. So an attempt has taken effect exactly if its cell, or a descendant, is chosen.
 *
 * The caller has just decided a round above all attempts. Every later round builds on that round's
 * cell or on a later plain write. So only cells up to that round matter, and a replica that has
 * reached it accepts no more of them. The replicas' reports (`RecentCells`) then give the answer.
 */

/** Everything that was sent for one operation. */
export interface Attempts {
  /** The stamps under which it was sent as a plain write. */
  readonly sent: readonly StampText[]
  /** The ballots of the rounds that have run it. No two rounds of a key share a moment. */
  readonly rounds: readonly Moment[]
}

/** `by` is the element of `Attempts` that has taken effect. */
export type Fate = { readonly by: string } | 'never' | 'unknown'

export function firstMomentOf({ sent, rounds }: Attempts): Moment {
  return [...sent.map(momentOf), ...rounds].sort()[0]!
}

/** A cell with the replicas that have accepted it, and those that may have, as bits. */
interface CountedCell {
  readonly stamp: StampText
  round: PastCell['round']
  certain: number
  possible: number
}

/** The recent cells of one key, merged from the reports of its replicas. */
export class Lineage {
  /** In the order of their stamps, so parents come before their descendants. */
  private readonly cells: CountedCell[]
  /** The replicas that may accept, or have accepted, any cell without reporting it. */
  private readonly unsure: number = 0

  /**
   * @param reports By replica; undefined for one that has not answered.
   * @param importsPlain Whether rounds may get plain writes from other datacenters: `Task.plain`.
   * Otherwise they import only weak writes.
   */
  constructor(
    reports: readonly (KeyPast | undefined)[],
    private readonly quorum: Pick<ReplicaQuorum, 'isMet'>,
    private readonly importsPlain = false,
  ) {
    const cells = new Map<StampText, CountedCell>()
    for (const [replica, report] of reports.entries()) {
      if (report?.isRemembered !== true || !report.isClosed) this.unsure |= 1 << replica
      for (const { stamp, isCertain, round } of report?.cells ?? []) {
        const cell = cells.get(stamp) ?? { stamp, round, certain: 0, possible: 0 }
        cells.set(stamp, cell)
        // A repair or a hint brings a round's cell without its parent.
        if (round?.parent !== undefined) cell.round = round
        cell.possible |= 1 << replica
        if (isCertain) cell.certain |= 1 << replica
      }
    }
    this.cells = [...cells.values()].sort((a, b) => (a.stamp < b.stamp ? -1 : 1))
  }

  fateOf(attempts: Attempts): Fate {
    const { quorum, unsure } = this
    const first = firstMomentOf(attempts)
    const importable = this.importsPlain ? attempts.sent : attempts.sent.filter(isWeakStamp)
    /** For each version of the key: the operation's fate if that version was chosen. */
    const fates = new Map<StampText, Fate>(attempts.sent.map((by) => [by, { by }]))
    const ofVersion = (version: StampText | undefined): Fate => {
      if (version === undefined) return 'unknown'
      return fates.get(version) ?? (momentOf(version) < first ? 'never' : 'unknown')
    }
    const ofCell = ({ stamp, round }: CountedCell): Fate => {
      const moment = momentOf(stamp)
      if (moment < first) return 'never'
      if (round === undefined) return ofPlain(stamp, attempts.sent)
      if (attempts.rounds.includes(moment)) return { by: moment }
      const { changed, since, parent } = round
      const isChange = momentOf(changed) === moment
      const inherited = ofVersion(isChange ? parent : changed)
      if (inherited !== 'never') return inherited
      // A round that imports a plain write has two parents. Its record begins at that write.
      const base = parent === undefined || parent === stamp ? changed : parent
      const mayImport = importable.some((sent) => base < sent && momentOf(sent) <= since)
      return mayImport ? 'unknown' : ofVersion(base)
    }
    let mayBeChosen = quorum.isMet(unsure)
    for (const cell of this.cells) {
      const fate = ofCell(cell)
      const version = cell.round?.changed ?? cell.stamp
      if (momentOf(version) === momentOf(cell.stamp)) fates.set(version, fate)
      if (fate === 'never') continue
      if (fate !== 'unknown' && quorum.isMet(cell.certain)) return fate
      mayBeChosen ||= quorum.isMet(cell.possible | unsure)
    }
    return mayBeChosen ? 'unknown' : 'never'
  }
}

function ofPlain(stamp: StampText, sent: readonly StampText[]): Fate {
  const bytes = Buffer.from(stamp, 'hex')
  const by = sent.findLast((each) => standsFor(bytes, 0, Buffer.from(each, 'hex'), 0))
  return by === undefined ? 'never' : { by }
}
