import type { KeyHash } from '@cassiopeia/protocol'

/** All keys are forgotten this long after the first one was added. */
const PERIOD_MS = 1_000
const KEYS_MAX = 1_024

/**
 * Keys whose plain writes have just collided with Paxos rounds. Further writes of these keys join
 * the rounds at once. As plain writes they would undo the rounds, and be refused by them in turn.
 * A wrong answer here only costs time.
 */
export class ConflictedKeys {
  private readonly hashes = new Set<KeyHash>()
  private untilMs = 0

  add(hash: KeyHash, nowMs: number): void {
    if (this.has(hash, nowMs) || this.hashes.size === KEYS_MAX) return
    if (this.hashes.size === 0) this.untilMs = nowMs + PERIOD_MS
    this.hashes.add(hash)
  }

  has(hash: KeyHash, nowMs: number): boolean {
    if (this.hashes.size === 0) return false
    if (nowMs >= this.untilMs) this.hashes.clear()
    return this.hashes.has(hash)
  }
}
