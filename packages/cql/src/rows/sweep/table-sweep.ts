import {
  afterPrefix,
  CELL_HEADER_BYTES,
  CELL_STAMP_AT,
  cellKey,
  cellValue,
  isTombstone,
  KeySet,
  stampMs,
} from '@cassiopeia/protocol'
import type { Table } from '../../schema'
import { type CellContent, contentOfCell, timestampOfCell } from '../cell-value'
import { BEHIND, spanOfPlace } from '../clustering'
import { decodeHeader, lowestTimestamp, newestListedMs } from '../header'
import { NEVER } from '../hides'
import {
  BATCH_TABLE_NUMBER,
  haveSameBytes,
  KeyPart,
  keyWithin,
  partAtOf,
  placeEndOf,
  type TableId,
  tablePrefix,
} from '../row-key'
import { tombstoneOfKey } from '../write-cells'
import { CellCursor, type KeySpan, type Reading, type SweepPage } from './cell-cursor'
import { RangeCover, type RangeDelete, withoutHidden } from './range-cover'
import { AllRivals, WindowedRivals } from './rivals'
import { type Court, RowJudge, type SweepSink, withStampOf } from './row-judge'
import { AFTER_ALL, HEADER_MS, type SweepRule } from './sweep-rule'

/** What a sweep keeps in memory. Results never depend on it, only the number of sweeps needed. */
export interface SweepLimits {
  /** A row with more bytes is read several times: see `WindowedRivals`. */
  readonly rowBytes: number
  /** The hashes and the bytes of `WindowedRivals`. */
  readonly hashes: number
  readonly rivalBytes: number
  /** The bytes of the deletes of ranges that are judged together. */
  readonly rangeBytes: number
}

export const SWEEP_LIMITS: SweepLimits = Object.freeze({
  rowBytes: 512 * 1024,
  hashes: 2 ** 25,
  rivalBytes: 16 * 1024 * 1024,
  rangeBytes: 1024 * 1024,
})

export interface TableSweep {
  readonly table: Table
  readonly rule: SweepRule
  readonly sink: SweepSink
  readonly limits: SweepLimits
}

/** Returns the keys of a table. */
export function tableSpan(table: TableId): KeySpan {
  const lower = tablePrefix(table)
  return { lower, upper: afterPrefix(lower)! }
}

/** Returns the keys of a keyspace's tables from this number on. Batch records lie behind them. */
export function tablesSpan(keyspaceId: number, number = 1): KeySpan {
  const upper = tablePrefix({ keyspaceId, number: BATCH_TABLE_NUMBER })
  return { lower: tablePrefix({ keyspaceId, number }), upper }
}

/** Returns the tombstone for the cell at `cell[at]`, still with the stamp of that cell. */
export function tombstoneFor(cell: Buffer, at: number): Buffer {
  return withStampOf(cell.subarray(at), tombstoneOfKey(cellKey(cell, at)))
}

/**
 * Judges a replica's cells of one table in one partition.
 * @throws CqlError if a cell has an unknown format.
 */
export function* sweepTable(sweep: TableSweep): Reading<void> {
  const cursor = new CellCursor(tableSpan(sweep.table))
  for (;;) {
    const cell = cursor.cell ?? (yield* cursor.load())
    if (cell === undefined) return
    if (isTombstone(cell, 0) && sweep.rule.isProven(cell)) cursor.advance()
    else yield* new PartitionSweep(sweep, cell).run(cursor)
  }
}

/**
 * Judges one CQL partition, in the order of its keys:
 *
 * 1. The header.
 * 2. The static cells. Among them is the delete of the whole CQL partition, which waits for step 5.
 * 3. The deletes of ranges. They are collected, and those that others hide are removed, which keeps
 *    a queue's deletes few. If the rest still fills the memory, steps 4 and 5 are done for them
 *    alone, with a second cursor over the rows that they span. Judging a row without some deletes
 *    only finds fewer hidden entries.
 * 4. The rows, one after the other. Each marks the deletes that hide something in it as needed.
 * 5. The deletes that are not needed are spent, once their grace period has ended.
 *
 * So each cell is read once, or twice if there are very many deletes of ranges. Only if those also
 * overlap without hiding each other, a row is read once for each `rangeBytes` of deletes around it.
 */
class PartitionSweep implements Court {
  readonly table: Table
  readonly rule: SweepRule
  sink: SweepSink
  heldFrom: bigint = AFTER_ALL
  /** The offset of the part in each cell. */
  private readonly partAt: number
  /** The highest timestamp of a proven delete of the CQL partition. */
  private deleted: bigint = NEVER
  /** The lowest `RowJudge.lowest` of all rows. */
  private lowest: bigint = AFTER_ALL

