/**
 * Decides when reads have paid for a merge of the upper runs. Pure.
 *
 * A row that was updated has cells in many runs, and a range opens a block in each of them. One
 * merge leaves two runs. It is due when both of these hold:
 *
 * - The blocks beyond each range's second have cost as much processor time as the merge would.
 * - The merge fits into an allowance of bytes, which grows by a share of all other bytes that the
 *   store writes. So a store that is written and read in turn does not merge after every flush.
 */

/** Merges for reads add at most this share to the bytes of the log, flushes and other merges. */
const WRITTEN_SHARE = 1 / 6
/**
 * The allowance is at most this share of the data, and that is its size when the store opens: the
 * data has been logged, flushed and merged before. It is enough for the largest upper runs.
 */
const ALLOWANCE_SHARE_MAX = 1 / 2
/** `onGrown` is called when the count has grown by this number, plus an eighth. */
const STEP = 4_096

export class ReadMerges {
  /** The runs beyond the second in which ranges have opened a block, since runs were merged. */
  extraRuns = 0
  private reportAt = STEP
  /** How far the allowance is below its maximum. */
  private spentBytes = 0
  private writtenBefore = 0

  constructor(private readonly onGrown: () => void) {}

  /** Notes a range that has opened blocks in this many runs of values. */
  noteRange(runs: number): void {
    if (runs <= 2) return
    this.extraRuns += runs - 2
    if (this.extraRuns < this.reportAt) return
    this.reportAt = this.extraRuns + this.extraRuns / 8 + STEP
    this.onGrown()
  }

  /**
   * The bytes that a merge for reads may write now.
   * @param dataBytes The size of all runs before compression.
   * @param writtenBytes All bytes that the store has written since it was opened.
   */
  allowance(dataBytes: number, writtenBytes: number): number {
    const earned = (writtenBytes - this.writtenBefore) * WRITTEN_SHARE
    this.spentBytes = Math.max(0, this.spentBytes - earned)
    this.writtenBefore = writtenBytes
    return dataBytes * ALLOWANCE_SHARE_MAX - this.spentBytes
  }

  /**
   * Notes that runs were merged, so that the reads so far say little about the present runs.
   * @param forReadsBytes The bytes that the merge has written, if it was made for reads; else 0.
   */
  noteMerged(forReadsBytes: number): void {
    this.spentBytes += forReadsBytes
    // These bytes earn no allowance.
    this.writtenBefore += forReadsBytes
    this.extraRuns = 0
    this.reportAt = STEP
  }
}
