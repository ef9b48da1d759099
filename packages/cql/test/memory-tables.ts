import { CELL_STAMP_AT, writeStamp } from '@cassiopeia/protocol'
import type { WriteType } from '../src/common/errors'
import type { Execution, TableStore } from '../src/plans/plan'
import {
  CellList,
  cellsOfWrites,
  datedCell,
  type PageLimits,
  type PartitionRead,
  ROW_BYTES_MAX,
  type RowPage,
  type RowWrite,
  readPartitionPage,
  readTokenPage,
  type TokenRead,
} from '../src/rows'

/** Limits that end requests and pages after a few cells. */
export const TINY_PAGES: PageLimits = Object.freeze({
  bytesMax: 400,
  hiddenCellsMax: 3,
  rowBytesMax: ROW_BYTES_MAX,
  cellsMin: 2,
  cellsMax: 3,
  rangesMax: 2,
  snapshotBytesMax: 1_500,
})

const TAG = Buffer.alloc(8, 1)

/**
 * A `TableStore` in memory, with the cells and the readers of a real one. All its cells are dated,
 * so every tie is decided as in Cassandra. It ignores consistency levels.
 */
export class MemoryTables implements TableStore {
  readonly cells = new CellList()
  private stamps = 0

  constructor(private readonly limits?: PageLimits) {}

  async write(
    writes: readonly RowWrite[],
    _type?: WriteType,
    execution?: Execution,
  ): Promise<void> {
    for (const recent of cellsOfWrites(writes, execution?.work)) {
      const cell = datedCell(recent)
      this.stamps += 1
      writeStamp(cell, CELL_STAMP_AT, this.stamps, 0, TAG)
      this.cells.add(cell)
    }
  }

  readPartition(read: PartitionRead, { wallMs }: Pick<Execution, 'wallMs'>): Promise<RowPage> {
    return readPartitionPage(this.cells, read, { wallMs, limits: this.limits })
  }

  readTokens(read: TokenRead, { wallMs }: Pick<Execution, 'wallMs'>): Promise<RowPage> {
    return readTokenPage(this.cells, read, { wallMs, limits: this.limits })
  }
}