  /** @param first Any cell of the CQL partition. */
  constructor(
    private readonly sweep: TableSweep,
    private readonly first: Buffer,
  ) {
    this.table = sweep.table
    this.rule = sweep.rule
    this.sink = sweep.sink
    this.partAt = partAtOf(first)
  }

  /** Leaves the cursor behind the CQL partition. */
  *run(cursor: CellCursor): Reading<void> {
    if (this.isIn(cursor.cell, KeyPart.header)) {
      this.judgeHeader(this.first)
      cursor.advance()
    }
    let deleteCell: Buffer | undefined
    if (this.isIn(cursor.cell ?? (yield* cursor.load()), KeyPart.statics)) {
      const statics = yield* this.judgeRow(cursor, NEVER, true)
      this.deleted = statics.deleted
      deleteCell = statics.deleteCell
    }
    const hasRanges = this.isIn(cursor.cell ?? (yield* cursor.load()), KeyPart.ranges)
    yield* this.judgeRows(cursor, hasRanges ? yield* this.collectRanges(cursor) : [])
    if (deleteCell !== undefined && this.rule.deletesNothing(this.deleted, this.lowest)) {
      this.spend(deleteCell, this.deleted)
    }
    // No client can write a key with another part. Passing it keeps damage from stopping the sweep.
    if (cursor.cell === this.first) cursor.advance()
  }

  private isIn(cell: Buffer | undefined, part: KeyPart): cell is Buffer {
    const { first, partAt } = this
    return cell?.[partAt] === part && haveSameBytes(cell, first, CELL_HEADER_BYTES, partAt)
  }

  private judgeHeader(cell: Buffer): void {
    const { rule, sink } = this
    const writtenMs = stampMs(cell, CELL_STAMP_AT)
    if (isTombstone(cell, 0)) {
      // The tombstone is not proven, so other replicas may still have the header.
      this.heldFrom = NEVER
      sink.due(writtenMs)
      return
    }
    const header = decodeHeader(cellValue(cell, 0))
    // No listed cell has a timestamp below `replacedLowest`.
    this.heldFrom = header.replacedLowest ?? lowestTimestamp(header)
    const newestMs = Math.max(writtenMs, newestListedMs(header))
    const timestampMs = Number(header.timestamp / 1_000n)
    const { proofMs, leadMs } = rule.terms
    if (rule.isHeaderSpent(newestMs, timestampMs)) sink.change(cell, tombstoneFor(cell, 0))
    else {
      sink.due(Math.max(proofMs + 1, newestMs, timestampMs + HEADER_MS + leadMs))
      this.sink = keeping(header.cells, sink)
    }
  }

  /** Step 3. @returns the deletes that are still to be judged, as `withoutHidden` does. */
  private *collectRanges(cursor: CellCursor): Reading<RangeDelete[]> {
    const { rule, sink } = this
    const { rangeBytes } = this.sweep.limits
    const remove = ({ cell }: Pick<RangeDelete, 'cell'>) => sink.change(cell, tombstoneFor(cell, 0))
    let deletes: RangeDelete[] = []
    let bytes = 0
    for (;;) {
      const cell = cursor.cell ?? (yield* cursor.load())
      if (!this.isIn(cell, KeyPart.ranges)) return withoutHidden(deletes, remove)
      cursor.advance()
      if (!rule.isProven(cell)) sink.due(stampMs(cell, CELL_STAMP_AT))
      else if (isTombstone(cell, 0)) continue
      else if (timestampOfCell(cell) <= this.deleted) remove({ cell })
      else {
        deletes.push(this.rangeDeleteOf(cell))
        bytes += cell.length
      }
      if (bytes < rangeBytes) continue
      deletes = withoutHidden(deletes, remove)
      bytes = deletes.reduce((sum, { cell }) => sum + cell.length, 0)
      if (bytes < rangeBytes / 2) continue
      yield* this.judgeRows(new CellCursor(this.rowsUnder(deletes)), deletes)
      deletes = []
      bytes = 0
    }
  }

  private rangeDeleteOf(cell: Buffer): RangeDelete {
    const { lower, upper } = spanOfPlace(cell.subarray(this.partAt + 1, placeEndOf(cell)))
    return {
      // A view of the cell would keep its whole page in memory.
      cell: Buffer.from(cell),
      timestamp: timestampOfCell(cell),
      lower: lower.toString('latin1'),
      upper: upper.toString('latin1'),
    }
  }

  private rowsUnder(sorted: readonly RangeDelete[]): KeySpan {
    const prefix = this.first.subarray(CELL_HEADER_BYTES, this.partAt)
    const keyOf = (bound: string) => keyWithin(prefix, KeyPart.rows, Buffer.from(bound, 'latin1'))
    const last = sorted.reduce((most, { upper }) => (upper > most ? upper : most), '')
    return { lower: keyOf(sorted[0]!.lower), upper: keyOf(last) }
  }

