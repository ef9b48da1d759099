/**
 * Decides when repair compares all cells of a partition. Pure.
 *
 * A comparison leaves a proof: a stamp up to which all replicas have the same cells. A partial
 * comparison reads only the cells above the proof, so only a full one finds that a replica has lost
 * an older cell. A comparison is full:
 *
 * - when the partition's weekly turn has come (`isFullTurn`);
 * - when a user asks for it;
 * - when a replica has no proof of its own, because the cluster is new or the replica has just
 *   joined. After damage, a lost disk or an accepted loss of data, a replica always joins anew;
 * - after `accept-damage` (`RepairState.isIncomplete`);
 * - after a replica's clock was set back (`ClockSetBack`): it may have purged values too early;
 * - when the last full comparison has not succeeded. Each replica records that (`RepairState`).
 */

/**
 * Whether a partition's turn for a full comparison lies between its last proof and `cutoffMs`, the
 * stamp up to which this comparison goes. The turns of all partitions are spread evenly over the
 * interval. Nothing needs to be stored: only a successful full comparison moves the proof past a
 * turn, whichever node leads it.
 *
 * @param share The partition's number divided by the number of partitions.
 */
export function isFullTurn(
  share: number,
  provenMs: number,
  cutoffMs: number,
  intervalMs: number,
): boolean {
  const turnsUntil = (ms: number) => Math.floor(ms / intervalMs - share)
  return turnsUntil(cutoffMs) > turnsUntil(provenMs)
}

/**
 * If the clock is set back by less than this, no full comparison follows. It would find nothing,
 * because digests count values as dead `EXPIRY_MARGIN_MS` before they expire.
 */
const SET_BACK_MS_MIN = 60_000

/** Notices that the wall clock shows an earlier time than it once did. */
export class ClockSetBack {
  /** @param highestMs The latest time that the clock is known to have shown before a restart. */
  constructor(private highestMs: number) {}

  /** @returns by how much the clock was set back since that was last reported; usually 0. */
  observe(wallMs: number): number {
    const backMs = this.highestMs - wallMs
    if (backMs > 0 && backMs < SET_BACK_MS_MIN) return 0
    this.highestMs = wallMs
    return Math.max(0, backMs)
  }
}
