/** If reads skip this many tombstones of a partition in `PERIOD_MS`, repair is notified. */
const SKIPPED_MAX = 10_000
/** A read is counted only if it skips this many tombstones. Fewer cost less than the read. */
const PILE_MIN = 64
/** A partition is reported at most once per period: the store does not try to purge more often. */
const PERIOD_MS = 60_000

/**
 * Finds partitions in which reads skip many tombstones. The store may purge tombstones only after
 * repair has compared the replicas. So such a partition is reported to repair, which compares it
 * next, out of turn. Pure.
 */
export class TombstonePiles {
  /** Called with a partition that should be compared. */
  onPile: (partition: number) => void = () => {}
  /** By partition: the tombstones that reads have skipped in this period. */
  private readonly passed = new Map<number, number>()
  private untilMs = Number.NEGATIVE_INFINITY

  /** Counts the tombstones that one read has skipped. A long read may come in several pages. */
  note(partition: number, tombstones: number, nowMs: number): void {
    if (tombstones < PILE_MIN) return
    if (nowMs >= this.untilMs) {
      this.passed.clear()
      this.untilMs = nowMs + PERIOD_MS
    }
    const before = this.passed.get(partition) ?? 0
    this.passed.set(partition, before + tombstones)
    if (before < SKIPPED_MAX && before + tombstones >= SKIPPED_MAX) this.onPile(partition)
  }
}
