import { CELL_HEADER_BYTES, COLOCATED_TOKEN_AT, copyOf, isTombstone } from '@cassiopeia/protocol'
import type { Table } from '../schema'
import { type CellPage, type CellRange, type CellSource, firstIndexWhere } from './cell-source'
import { BEFORE, BEHIND, boundOf, type ReadSpan, readClustering, spansOf } from './clustering'
import { invalidCursor, parseCursor } from './cursor'
import { endsDeleted, filteredSpans } from './filtered-spans'
import { NEVER } from './hides'
import { type MergedRow, mergeRow } from './merge-row'
import { type PageLimits, type PageOptions, PageTally } from './page-tally'
import { PartitionSnapshot, SnapshotChanged, SnapshotFull } from './partition-snapshot'
import { applyDeletes, DeleteFinder } from './range-deletes'
import type { PartitionRows, Row, RowContent } from './row'
import {
  BEHIND_PARTS,
  KeyPart,
  keyWithin,
  PARTITION_KEY_AT,
  partitionPrefix,
  placeEndOf,
  writePartitionPrefix,
} from './row-key'
import type { PartitionRead, Read, RowPage } from './row-page'
import { appended, completeRow, type StoredRow, splitRows } from './stored-row'

const NO_CELLS: readonly Buffer[] = Object.freeze([])
/** A slice has no more ranges. */
const RANGES_MAX = 8_192
/** A further request asks for this many times the cells that the missing rows probably have. */
const SLACK = 1.25

/**
 * Reads a page of one CQL partition.
 * @param whole The page of `wholePartition`, if the caller has read it already.
 * @throws CqlError, and the errors of the source.
 */
export async function readPartitionPage(
  source: CellSource,
  read: PartitionRead,
  options: PageOptions,
  whole?: CellPage,
): Promise<RowPage> {
  const { table, partitionKey, isReverse } = read
  let spans = spansOf(table, read.ranges)
  if (read.after !== undefined) {
    const cursor = parseCursor(table, read.after)
    if (cursor.place === undefined || !cursor.partitionKey.equals(partitionKey)) {
      throw invalidCursor()
    }
    spans = spansAfter(spans, cursor.place, isReverse)
  }
  const tally = new PageTally(options)
  const reader = new PartitionReader(table, partitionKey, read.rowsMax, tally)
  let isRead = false
  if (table.clustering.length === 0 && spans.length > 0) {
    // The CQL partition has a single row, so one range usually returns all its cells.
    const range = wholePartition(table, partitionKey, tally.limits)
    const page = whole ?? (await source.read([range], tally.limits.snapshotBytesMax)).pages[0]!
    if (page.isComplete) reader.mergeAll(page.cells, 0, page.cells.length, undefined)
    else reader.keepWhole(page)
    isRead = page.isComplete
  }
  if (!isRead) {
    const prefix = partitionPrefix(table, partitionKey)
    await reader.read(source, prefix, spans, isReverse, read)
  }
  return pageOf(reader, partitionKey, tally)
}

/** Returns the range of all cells of a CQL partition, apart from its header. */
export function wholePartition(table: Table, partitionKey: Buffer, limits: PageLimits): CellRange {
  const lower = Buffer.allocUnsafe(PARTITION_KEY_AT + partitionKey.length + 1)
  const partAt = writePartitionPrefix(lower, 0, table, partitionKey)
  lower[partAt] = KeyPart.statics
  const upper = copyOf(lower, 0, lower.length)
  upper[partAt] = BEHIND_PARTS
  return { lower, upper, isReverse: false, cellsMax: limits.cellsMin }
}

/** The row of a CQL partition in a table without clustering columns. */
export interface OnlyRow extends Pick<RowPage, 'hiddenCells' | 'bytes'> {
  /** Undefined if the row does not exist. */
  readonly content: RowContent | undefined
}

/** Merges all cells of `wholePartition`, in a table without clustering columns. */
export function mergeOnlyRow(
  table: Table,
  partitionKey: Buffer,
  cells: readonly Buffer[],
  wallMs: number,
): OnlyRow {
  const partAt = CELL_HEADER_BYTES + PARTITION_KEY_AT + partitionKey.length
  let bytes = 0
  for (const cell of cells) {
    if (cell[partAt] !== KeyPart.rows || isTombstone(cell, 0)) {
      const tally = new PageTally({ wallMs })
      const reader = new PartitionReader(table, partitionKey, 1, tally)
      reader.mergeAll(cells, 0, cells.length, undefined)
      return onlyRowOf(pageOf(reader, partitionKey, tally))
    }
    bytes += cell.length
  }
  // Most CQL partitions have no head and no tombstones, so their cells need no sorting out.
  const { content, usedCells } = mergeRow(table, cells, NEVER, Math.floor(wallMs / 1000))
  return { content, hiddenCells: cells.length - usedCells, bytes }
}

