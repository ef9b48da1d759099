/** A node is contended if this many conflicts happen within both of the next two bounds. */
const CONFLICTS = 64
const WRITES_MAX = 100 * CONFLICTS
const PERIOD_MAX_MS = 5_000
/** The conflicts stop once clients react, so only a new trial shows whether they would return. */
const HOLD_MS = 30_000

/**
 * Decides whether many of this coordinator's writes conflict. Pure.
 *
 * Writes of one key conflict when several nodes stamp them. They need restamps or Paxos rounds,
 * which lengthen the queues and cause more conflicts. A contended node therefore asks its clients to
 * send each key's writes to its first replica. They do not always do so, because choosing the least
 * busy replica avoids a node that pauses. A wrong answer here only costs time.
 */
export class Contention {
  private conflicts = 0
  private firstWrite = 0
  private firstMs = 0
  private untilMs = 0

  /** @param writes How many writes this node has coordinated so far. */
  onConflict(writes: number, nowMs: number): void {
    if (writes - this.firstWrite > WRITES_MAX || nowMs - this.firstMs > PERIOD_MAX_MS) {
      this.conflicts = 0
      this.firstWrite = writes
      this.firstMs = nowMs
    }
    this.conflicts += 1
    if (this.conflicts >= CONFLICTS) this.untilMs = nowMs + HOLD_MS
  }

  isHigh(nowMs: number): boolean {
    return nowMs < this.untilMs
  }
}
