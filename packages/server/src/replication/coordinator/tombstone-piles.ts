/** Reads may pass this many tombstones in a partition before it is compared. */
const PASSED_MAX = 10_000
/** Fewer tombstones in one read cost less than the read itself, and are not counted. */
const PILE_MIN = 64
/** Each partition is reported once in this time. The store looks for proofs no more often. */
const PERIOD_MS = 60_000

/**
 * Finds partitions in which reads pass many tombstones. Only a comparison lets the store purge
 * them, so such a partition is compared next instead of in its turn. Pure.
 */
export class TombstonePiles {
  /** Called with a partition that should be compared. */
  onPile: (partition: number) => void = () => {}
  /** The tombstones that were passed in this period. At most one entry for each partition. */
  private readonly passed = new Map<number, number>()
  private untilMs = Number.NEGATIVE_INFINITY

  /** Counts the tombstones that one read has passed. A long read may come in several pages. */
  note(partition: number, tombstones: number, nowMs: number): void {
    if (tombstones < PILE_MIN) return
    if (nowMs >= this.untilMs) {
      this.passed.clear()
      this.untilMs = nowMs + PERIOD_MS
    }
    const before = this.passed.get(partition) ?? 0
    this.passed.set(partition, before + tombstones)
    if (before < PASSED_MAX && before + tombstones >= PASSED_MAX) this.onPile(partition)
  }
}
