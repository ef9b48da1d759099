import {
  bufferOf,
  CELL_STAMP_AT,
  compareStamps,
  isLocalPartition,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import type { PurgeConditions } from '../jobs/job'

/**
 * Checks two conditions for purging a tombstone: every replica is proven to hold the tombstone, and
 * all cells in the memtables have a strictly newer stamp. Pure. See `tombstone-proof.ts` for the
 * reason, and `purger.ts` for the conditions that involve tables.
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
    // A local partition has no other replicas.
    if (proofs !== 'all' && !isLocalPartition(partition)) {
      if (proofs === 'none') return false
      const proofAt = partition * STAMP_BYTES
      if (proofAt + STAMP_BYTES > proofs.length) return false
      if (compareStamps(tombstone, stampAt, proofs, proofAt) > 0) return false
    }
    return (
      memtableMinStamp === undefined || compareStamps(tombstone, stampAt, memtableMinStamp, 0) < 0
    )
  }
}