  /** Steps 4 and 5 for these deletes of ranges. The cursor must pass all rows that they cover. */
  private *judgeRows(cursor: CellCursor, deletes: readonly RangeDelete[]): Reading<void> {
    const cover = deletes.length === 0 ? undefined : new RangeCover(deletes, this.rule)
    for (;;) {
      const cell = cursor.cell ?? (yield* cursor.load())
      if (!this.isIn(cell, KeyPart.rows)) break
      if (isTombstone(cell, 0) && this.rule.isProven(cell)) {
        cursor.advance()
        continue
      }
      // With the first byte of its shape, a row sorts between its own two bounds.
      const covered = cover?.enter(cell.toString('latin1', this.partAt + 1, placeEndOf(cell) + 1))
      const deleted = covered !== undefined && covered > this.deleted ? covered : this.deleted
      const { lowest } = yield* this.judgeRow(cursor, deleted, false)
      cover?.leave(lowest)
    }
    for (const each of deletes) if (!cover!.needed.has(each)) this.spend(each.cell, each.timestamp)
  }

  /** Removes a delete of a range or of the CQL partition that hides nothing, if it is spent. */
  private spend(cell: Buffer, timestamp: bigint): void {
    const { rule, sink } = this
    const graceEndMs = rule.graceEndMs(stampMs(cell, CELL_STAMP_AT))
    if (graceEndMs > rule.terms.proofMs) sink.due(graceEndMs)
    else if (timestamp < this.heldFrom) sink.change(cell, tombstoneFor(cell, 0))
  }

  /** Judges the row of the cursor's cell, and leaves the cursor behind it. */
  private *judgeRow(cursor: CellCursor, covered: bigint, isStatic: boolean): Reading<RowJudge> {
    const first = cursor.cell!
    const placeEnd = placeEndOf(first)
    const cells: Buffer[] = []
    let bytes = 0
    let cell: Buffer | undefined = first
    do {
      cells.push(cell)
      bytes += cell.length
      cursor.advance()
      cell = cursor.cell ?? (yield* cursor.load())
      const isSameRow =
        cell !== undefined && haveSameBytes(cell, first, CELL_HEADER_BYTES, placeEnd)
      if (!isSameRow) cell = undefined
    } while (cell !== undefined && bytes <= this.sweep.limits.rowBytes)

    let judge: RowJudge
    if (cell === undefined) {
      judge = new RowJudge(this, new AllRivals(), covered, isStatic)
      const contents: (CellContent | undefined)[] = []
      for (const each of cells) contents.push(judge.gather(each))
      for (let i = 0; i < cells.length; i += 1)
        if (contents[i]) judge.judge(cells[i]!, contents[i]!)
    } else {
      const lower = first.subarray(CELL_HEADER_BYTES, placeEnd)
      const upper = keyWithin(lower, BEHIND)
      judge = yield* this.judgeLargeRow({ lower, upper }, covered, isStatic)
      cursor.seek(upper)
    }
    if (judge.lowest < this.lowest) this.lowest = judge.lowest
    return judge
  }

  /** Reads the row as `WindowedRivals` describes. @returns the judge of the last window. */
  private *judgeLargeRow(span: KeySpan, covered: bigint, isStatic: boolean): Reading<RowJudge> {
    const { hashes, rivalBytes } = this.sweep.limits
    const rivals = new WindowedRivals(hashes, rivalBytes)
    let judge = new RowJudge(this, rivals, covered, isStatic)
    yield* visit(span, (cell) => judge.gather(cell))
    while (rivals.nextWindow()) {
      judge = new RowJudge(this, rivals, covered, isStatic)
      yield* visit(span, (cell) => judge.gather(cell))
      yield* visit(span, (cell) => {
        if (!isTombstone(cell, 0) && this.rule.isProven(cell))
          judge.judge(cell, contentOfCell(cell))
      })
    }
    return judge
  }
}

/** A listed cell stays as long as its header. Otherwise it would be taken for lost, and written. */
function keeping(listed: readonly Buffer[], sink: SweepSink): SweepSink {
  const nameOf = (cell: Buffer) => cellKey(cell, 0).toString('latin1')
  const names = new KeySet()
  for (const cell of listed) names.add(nameOf(cell))
  return {
    ...sink,
    change(judged, change) {
      if (!isTombstone(change, 0) || !names.has(nameOf(judged))) sink.change(judged, change)
    },
  }
}

function* visit(span: KeySpan, onCell: (cell: Buffer) => void): Reading<void> {
  for (let lower: Buffer | undefined = span.lower; lower !== undefined; ) {
    const { cells, next }: SweepPage = yield { lower, upper: span.upper }
    for (const cell of cells) onCell(cell)
    lower = next
  }
}
