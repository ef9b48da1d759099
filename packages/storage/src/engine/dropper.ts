import { systemCode } from '@cassiopeia/env'
import { FIRST_LOCAL_PARTITION, isLocalPartition, LOCAL_SLOTS } from '@cassiopeia/protocol'
import { type CellStore, Visit } from '../store'
import { isLocalTable } from '../table/table-info'
import type { CellCache } from './read/cell-cache'
import type { TableSet } from './versions/table-set'

export interface PartitionDropperParts {
  /** The store's number of partitions. */
  readonly partitions: number
  /** The number of partitions in one keyspace. */
  readonly blockSize: number
  readonly tables: TableSet
  readonly cells: CellCache
  /** Flushes the given partitions' cells from memory. Resolves to false if memory has none. */
  readonly flushPartitions: (partitions: readonly number[]) => Promise<boolean>
  readonly scanRange: CellStore['scanRange']
  /** Called after a drop, which may make tables worth a merge. */
  readonly onDropped: () => void
}

/**
 * Removes partitions for `CellStore.drop`.
 *
 * 1. Flush their cells in memory, which also removes them from the log. Otherwise a replay would
 *    restore them.
 * 2. Record in the manifest that the partitions are hidden in all tables whose numbers have been
 *    handed out so far. This includes the tables that running jobs are about to write.
 */
export class PartitionDropper {
  constructor(private readonly parts: PartitionDropperParts) {}

  async drop(partitions: readonly number[]): Promise<void> {
    const rising = [...new Set(partitions)].sort((a, b) => a - b)
    const { partitions: count, tables, cells, flushPartitions, onDropped } = this.parts
    const endOf = (each: number) =>
      isLocalPartition(each) ? FIRST_LOCAL_PARTITION + LOCAL_SLOTS : count
    if (rising.some((each) => !Number.isInteger(each) || each < 0 || each >= endOf(each))) {
      throw new RangeError(`partitions must be from 0 to below ${count}`)
    }
    // Flush twice: `MemtableRewriter` may have been copying cells to the next memtable during the
    // first flush. Do not loop until memory has none of these cells, because clients may be writing
    // all the time.
    if (await flushPartitions(rising)) await flushPartitions(rising)
    const shared = rising.filter((each) => !isLocalPartition(each))
    const held = [
      ...withWholeKeyspaces(await this.held(shared), shared, this.parts.blockSize),
      ...this.spanned(rising.slice(shared.length)),
    ]
    if (held.length === 0) return
    await tables.drop(held, () => cells.drop(held))
    onDropped()
  }

  /** Returns the local partitions that a table spans. Damage may affect even an empty one. */
  private spanned(partitions: readonly number[]): number[] {
    const tables = this.parts.tables.state.tables.filter(isLocalTable)
    return partitions.filter((each) =>
      tables.some(({ info }) => info.first.partition <= each && each <= info.last.partition),
    )
  }

  /** Returns the given partitions that have cells, or all of them if a table is damaged. */
  private async held(partitions: readonly number[]): Promise<readonly number[]> {
    // Known damage ends only when all partitions in its reach are dropped, even the empty ones. The
    // scan need not meet that damage, for example if a value file is missing.
    if (this.parts.tables.damage.tables.size > 0) return partitions
    const held: number[] = []
    try {
      await this.parts.scanRange({ partitions, withoutValues: true }, (_cell, _at, partition) => {
        held.push(partition)
        return Visit.nextPartition
      })
    } catch (error) {
      // The damaged part of the table may have cells of any partition.
      if (systemCode(error) === 'CASSIO_CORRUPT') return partitions
      throw error
    }
    return held
  }
}

/**
 * Returns `held` (the dropped partitions that have cells), plus the empty partitions of each
 * keyspace that is dropped as a whole. The compaction picker judges a table by how many of its
 * partitions were dropped, and would underestimate a keyspace whose cells lie in only a few
 * partitions.
 */
function withWholeKeyspaces(
  held: readonly number[],
  dropped: readonly number[],
  blockSize: number,
): readonly number[] {
  const keyspaceOf = (partition: number) => Math.floor(partition / blockSize)
  const counts = new Map(held.map((partition) => [keyspaceOf(partition), 0]))
  counts.delete(0)
  if (counts.size === 0) return held
  for (const keyspace of dropped.map(keyspaceOf)) {
    if (counts.has(keyspace)) counts.set(keyspace, counts.get(keyspace)! + 1)
  }
  const isHeld = new Set(held)
  return dropped.filter((each) => isHeld.has(each) || counts.get(keyspaceOf(each)) === blockSize)
}
