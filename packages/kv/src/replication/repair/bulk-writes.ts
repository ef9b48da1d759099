import {
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  cellSize,
  invariant,
  keyHash,
  ReplicaOutcome,
  WriteMode,
} from '@cassiopeia/protocol'
import type { CellStore, WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../base/clock/stamper'
import type { LocalReplica } from '../replica/local-replica'
import { isStatementCell } from '../statement-copies/whole-rule'
import { belongsTo } from './belongs-to'

export interface BulkWritesParts {
  readonly store: Pick<CellStore, 'group'>
  readonly local: LocalReplica
  readonly stamper: Stamper
  readonly partitionBits: number
}

/**
 * Writes many cells that another replica has sent back to back in one buffer. The store does not
 * search its tables for newer versions: the newest version wins anyway, and the caller need not
 * know which cells were outdated.
 */
export class BulkWrites implements WriteSink {
  readonly ignoresNewer = true
  /**
   * Cells that were not written, because repair has already proven the replicas equal up to the
   * cell's stamp, or further. The caller must check these cells one by one.
   */
  readonly proven: Buffer[] = []
  private pending = 0
  private error: CassioError | undefined
  private settled: (() => void) | undefined

  constructor(private readonly parts: BulkWritesParts) {}

  /**
   * Passes all cells to the store before it returns. Resolves when all are as durable as the
   * store's mode promises.
   *
   * @param cells Well-formed cells.
   * @throws CassioError CASSIO_INVALID, CASSIO_STAMP_AHEAD, CASSIO_OVERLOADED, and the store's
   * errors. Some of the cells may have been written.
   */
  async write(partition: number, cells: Buffer): Promise<void> {
    const { store, local, stamper } = this.parts
    let hasStatements = false
    for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
      hasStatements ||= isStatementCell(cells, at)
      if (!stamper.isTooFarAhead(cells, at + CELL_STAMP_AT)) continue
      const message = "a cell is stamped too far ahead of this node's clock"
      throw new CassioError('CASSIO_STAMP_AHEAD', message)
    }
    const give = () => {
      for (let at = 0; at < cells.length; at += cellSize(cells, at)) {
        const error = this.take(partition, cells, at)
        this.error ??= error
        // The cells after a refused one may complete a statement.
        if (error !== undefined && !hasStatements) return
      }
    }
    if (hasStatements) {
      const refusal = local.copyTogether(store, cells.length, give)
      if (refusal !== undefined) throw refusal
    } else give()
    if (this.pending > 0) {
      await new Promise<void>((resolve) => {
        this.settled = resolve
      })
    }
    invariant(this.pending === 0, 'all writes have ended')
    if (this.error !== undefined) throw this.error
  }

  onWritten(): void {
    this.settle()
  }

  onWriteFailed(_token: number, error: CassioError): void {
    this.error ??= error
    this.settle()
  }

  private take(partition: number, cells: Buffer, at: number): CassioError | undefined {
    const { local, stamper, partitionBits } = this.parts
    const keyAt = at + CELL_HEADER_BYTES
    const hash = keyHash(cells, keyAt, keyAt + cellKeyLength(cells, at))
    if (!belongsTo(partition, partitionBits, hash, cells, at)) {
      const message = 'a cell does not belong to the partition that it was sent for'
      return new CassioError('CASSIO_INVALID', message)
    }
    stamper.observe(cells, at + CELL_STAMP_AT)
    this.pending += 1
    const outcome = local.write(WriteMode.repair, cells, at, partition, hash, this, 0)
    if (outcome === undefined) return undefined
    this.pending -= 1
    if (outcome !== ReplicaOutcome.proven) {
      return new CassioError('CASSIO_OVERLOADED', 'the replica has too much to do')
    }
    this.proven.push(cells.subarray(at, at + cellSize(cells, at)))
    return undefined
  }

  private settle(): void {
    invariant(this.pending > 0, 'the store answers each write once')
    this.pending -= 1
    if (this.pending === 0) this.settled?.()
  }
}
