import { bufferOf, CELL_STAMP_AT, compareStamps, STAMP_BYTES } from '@cassiopeia/protocol'
import type { PurgeConditions } from '../jobs/job'

/**
 * The part of the purge rule that needs no table: every replica is proven to hold the tombstone,
 * and memory holds no cell that is as old. Compares only stamps, and counts equal ones as old.
 * Pure. `tombstone-proof.ts` has the reason, `purger.ts` the steps.
 */
export class PurgeRule {
  private readonly proofs: 'all' | 'none' | Buffer
  private readonly memtableMinStamp: Buffer | undefined

  constructor({ proofs, memtableMinStamp }: Pick<PurgeConditions, 'proofs' | 'memtableMinStamp'>) {
    this.proofs = typeof proofs === 'string' ? proofs : bufferOf(proofs)
    this.memtableMinStamp = memtableMinStamp === undefined ? undefined : bufferOf(memtableMinStamp)
  }

  allows(tombstone: Buffer, at: number, partition: number): boolean {
    const { proofs, memtableMinStamp } = this
    const stampAt = at + CELL_STAMP_AT
    if (proofs === 'none') return false
    if (proofs !== 'all') {
      const proofAt = partition * STAMP_BYTES
      if (proofAt + STAMP_BYTES > proofs.length) return false
      if (compareStamps(tombstone, stampAt, proofs, proofAt) > 0) return false
    }
    return (
      memtableMinStamp === undefined || compareStamps(tombstone, stampAt, memtableMinStamp, 0) < 0
    )
  }
}