export function onlyRowOf({ partitions, hiddenCells, bytes }: RowPage): OnlyRow {
  return { content: partitions[0]?.rows[0]?.content, hiddenCells, bytes }
}

function pageOf(
  { result, next, snapshot }: PartitionReader,
  partitionKey: Buffer,
  tally: PageTally,
): RowPage {
  return {
    partitions: result === undefined ? [] : [result],
    next,
    openPartitionKey: next && partitionKey,
    snapshot: next && snapshot,
    hiddenCells: tally.hiddenCells,
    bytes: tally.bytes,
  }
}

/** Returns what is left of sorted spans for a read that has passed the row at `place`. */
export function spansAfter(
  spans: readonly ReadSpan[],
  place: Buffer,
  isReverse: boolean,
): ReadSpan[] {
  const bound = boundOf(place, isReverse ? BEFORE : BEHIND)
  const isBehind = ({ lower, upper }: ReadSpan) =>
    isReverse ? lower.compare(bound) >= 0 : upper.compare(bound) > 0
  const at = firstIndexWhere(spans, isBehind)
  const left = isReverse ? spans.slice(0, at) : spans.slice(at)
  const next = isReverse ? at - 1 : 0
  if (left.length > 0) left[next] = spanAfter(left[next]!, place, isReverse)
  return left
}

function spanAfter(span: ReadSpan, place: Buffer, isReverse: boolean): ReadSpan {
  const bound = boundOf(place, isReverse ? BEFORE : BEHIND)
  if (isReverse) return bound.compare(span.upper) < 0 ? { ...span, upper: bound } : span
  return bound.compare(span.lower) > 0 ? { ...span, lower: bound } : span
}

function headRange(prefix: Buffer, { limits }: PageTally): CellRange {
  const lower = keyWithin(prefix, KeyPart.statics)
  const upper = keyWithin(prefix, KeyPart.rows)
  return { lower, upper, isReverse: false, cellsMax: limits.cellsMin }
}

/**
 * Collects live rows of one CQL partition for one page:
 *
 * 1. The first request reads the *head*, which is the static cells and the deletes of ranges, along
 *    with the first rows. Most heads are empty.
 * 2. The cells of each request are split into rows. The last row of an incomplete page may lack
 *    cells, so the next request begins with that row. If it is the only row, it is completed now.
 * 3. The deletes of ranges are applied. If the head was too large to be read at once,
 *    `DeleteFinder` reads those that matter to these rows.
 * 4. The rows are merged. The page ends if it has enough rows, or has cost enough.
 * 5. If the last rows were deleted, the next request lets the replicas filter out such rows.
 *
 * A page always ends between two rows, and has passed at least one. All requests go through a
 * `PartitionSnapshot`, so the page shows one moment.
 */
export class PartitionReader {
  rows: Row[] = []
  /** The cursor at which the read continues; undefined if the spans have no further rows. */
  next: Buffer | undefined = undefined
  snapshot: PartitionSnapshot | undefined = undefined
  /** A cell of the last row that was merged. */
  private passed: Buffer | undefined = undefined
  private statics: RowContent | undefined = undefined
  /** The highest timestamp of a delete of the whole CQL partition. */
  private deleted: bigint = NEVER
  private deletes: readonly Buffer[] = NO_CELLS
  /** The offset of the part in each cell. */
  private readonly partAt: number

  constructor(
    private readonly table: Table,
    private readonly partitionKey: Buffer,
    private readonly rowsMax: number,
    private readonly tally: PageTally,
  ) {
    this.partAt = CELL_HEADER_BYTES + PARTITION_KEY_AT + partitionKey.length
  }

  get result(): PartitionRows | undefined {
    const { partitionKey, statics, rows } = this
    return statics === undefined && rows.length === 0 ? undefined : { partitionKey, statics, rows }
  }

  /**
   * Merges `cells[from..to)`, which are all cells of the CQL partition, in order.
   * @param spans Undefined if all rows are wanted.
   */
  mergeAll(
    cells: readonly Buffer[],
    from: number,
    to: number,
    spans: readonly ReadSpan[] | undefined,
  ): void {
    const staticsFrom = this.endOfPart(cells, from, to, KeyPart.header)
    const deletesFrom = this.endOfPart(cells, staticsFrom, to, KeyPart.statics)
    const rowsFrom = this.endOfPart(cells, deletesFrom, to, KeyPart.ranges)
    if (rowsFrom > staticsFrom) {
      this.mergeStatics(splitRows(cells, staticsFrom, deletesFrom, this.partAt + 1)[0])
      this.keepDeletes(cells.slice(deletesFrom, rowsFrom))
    }
    let rows = splitRows(cells, rowsFrom, to, this.partAt + 1)
    if (spans !== undefined) {
      rows = rows.filter((row) => {
        const span = spans[firstIndexWhere(spans, ({ upper }) => !row.isBehind(upper))]
        const isWanted = span !== undefined && row.isBehind(span.lower)
        if (!isWanted) this.tally.bytes += row.bytes
        return isWanted
      })
    }
    for (const row of rows) row.deleted = this.deleted
    applyDeletes(this.deletes, rows)
    this.mergeRows(rows, false)
  }

