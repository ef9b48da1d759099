import { compareVersions, entryStampMs, hasSameStamp } from '@cassiopeia/storage'

/**
 * The rule by which a comparison extends a proof. Pure. docs/internals/repair.md applies it to
 * restarts, moves, expiry and atomic operations.
 *
 * **A proof up to P** says: for each key, every replica has the newest cell up to P that any of them
 * has stored, or a later one, or has purged it. So a tombstone up to P may be purged: no replica has
 * a version that it covers, and the repair cutoff keeps such versions out.
 *
 * **From P to the cutoff C.** Each replica has refused writes up to C before it is looked at, so it
 * shows at least every cell up to C that it has ever taken from a writer. Later it gets such cells
 * only as copies of those. So for a key, the newest cell that any replica shows is at least the
 * newest up to C, and it is enough that each replica has that cell, or one above C. For each key:
 *
 * 1. No replica shows a cell above P. The old proof covers the key, so it is not even read.
 * 2. All show the same cell between P and C. Equal leaves of their digests say so.
 * 3. All show a cell above C. Each of these is later than everything up to C.
 * 4. Only some show a cell above C. That cell may have replaced one up to C which the others lack,
 *    and which a read is just writing back to them. Under the new proof they would ignore it, and
 *    the next read would return an older value. So the later cell is copied to them.
 * 5. They show different cells up to C. The newest is copied, and the partition is compared again.
 *
 * The argument needs one look at each replica for each key, at any moments after the cutoffs rose.
 * Pages may thus end anywhere, and an overwrite between two replicas' digests is only case 4.
 *
 * Rejected: to compare again after case 4 too. Under steady overwrites that never ends.
 */

/** The work that a key needs before its partition can be proven. */
export interface KeyVerdict {
  /**
   * 'overtaken': case 4, or the cell has expired meanwhile. 'differs': case 5. 'lost': the replicas
   * differ below the proof, which only a full comparison sees. That has no `copies`, because
   * entries do not show the dead cells there.
   */
  readonly kind: 'overtaken' | 'differs' | 'lost'
  /** Replicas are given by their indexes. */
  readonly copies: readonly { readonly from: number; readonly to: readonly number[] }[]
}

const LOST: KeyVerdict = Object.freeze({ kind: 'lost', copies: [] })

/**
 * @param entries What each replica has listed for one key; at least one has.
 * @returns undefined if the key needs nothing.
 */
export function judgeKey(
  entries: readonly (Buffer | undefined)[],
  provenMs: number,
  cutoffMs: number,
): KeyVerdict | undefined {
  const newest = entries.reduce((a, b) => (b && (!a || compareVersions(b, a) > 0) ? b : a))!
  const newestMs = entryStampMs(newest)
  const isSettled = (entry: Buffer | undefined) =>
    entry !== undefined && (entryStampMs(entry) > cutoffMs || compareVersions(entry, newest) === 0)
  if (entries.every(isSettled)) return undefined
  if (provenMs > 0 && newestMs <= provenMs) return LOST
  const all = entries.map((_, i) => i)
  const to = all.filter((i) => !isSettled(entries[i]))
  const copies = [{ from: entries.indexOf(newest), to }]
  if (newestMs > cutoffMs || to.every((i) => hasDied(entries[i], newest))) {
    return { kind: 'overtaken', copies }
  }
  // A client has used one stamp for several values. Which wins is decided where they meet.
  for (const from of to) {
    const entry = entries[from]
    if (entry === undefined || !Number.isNaN(compareVersions(entry, newest))) continue
    copies.push({ from, to: all.filter((i) => i !== from) })
  }
  return { kind: 'differs', copies }
}

/** Whether an older entry has the stamp of the newest, which is therefore dead. */
function hasDied(entry: Buffer | undefined, newest: Buffer): boolean {
  return entry !== undefined && hasSameStamp(entry, newest) && compareVersions(entry, newest) < 0
}
