import { afterPrefix, CELL_HEADER_BYTES, COLOCATED_TOKEN_AT } from '@cassiopeia/protocol'
import type { TableSource } from './cell-source'
import { type ReadSpan, spansOf } from './clustering'
import { parseCursor } from './cursor'
import { type PageOptions, PageTally } from './page-tally'
import { PartitionReader, spansAfter } from './partition-reader'
import type { PartitionRows } from './row'
import {
  BEHIND_PARTS,
  haveSameBytes,
  keyWithin,
  PARTITION_KEY_AT,
  partAtOf,
  tokenPrefix,
} from './row-key'
import type { RowPage, TokenRead } from './row-page'

const TOKEN_AT = CELL_HEADER_BYTES + COLOCATED_TOKEN_AT

/**
 * Reads a page of a range of tokens:
 *
 * 1. If the cursor lies within a CQL partition, read the rest of that partition by itself.
 * 2. Scan the following cells. Merge each CQL partition whose cells have all arrived.
 * 3. The last CQL partition of an incomplete scan may lack cells, so the next scan begins with it.
 *    If it is the only one, it is too large for a scan, and is read by itself.
 *
 * A CQL partition that has only static values counts as one row.
 * @throws CqlError, and the errors of the source.
 */
export function readTokenPage(
  source: TableSource,
  read: TokenRead,
  options: PageOptions,
): Promise<RowPage> {
  return new TokenReader(source, read, new PageTally(options)).page()
}

class TokenReader {
  private readonly partitions: PartitionRows[] = []
  private rowsLeft: number

  constructor(
    private readonly source: TableSource,
    private readonly read: TokenRead,
    private readonly tally: PageTally,
  ) {
    this.rowsLeft = read.rowsMax
  }

  async page(): Promise<RowPage> {
    const { source, read, tally } = this
    const { table } = read
    const spans = spansOf(table, read.ranges)
    const filter = spans.length === 1 && isEverything(spans[0]!) ? undefined : spans
    const upper = afterPrefix(tokenPrefix(table, read.highest))!
    let lower = tokenPrefix(table, read.lowest)
    const cursor = read.after && parseCursor(table, read.after)
    if (cursor !== undefined && cursor.prefix.compare(lower) > 0) {
      const { partitionKey, prefix, place } = cursor
      lower = keyWithin(prefix, BEHIND_PARTS)
      const left = place === undefined || read.skipsPartition ? [] : spansAfter(spans, place, false)
      if (left.length > 0 && prefix.compare(upper) < 0) {
        const reader = this.readerOf(partitionKey)
        await reader.read(source, prefix, left, false, read)
        if (this.take(reader)) return this.end(reader.next, partitionKey, reader)
        if (this.isFull) return this.endBefore(lower)
      }
    }

    let cellsMax = tally.cellsFor(this.rowsLeft)
    while (lower.compare(upper) < 0) {
      const { cells, isComplete } = await source.scan({ lower, upper, isReverse: false, cellsMax })
      cellsMax = tally.moreThan(cellsMax)
      const rowsBefore = this.rowsLeft
      let hasCut = false
      let from = 0
      while (from < cells.length && this.rowsLeft > 0) {
        const first = cells[from]!
        const partAt = partAtOf(first)
        let to = from + 1
        while (to < cells.length && haveSameBytes(first, cells[to]!, TOKEN_AT, partAt)) to += 1
        const isCut = to === cells.length && !isComplete
        if (isCut && from > 0) break
        const partitionKey = first.subarray(CELL_HEADER_BYTES + PARTITION_KEY_AT, partAt)
        const reader = this.readerOf(partitionKey)
        if (isCut) {
          hasCut = true
          const prefix = first.subarray(CELL_HEADER_BYTES, partAt)
          await reader.read(source, prefix, spans, false, { ...read, snapshot: undefined })
          // If the next CQL partition is large too, its scanned cells are dropped. So a scan asks
          // for no more than the reader has just found to be useful.
          cellsMax = tally.cellsFor(Math.max(tally.limits.cellsMin, 2 * reader.rows.length))
        } else reader.mergeAll(cells, from, to, filter)
        if (this.take(reader)) {
          if (!isCut) reader.keepWhole({ cells: cells.slice(from, to), isComplete: true })
          return this.end(reader.next, partitionKey, reader)
        }
        from = to
      }
      if (isComplete && from === cells.length) break
      if (!hasCut && this.rowsLeft < rowsBefore) {
        // The remaining rows probably have as many cells each as these.
        const cellsOfRow = from / (rowsBefore - this.rowsLeft)
        cellsMax = tally.cellsFor(Math.ceil((this.rowsLeft + 1) * cellsOfRow))
      }
      const last = cells[from - 1]!
      lower = keyWithin(last.subarray(CELL_HEADER_BYTES, partAtOf(last)), BEHIND_PARTS)
      if (this.isFull) return this.endBefore(lower)
    }
    return this.end(undefined, undefined)
  }

  private get isFull(): boolean {
    return this.rowsLeft <= 0 || this.tally.isFull
  }

  private readerOf(partitionKey: Buffer): PartitionReader {
    const { table, partitionRowsMax } = this.read
    const rowsMax = Math.min(this.rowsLeft, partitionRowsMax)
    return new PartitionReader(table, partitionKey, rowsMax, this.tally)
  }

  /** Adds the reader's rows to the page. @returns whether the page ends within its partition. */
  private take({ result, rows, next }: PartitionReader): boolean {
    if (result !== undefined) {
      this.partitions.push(result)
      this.rowsLeft -= Math.max(1, rows.length)
    }
    return next !== undefined && rows.length < this.read.partitionRowsMax
  }

  private endBefore(key: Buffer): RowPage {
    return this.end(key.subarray(COLOCATED_TOKEN_AT), undefined)
  }

  private end(
    next: Buffer | undefined,
    openPartitionKey: Buffer | undefined,
    reader?: PartitionReader,
  ): RowPage {
    const snapshot = reader?.snapshot
    const { hiddenCells, bytes } = this.tally
    return { partitions: this.partitions, next, openPartitionKey, snapshot, hiddenCells, bytes }
  }
}

function isEverything({ lower, upper }: ReadSpan): boolean {
  return lower.length === 1 && upper.length === 1 && lower[0]! < upper[0]!
}