  /** Begins the snapshot with a page of `wholePartition`. */
  keepWhole(page: CellPage): void {
    const { table, partitionKey, tally } = this
    this.snapshot = new PartitionSnapshot(partitionPrefix(table, partitionKey), tally.limits, 0)
    this.snapshot.hold([wholePartition(table, partitionKey, tally.limits)], [page])
  }

  /**
   * @param sorted In the table's order, also if the read is reverse.
   * @throws SnapshotChanged if `earlier` no longer shows the present cells.
   */
  async read(
    source: CellSource,
    prefix: Buffer,
    sorted: readonly ReadSpan[],
    isReverse: boolean,
    { snapshot: earlier, rowsAhead = 0, restarts = 0 }: Omit<Read, 'rowsMax'>,
  ): Promise<void> {
    const { tally } = this
    const { bytes, hiddenCells } = tally
    this.snapshot ??= earlier
    for (;;) {
      this.snapshot ??= new PartitionSnapshot(prefix, tally.limits, restarts)
      const { snapshot } = this
      snapshot.source = source
      snapshot.mayEnd = snapshot === earlier
      try {
        return await this.readSpans(snapshot, prefix, sorted, isReverse, this.rowsMax + rowsAhead)
      } catch (error) {
        if (error instanceof SnapshotFull) {
          this.snapshot = undefined
          this.next = this.passed && cursorOf(this.passed)
          if (this.next !== undefined) return
        } else if (!(error instanceof SnapshotChanged) || snapshot === earlier) throw error
      }
      Object.assign(tally, { bytes, hiddenCells })
      this.rows = []
      this.passed = undefined
      this.statics = undefined
      this.deleted = NEVER
      this.deletes = NO_CELLS
    }
  }

  private async readSpans(
    source: PartitionSnapshot,
    prefix: Buffer,
    sorted: readonly ReadSpan[],
    isReverse: boolean,
    rowsExpected: number,
  ): Promise<void> {
    const { tally } = this
    const { cellsMin, rangesMax } = tally.limits
    const spans = isReverse ? sorted.toReversed() : [...sorted]
    let finder: DeleteFinder | undefined
    let cellsPassed = 0
    let done = 0
    let hasFilters = false
    for (let isFirst = true; isFirst || done < spans.length; isFirst = false) {
      const live = this.rows.length
      const cellsOfRow = cellsPassed === 0 ? 1 : (SLACK * cellsPassed) / Math.max(live, 1 / 2)
      const cellsMax = tally.cellsFor(Math.ceil((this.rowsMax - live) * cellsOfRow))
      const expected = Math.ceil((rowsExpected - live) * cellsOfRow) + tally.cellsFor(0)
      const wanted = Math.max(rangesMax, 3 * done, spans[done]?.isRow ? rowsExpected - live : 0)
      const count = Math.min(RANGES_MAX, wanted * source.growth)
      const ranges = isFirst ? [headRange(prefix, tally)] : []
      for (const { lower, upper, isRow, rankBelow } of spans.slice(done, done + count)) {
        ranges.push({
          lower: keyWithin(prefix, KeyPart.rows, lower),
          upper: keyWithin(prefix, KeyPart.rows, upper),
          isReverse,
          cellsMax: isRow ? cellsMin : cellsMax,
          cellsExpected: isRow ? cellsMin : expected,
          rankBelow,
        })
      }
      const { pages } = await source.read(ranges)
      if (isFirst && pages[0]!.cells.length > 0) {
        finder = await this.readHead(source, prefix, pages[0]!)
        if (finder && tally.readsAllDeletes) for (const span of spans) await finder.pass(span)
      }

      const rows: StoredRow[] = []
      for (let i = Number(isFirst); i < pages.length; i += 1) {
        const { cells, isComplete } = pages[i]!
        const found = splitRows(cells, 0, cells.length, this.partAt + 1)
        if (!isComplete) {
          const begun = found.pop()!
          const cover = (row: StoredRow) => this.cover([row], finder)
          const around = { table: this.table, tally, cover }
          if (found.length === 0) found.push(await completeRow(source, begun, isReverse, around))
        }
        for (const row of found) rows.push(row)
        if (isComplete || spans[done]!.isRow) done += 1
        else spans[done] = spanAfter(spans[done]!, found.at(-1)!.place, isReverse)
        if (!isComplete) break
      }

      const covering = this.cover(isReverse ? rows.toReversed() : rows, finder)
      if (covering !== undefined) await covering
      const filters = spans[done]?.isRow === false && endsDeleted(rows) && source.takesFilters
      // The next page would begin without filters, so the first ones get a request in any case.
      if (this.mergeRows(rows, done < spans.length, filters && !hasFilters)) return
      if (filters) {
        const deletes = finder?.latest ?? this.deletes
        spans.splice(done, 1, ...filteredSpans(spans[done]!, this.deleted, deletes, isReverse))
        hasFilters = true
      }
      for (const row of rows) cellsPassed += row.count
      this.passed = rows.at(-1)?.last ?? this.passed
      source.mayEnd ||= this.passed !== undefined
    }
  }

