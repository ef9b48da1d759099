import {
  CassioError,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKeyLength,
  cellSize,
  compareStamps,
  isSerial,
  isTombstone,
  KEY_KINDS,
  keyHash,
  kindOfCell,
} from '@cassiopeia/protocol'
import type { StoreIngestion } from '@cassiopeia/storage'
import { belongsTo } from '../repair/belongs-to'
import type { MoverPorts } from './mover-ports'
import type { PartitionTask } from './moving-partitions'

/** Larger values stay in the commit log's files, where no flush or merge rewrites them. */
const CELL_BYTES_MAX = 4_096

export type StagedCopyParts = Pick<MoverPorts, 'store' | 'local' | 'stamper' | 'partitionBits'>

/** The staged cells of one partition. */
interface Tally {
  newest: Buffer
  count: number
}

/**
 * Writes copied cells straight to SSTables, which the store then ingests. Holders send cells in the
 * order of SSTables, so the commit log, the memtable and merges would only sort them again.
 *
 * Only the plain values of users' keys and of CQL rows are staged. The caller writes the other
 * cells as usual, so a statement may be incomplete until `commit`. That is safe in the stage
 * `copying` only, in which no read asks this replica, and a restart repeats the copy.
 */
export class StagedCopy {
  /** The bytes of cells since the last commit. */
  bytes = 0
  private ingestion: StoreIngestion | undefined
  private unwritten: [partition: number, cells: Buffer[]][] = []
  private readonly tallies = new Map<PartitionTask, Tally>()
  /** `Postings.additions` when the first cell was staged. */
  private additions = 0

  constructor(
    private readonly parts: StagedCopyParts,
    private readonly isCurrent: (task: PartitionTask) => boolean,
  ) {}

  /**
   * Stages a page's well-formed cells of one partition. Await `write` before the next page.
   * @returns the cells that cannot be staged, packed like `cells`.
   */
  take(task: PartitionTask, cells: Buffer): Buffer {
    if (this.bytes === 0) this.additions = this.parts.local.postings?.additions ?? 0
    const staged: Buffer[] = []
    const others: Buffer[] = []
    for (let at = 0; at < cells.length; ) {
      const cell = cells.subarray(at, at + cellSize(cells, at))
      at += cell.length
      if (this.mayStage(task.partition, cell)) staged.push(cell)
      else others.push(cell)
    }
    if (staged.length === 0) return cells
    const tally = this.tallies.get(task) ?? { newest: staged[0]!, count: 0 }
    for (const cell of staged) {
      if (compareStamps(cell, CELL_STAMP_AT, tally.newest, CELL_STAMP_AT) > 0) tally.newest = cell
      this.bytes += cell.length
    }
    this.parts.stamper.observe(tally.newest, CELL_STAMP_AT)
    this.tallies.set(task, {
      newest: Buffer.from(tally.newest),
      count: tally.count + staged.length,
    })
    this.unwritten.push([task.partition, staged])
    return Buffer.concat(others)
  }

  /** Writes the cells that `take` has staged. After an error, only `close` may be called. */
  async write(): Promise<void> {
    for (const [partition, cells] of this.unwritten.splice(0)) {
      this.ingestion ??= this.parts.store.ingest(partition)
      await this.ingestion.add(cells, partition)
    }
  }

  /**
   * Makes the written cells durable and visible. More cells may be staged afterwards.
   * @throws CassioError CASSIO_OVERLOADED if the copy must be repeated, and the store's errors.
   */
  async commit(): Promise<void> {
    const { local } = this.parts
    await this.ingestion?.commit(() => {
      // A partition whose row has changed may have been emptied, and have another repair cutoff.
      const hasMoved = ![...this.tallies.keys()].every(this.isCurrent)
      if (hasMoved || this.additions !== (local.postings?.additions ?? 0)) {
        throw new CassioError('CASSIO_OVERLOADED', 'replicas or indexes changed during the copy')
      }
      for (const [{ partition }, { newest, count }] of this.tallies) {
        local.admitIngested(partition, newest, count)
      }
    })
    await this.close()
  }

  /** Discards the cells that were not committed. Never throws. */
  async close(): Promise<void> {
    await this.ingestion?.close()
    this.ingestion = undefined
    this.tallies.clear()
    this.bytes = 0
  }

  /** A faulty cell is not staged either, so that the usual write refuses it. */
  private mayStage(partition: number, cell: Buffer): boolean {
    const { local, stamper, partitionBits } = this.parts
    if (cell.length > CELL_BYTES_MAX || isTombstone(cell, 0) || isSerial(cell, 0)) return false
    const kind = kindOfCell(cell, 0)
    if (kind !== KEY_KINDS.user && kind !== KEY_KINDS.row) return false
    const hash = keyHash(cell, CELL_HEADER_BYTES, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
    return (
      belongsTo(partition, partitionBits, hash, cell, 0) &&
      !stamper.isTooFarAhead(cell, CELL_STAMP_AT) &&
      local.mayIngest(cell, partition)
    )
  }
}
