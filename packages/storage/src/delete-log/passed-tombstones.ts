import { PurgeRule } from './purge-rule'
import type { TombstoneProof } from './tombstone-proof'

/** `onGrown` is called when the count has grown by this number, plus an eighth. */
const STEP = 10_000

/**
 * Counts the tombstones that reads have passed, and that a full merge would let the store purge.
 * The picker weighs this count against the cost of that merge. Other tombstones must not count:
 * while a replica is down or a backup holds them, reads would cause useless merges without end.
 */
export class PassedTombstones {
  count = 0
  /** The part of `count` since `notePurged`. */
  sincePurge = 0
  private reportAt = STEP
  /** A copy of the proofs, made at the first use. It only guides the picker, so it may be stale. */
  private rule: PurgeRule | undefined

  constructor(
    private readonly proof: TombstoneProof,
    private readonly onGrown: (count: number) => void,
  ) {}

  isProven(tombstone: Buffer, at: number, partition: number): boolean {
    this.rule ??= new PurgeRule({ proofs: this.proof.proofs(), memtableMinStamp: undefined })
    return this.rule.allows(tombstone, at, partition)
  }

  forgetProofs(): void {
    this.rule = undefined
  }

  add(tombstones: number): void {
    this.count += tombstones
    this.sincePurge += tombstones
    if (this.count < this.reportAt) return
    this.reportAt = this.count + this.count / 8 + STEP
    this.onGrown(this.count)
  }

  /** Notes a purge job for reads. If it has removed most of its input, no full merge is needed. */
  notePurged(share: number): void {
    this.sincePurge = 0
    if (share >= 1 / 2) this.reset()
  }

  reset(): void {
    this.count = 0
    this.sincePurge = 0
    this.reportAt = STEP
  }
}