  /** Step 3. */
  private cover(ascending: readonly StoredRow[], finder?: DeleteFinder): Promise<void> | undefined {
    for (const row of ascending) row.deleted = this.deleted
    if (finder === undefined) applyDeletes(this.deletes, ascending)
    return finder?.cover(ascending)
  }

  /** @returns a finder if the page does not have all deletes of ranges. */
  private async readHead(
    source: PartitionSnapshot,
    prefix: Buffer,
    { cells, isComplete }: CellPage,
  ): Promise<DeleteFinder | undefined> {
    const deletesFrom = this.endOfPart(cells, 0, cells.length, KeyPart.statics)
    const [statics] = splitRows(cells, 0, deletesFrom, this.partAt + 1)
    const isCut = !isComplete && deletesFrom === cells.length
    const around = { table: this.table, tally: this.tally }
    this.mergeStatics(isCut ? await completeRow(source, statics!, false, around) : statics)
    if (!isComplete) return new DeleteFinder(source, this.table, prefix, this.tally)
    this.keepDeletes(cells.slice(deletesFrom))
    return undefined
  }

  private endOfPart(cells: readonly Buffer[], from: number, to: number, part: KeyPart): number {
    let end = from
    while (end < to && cells[end]![this.partAt] === part) end += 1
    return end
  }

  private mergeStatics(stored: StoredRow | undefined): void {
    if (stored === undefined) return
    const merged = mergeRow(this.table, stored.cells, NEVER, this.tally.nowSeconds)
    this.statics = merged.content
    this.deleted = merged.deleted
    this.count(stored, merged)
  }

  private count({ bytes, count, cells }: StoredRow, merged: MergedRow): void {
    const { tally } = this
    tally.bytes += bytes
    tally.hiddenCells += count - merged.usedCells
    if (count > tally.limits.cellsMin) this.snapshot?.bloatedRows?.judge(cells, bytes, merged)
  }

  private keepDeletes(cells: readonly Buffer[]): void {
    this.deletes = cells
    this.tally.hiddenCells += cells.length
    for (const { length } of cells) this.tally.bytes += length
  }

  /**
   * @param hasMore Whether further rows may follow these.
   * @param ignoresCost Whether the page goes on even if it has cost enough.
   * @returns whether the page has ended.
   */
  private mergeRows(stored: readonly StoredRow[], hasMore: boolean, ignoresCost = false): boolean {
    const { table, tally } = this
    for (let i = 0; i < stored.length; i += 1) {
      const row = stored[i]!
      const merged = mergeRow(table, row.cells, row.deleted, tally.nowSeconds)
      this.count(row, merged)
      if (merged.content === undefined) continue
      const clustering =
        merged.clustering ?? readClustering(table, { bytes: row.last, at: row.placeAt })
      this.rows = appended(this.rows, new FoundRow(clustering, merged.content, row.last))
      if (this.rows.length < this.rowsMax) continue
      if (hasMore || i < stored.length - 1) this.next = cursorOf(row.last)
      return true
    }
    if (!hasMore || ignoresCost || !tally.isFull || stored.length === 0) return false
    this.next = cursorOf(stored.at(-1)!.last)
    return true
  }
}

/** Only the last row of a page needs its cursor, so that view is made on demand. */
class FoundRow implements Row {
  constructor(
    readonly clustering: readonly Buffer[],
    readonly content: RowContent,
    private readonly cell: Buffer,
  ) {}

  get cursor(): Buffer {
    return cursorOf(this.cell)
  }
}

/** @param cell Any cell of the row. */
function cursorOf(cell: Buffer): Buffer {
  return cell.subarray(CELL_HEADER_BYTES + COLOCATED_TOKEN_AT, placeEndOf(cell))
}
