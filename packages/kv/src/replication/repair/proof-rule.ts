import { compareVersions, entryStampMs, hasSameStamp } from '@cassiopeia/storage'

/**
 * The rule by which a repair comparison extends the proof of a partition. Pure.
 * docs/internals/repair.md applies the rule to restarts, moves, expiry and atomic operations.
 *
 * **A proof up to stamp P** says: for each key, every replica has the newest cell up to P that any
 * replica has stored, or has a later cell, or has purged that newest cell. So a tombstone up to P
 * may be purged: no replica has a version that the tombstone covers. No replica can get such a
 * version either, because it refuses writes with stamps up to its repair cutoff, which is at least
 * P.
 *
 * **From P to the cutoff C.** Each replica begins to refuse writes up to C before its digest is
 * taken. So the digest shows at least every cell up to C that the replica has ever taken from a
 * writer. Afterwards, cells up to C only get copied between replicas. So the newest cell of a key
 * in all the digests is at least as new as every cell of that key up to C. It is enough that each
 * replica has that cell, or a cell above C. For each key, one of these cases applies:
 *
 * 1. No replica shows a cell above P. The old proof covers the key, so it is not even read.
 * 2. All show the same cell between P and C. Equal leaves of their digests say so.
 * 3. All show a cell above C. Each of these is later than everything up to C.
 * 4. Only some show a cell above C. That cell may have replaced a cell X up to C which the other
 *    replicas lack, and which a read repair is about to write to them. Under the new proof they
 *    would ignore X, and the next read would return an older value. So the later cell is copied to
 *    them.
 * 5. They show different cells up to C. The newest is copied, and the partition is compared again.
 *
 * The argument needs no snapshot: each replica may read each key at any moment after the cutoffs
 * rose. So a digest's pages may end anywhere. An overwrite between two replicas' digests is case 4.
 *
 * Rejected: comparing again after case 4 too. Under steady overwrites that never ends.
 */

/** The work that a key needs before its partition can be proven. */
export interface KeyVerdict {
  /**
   * - 'overtaken': case 4, or the cell has expired meanwhile.
   * - 'differs': case 5.
   * - 'lost': the replicas differ below the proof, which only a full comparison sees. `copies` is
   *   empty: digests omit tombstones and expired values below the proof, so they may not show the
   *   newest cell.
   */
  readonly kind: 'overtaken' | 'differs' | 'lost'
  /** `from` and `to` are indexes into the `entries` of `judgeKey`. */
  readonly copies: readonly { readonly from: number; readonly to: readonly number[] }[]
}

const LOST: KeyVerdict = Object.freeze({ kind: 'lost', copies: [] })

/**
 * @param entries The version of one key that each replica's digest lists, if any. At least one
 * digest lists the key.
 * @returns the copies that the key needs; undefined if it needs none.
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
  if (newestMs > cutoffMs || to.every((i) => hasExpiredSince(entries[i], newest))) {
    return { kind: 'overtaken', copies }
  }
  // A client has used one stamp for several values, so the entries cannot tell which value wins.
  // Each value is copied to all other replicas, and their stores decide.
  for (const from of to) {
    const entry = entries[from]
    if (entry === undefined || !Number.isNaN(compareVersions(entry, newest))) continue
    copies.push({ from, to: all.filter((i) => i !== from) })
  }
  return { kind: 'differs', copies }
}

/** Whether `entry` is the same version as `newest`, but was listed before the value expired. */
function hasExpiredSince(entry: Buffer | undefined, newest: Buffer): boolean {
  return entry !== undefined && hasSameStamp(entry, newest) && compareVersions(entry, newest) < 0
}
