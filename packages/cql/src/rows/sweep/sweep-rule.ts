import {
  CELL_STAMP_AT,
  compareStamps,
  STAMP_TAG_BYTES,
  stampMs,
  writeStamp,
} from '@cassiopeia/protocol'
import type { CellContent } from '../cell-value'

/**
 * The rule by which the sweep removes entries from the cells of a table. One replica judges its own
 * cells, and asks no other. It has a *proof* P: all replicas have the same cells up to the stamp P,
 * or later cells of the same keys, and refuse further cells up to P. Only *proven* cells are
 * judged.
 *
 * - An entry is *hidden* if a proven entry hides it (`../hides.ts`), or if its column is dead.
 * - A null, a delete or an expired entry is *spent* if its grace period ended before P, it hides no
 *   entry, and no cell above P refers to what it covers.
 *
 * Hidden and spent entries are removed: their cell is written again without them, or is replaced by
 * a tombstone. Each such change is safe by itself, so any of them may be lost or reach only some
 * replicas.
 *
 * Why readers see no difference:
 *
 * 1. **Removing a hidden entry y.** Every replica has the entry x that hides y, or a later cell of
 *    x's key. If a client wrote that cell, it has x's shape and a higher timestamp, so it hides y
 *    too. If a sweep wrote it and left x out, then x was hidden by an entry that also hides y. The
 *    order of entries has no cycles, since of equal entries the first one stays. And x was not
 *    spent, by 2.
 * 2. **Removing a spent entry x.** Suppose that some replica has a value y that x hides. If y is
 *    proven, the judge has y too, or a cell above P under y's key. A client's cell there has y's
 *    shape, so it refers to the same column or element. A sweep's cell no longer says what it has
 *    replaced, so it counts for its whole row. In each case x is not spent. If y is not proven, it
 *    was written more than the grace period after x, with an older timestamp. Cassandra lets such a
 *    write appear too. A delete or a clear that x hides may appear again, which no reader notices.
 * 3. **No write is overwritten.** A change has the lowest stamp above the present proof, so it wins
 *    only against proven cells. The judge has every proven cell, and checks that the cell of the
 *    key is still the one that it has judged.
 * 4. **No read spans two steps.** A read is no snapshot. It might get y before one sweep removes y,
 *    and miss x after the next sweep has removed x. So changes are written only once P has been
 *    known for as long as a read may take. No replica has had y since P was proven.
 *
 * The argument needs one look at each key, at any moments after P was proven, and no snapshot.
 */
export class SweepRule {
  constructor(readonly terms: SweepTerms) {}

  isProven(cell: Buffer): boolean {
    return stampMs(cell, CELL_STAMP_AT) <= this.terms.proofMs
  }

  hasExpired(expiry: number): boolean {
    return expiry !== 0 && expiry * 1_000 <= this.terms.passedMs
  }

  /** Returns the proof that ends the grace period of a cell that was written at this time. */
  graceEndMs(writtenMs: number): number {
    const { graceMs, completeMs, proofMs, batchesMs = writtenMs } = this.terms
    return Math.max(writtenMs + graceMs, completeMs, writtenMs > batchesMs ? proofMs + 1 : 0)
  }

  /**
   * Whether a delete up to `timestamp` hides none of the entries, of which `lowest` is the oldest.
   */
  deletesNothing(timestamp: bigint, lowest: bigint): boolean {
    return timestamp < lowest
  }

  /** Whether the winner among this many entries for one column or element hides none. */
  hasNoRival(entries: number): boolean {
    return entries === 1
  }

  /**
   * Returns what a cell above the proof may have replaced on this replica alone.
   * @param content Undefined for a tombstone.
   */
  reachOf(content: CellContent | undefined): 'row' | 'entries' | 'nothing' {
    return content === undefined || content.isSwept ? 'row' : 'entries'
  }

  /**
   * Whether a cell is written again although some of its entries stay. A hidden value may be large
   * or secret. It would also keep the entry that hides it from ever being spent.
   */
  isRewritten(hiddenEntries: number): boolean {
    return hiddenEntries > 0
  }

  /**
   * Whether the header of a CQL partition may be removed. The replicas then agree on the cells
   * that it lists, and the caller checks that none is lacking. And the wall clock has passed the
   * header's timestamp, so later conditional writes get higher timestamps without it.
   */
  isHeaderSpent(newestMs: number, timestampMs: number): boolean {
    const { proofMs, passedMs } = this.terms
    return newestMs <= proofMs && timestampMs + HEADER_MS <= passedMs
  }

  /** Whether a change may be written, given the cell that its key has under the present proof. */
  isUnchanged(judged: Buffer, present: Buffer | undefined): boolean {
    if (present === undefined) return false
    return compareStamps(judged, CELL_STAMP_AT, present, CELL_STAMP_AT) === 0
  }

  /** Gives a change the lowest stamp above the present proof. */
  stamp(change: Buffer, presentProofMs: number): void {
    writeStamp(change, CELL_STAMP_AT, presentProofMs + 1, 0, LOWEST_TAG)
  }
}

export interface SweepTerms {
  /** The proof when the sweep of the partition began. */
  readonly proofMs: number
  /** A time that has certainly passed. Expiry goes by it. */
  readonly passedMs: number
  /** By how much the time of stamps is ahead of the wall clock. */
  readonly leadMs: number
  readonly graceMs: number
  /**
   * Nothing is spent before the proof has reached this time. A restore writes old timestamps for
   * longer than any grace period, so all its cells must be proven first.
   */
  readonly completeMs: number
  /**
   * An entry that was written after this time may hide a cell of an unfinished logged batch. Its
   * grace period lasts at least until the next proof.
   */
  readonly batchesMs?: number | undefined
  readonly isDead: (column: number) => boolean
}

/** A header stays this long after its timestamp, which covers the differences of clocks. */
export const HEADER_MS = 60_000

/** Above every timestamp. */
export const AFTER_ALL: bigint = 2n ** 64n

const LOWEST_TAG = Buffer.alloc(STAMP_TAG_BYTES)
