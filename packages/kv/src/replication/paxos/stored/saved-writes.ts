import { type Disk, systemCode, type Timer, type Timers } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import { CassioError, CELL_STAMP_AT, cellKey, type Partition, stampMs } from '@cassiopeia/protocol'
import { readRecord, removeIfThere } from '@cassiopeia/storage'
import type { ClusterView } from '../../../cluster/topology/cluster-view'
import type { LocalReplica } from '../../replica/local-replica'
import { decodeCells } from '../../replica/slice-format'

/** The file begins with a time, which is no longer used. */
const CELLS_AT = 6
/** The pause between attempts, and the time limit of each round. */
const ATTEMPT_MS = 1_000
const ROUNDS_MAX = 64

export interface SavedWritesParts {
  readonly local: Pick<LocalReplica, 'cutoffs' | 'distrusted'>
  readonly view: () => ClusterView
  readonly timers: Timers
  readonly isPurged: (key: Buffer) => boolean
  /** Runs a round that applies a plain cell, unless the key has a later version. */
  readonly apply: (plain: Buffer, timeoutMs: number) => Promise<unknown>
}

/**
 * Applies the weak writes that version 0.6.0 has saved in the record file `replaced`, and then
 * removes the file. No replica may have these writes any more.
 *
 * Repair proves nothing in a partition while it has such a write (`applyIn`). Otherwise a tombstone
 * that covers the write could be purged first.
 */
export class SavedWrites {
  private parts: SavedWritesParts | undefined
  private timer: Timer | undefined
  private closed = false

  private constructor(
    private readonly cells: Set<Buffer>,
    private readonly remove: () => Promise<unknown>,
  ) {}

  /** @returns undefined if no write is saved. A damaged file counts as empty. */
  static async load(disk: Disk, path: string): Promise<SavedWrites | undefined> {
    const bytes = await readRecord(disk, path).catch((error) => {
      if (systemCode(error) !== 'CASSIO_CORRUPT') throw error
      return Buffer.alloc(CELLS_AT)
    })
    if (bytes === undefined) return undefined
    const cells = decodeCells(bytes, CELLS_AT, bytes.length) ?? []
    // If the file stays, the next start applies its writes again, which changes nothing.
    const remove = () => removeIfThere(disk, path).catch(() => {})
    if (cells.length > 0) return new SavedWrites(new Set(cells), remove)
    await remove()
    return undefined
  }

  /** Call it once the cluster map is known. */
  start(parts: SavedWritesParts): void {
    this.parts = parts
    this.timer = parts.timers.after(ATTEMPT_MS, async () => {
      await this.applyIn().catch(() => {})
      if (this.closed) return
      if (this.cells.size > 0) this.start(parts)
      else await this.remove()
    })
  }

  /** @param partitions Default: all. @throws CassioError if a write of them is left. */
  async applyIn(partitions?: readonly Partition[]): Promise<void> {
    const due = [...this.cells].filter(
      (cell) => partitions?.includes(this.partitionOf(cell)) !== false,
    )
    for (let at = 0; at < due.length && !this.closed; at += ROUNDS_MAX) {
      await Promise.allSettled(due.slice(at, at + ROUNDS_MAX).map((cell) => this.apply(cell)))
    }
    if (due.some((cell) => this.cells.has(cell))) {
      throw new CassioError('CASSIO_OVERLOADED', 'a saved write has not reached a majority yet')
    }
  }

  close(): void {
    this.closed = true
    this.timer?.cancel()
  }

  private async apply(cell: Buffer): Promise<void> {
    if (this.mayApply(cell)) await this.parts!.apply(cell, ATTEMPT_MS)
    this.cells.delete(cell)
  }

  /** Whether this replica has held back the proofs that would let a later tombstone be purged. */
  private mayApply(cell: Buffer): boolean {
    const { local, view, isPurged } = this.parts!
    if (isPurged(cellKey(cell, 0))) return false
    const partition = this.partitionOf(cell)
    return (
      view().rowOf(partition).holders.includes(view().ownIndex) &&
      !local.distrusted.has(partition) &&
      stampMs(cell, CELL_STAMP_AT) > local.cutoffs.provenOf(partition)
    )
  }

  private partitionOf(cell: Buffer): Partition {
    return partitionOfKey(cellKey(cell, 0), this.parts!.view().table.partitionBits)
  }
}
