import {
  cellsOfBatchRecord,
  decodeHeader,
  isBatchRecordKey,
  KeyPart,
  mayCompleteBatch,
  parseRowKey,
  renumberedCells,
  type StoredTable,
  spanningRecordPartitions,
  type TableId,
} from '@cassiopeia/cql'
import {
  CELL_STAMP_AT,
  cellKey,
  cellSize,
  compareStamps,
  isTombstone,
  KeyMap,
  kindOfCell,
  liveValueOf,
} from '@cassiopeia/protocol'
import type { CellSource, Moment } from '../cells/cell-source'
import { keyspaceCells } from '../cells/keyspace-cells'

/** How the cells of one table of a backup are translated. */
export interface TableRoute {
  /** The keyspace's id in the backup. */
  readonly savedKeyspaceId: number
  /** The table's definition in the backup. */
  readonly saved: Pick<StoredTable, 'options' | 'batchesFromMs'>
  readonly to: TableId
  /** The new number of each column, by its number in the backup. */
  readonly columns: ReadonlyMap<number, number>
}

export interface RowsPage {
  readonly cells: readonly Buffer[]
  /** All cells that come from lower partitions of the backup have been returned. */
  readonly nextPartition: number
}

/**
 * Returns the cells of some tables of a point, translated for the tables that they are restored
 * into. Deletes, nulls and expired values are live cells, and are kept: they may hide others.
 *
 * | cell | what is returned |
 * | --- | --- |
 * | of a row, a range or static columns | the cell, without the entries of dropped columns |
 * | a tombstone; any cell of a table that was dropped or truncated | nothing |
 * | the record of a logged batch | its cells, by the rule of the nodes for abandoned batches |
 * | the header of a CQL partition | the listed cells that the point lacks, if it has any of them |
 *
 * The record of a batch that spans keyspaces lies in keyspace 0, even if that has no tables.
 *
 * @param routes By the tables' numbers in the backup.
 * @throws CqlError if a cell has an unknown format.
 */
export async function* readRows(
  point: CellSource & Moment,
  routes: ReadonlyMap<number, TableRoute>,
  fromPartition: number,
): AsyncGenerator<RowsPage, void> {
  const withTables = (point.cqlSchemas ?? []).map(({ keyspaceId }) => keyspaceId)
  for (const keyspaceId of new Set([0, ...withTables])) {
    const isWhole = withTables.includes(keyspaceId)
    const toPartition = isWhole ? undefined : spanningRecordPartitions(point.partitionBits)
    const range = { fromPartition, toPartition }
    const translator = new RowTranslator(routes, point.takenAtMs)
    let nextPartition = fromPartition
    for await (const page of keyspaceCells(point, keyspaceId).cells(range)) {
      const { cells } = page
      for (let at = 0; at < cells.length; at += cellSize(cells, at)) translator.add(cells, at)
      nextPartition = page.lastPartition
      yield { cells: translator.take(), nextPartition }
    }
    translator.endHeader()
    const cells = translator.take()
    if (cells.length > 0) yield { cells, nextPartition }
  }
}

/** The change that the header of the present CQL partition lists. */
interface ListedChange {
  /** The bytes with which the keys of the CQL partition begin. */
  readonly prefix: Buffer
  /** The listed cells that the point has not had so far, by key. */
  readonly lacking: KeyMap<Buffer>
  isBegun: boolean
}

/** Takes the cells of one keyspace in their order. A header comes before the rows that it lists. */
export class RowTranslator {
  private cells: Buffer[] = []
  private change: ListedChange | undefined

  constructor(
    private readonly routes: ReadonlyMap<number, TableRoute>,
    private readonly takenAtMs: number,
  ) {}

  add(cells: Buffer, at: number): void {
    const isRow = kindOfCell(cells, at).restores === 'rows'
    if (!isRow && this.change === undefined) return
    const cell = cells.subarray(at, at + cellSize(cells, at))
    const key = cellKey(cell, 0)
    const { change } = this
    if (change?.prefix.equals(key.subarray(0, change.prefix.length))) noteStored(change, cell)
    else this.endHeader()
    if (!isRow || isTombstone(cell, 0)) return
    if (isBatchRecordKey(key)) this.addBatch(cell)
    else this.addRow(cell)
  }

  /**
   * Completes a conditional write of which the point has a part. The write is one mutation, but a
   * read may have copied only some of its cells to the replicas that the backup has read. If the
   * point has none of the cells, the header may never have been decided, and the write is left out.
   */
  endHeader(): void {
    const { change } = this
    this.change = undefined
    if (change?.isBegun) for (const cell of change.lacking.values()) this.addRow(cell)
  }

  take(): Buffer[] {
    const { cells } = this
    this.cells = []
    return cells
  }

  private addRow(cell: Buffer): void {
    const key = parseRowKey(cellKey(cell, 0))
    const route = key && this.routes.get(key.tableNumber)
    if (key === undefined || route?.savedKeyspaceId !== key.keyspaceId) return
    if (key.part !== KeyPart.header) {
      this.cells.push(...renumberedCells(cell, route.to, route.columns))
      return
    }
    const value = liveValueOf(cell, 0)
    if (value === undefined) return
    const lacking = new KeyMap<Buffer>()
    for (const listed of decodeHeader(value.bytes).cells) lacking.set(keyTextOf(listed), listed)
    this.change = { prefix: key.key.subarray(0, key.prefixBytes), lacking, isBegun: false }
  }

  private addBatch(record: Buffer): void {
    for (const cell of cellsOfBatchRecord(record) ?? []) {
      const route = this.routes.get(parseRowKey(cellKey(cell, 0))?.tableNumber ?? 0)
      if (route !== undefined && mayCompleteBatch(record, this.takenAtMs, route.saved)) {
        this.addRow(cell)
      }
    }
  }
}

/**
 * A later cell or tombstone under a listed key has replaced the listed cell, which is not needed.
 */
function noteStored(change: ListedChange, cell: Buffer): void {
  const key = keyTextOf(cell)
  const listed = change.lacking.get(key)
  if (listed === undefined) return
  const order = compareStamps(cell, CELL_STAMP_AT, listed, CELL_STAMP_AT)
  if (order >= 0) change.lacking.delete(key)
  if (order === 0) change.isBegun = true
}

function keyTextOf(cell: Buffer): string {
  return cellKey(cell, 0).toString('latin1')
}
