import { CELL_HEADER_BYTES, cellKey, compareRanges, isTombstone } from '@cassiopeia/protocol'
import type { Table } from '../schema'
import { newerThan, passesFilter, type Rank } from './cell-rank'
import type { CellRange, CellSource } from './cell-source'
import { timestampOfCell } from './cell-value'
import { BEFORE, BEHIND } from './clustering'
import { NEVER } from './hides'
import type { PageTally } from './page-tally'
import type { PartitionSnapshot } from './partition-snapshot'
import { RowCondenser } from './row-condenser'
import {
  DATED_BYTES,
  haveSameBytes,
  isDatedCell,
  keyEndOf,
  keyWithin,
  placeEndOf,
  SHAPE_BYTES,
} from './row-key'
import { writeShape } from './shape'
import { timestampOfDatedKey } from './write-cells'

/** Follows a shape, and sorts behind all its dated cells. */
const BEHIND_DATED = Buffer.alloc(DATED_BYTES + 1, 0xff)
/** A row that has this many times `cellsMin` cells, and goes on, may be worth a filter. */
const LONG_ROW_FACTOR = 4

/** The cells of one row, or the static cells of a CQL partition, before they are merged. */
export class StoredRow {
  /** The cells that are no tombstones. */
  cells: Buffer[] = []
  /** The number and the size of all cells. */
  count = 0
  bytes = 0
  /** The highest timestamp that a delete of a range or of the CQL partition hides. */
  deleted: bigint = NEVER
  /** Set while `cells` lacks some of the row's cells, whose timestamps may be any. */
  isPartial = false

  /** @param last The latest cell that was added. Its place is `last[placeAt..placeEnd)`. */
  constructor(
    public last: Buffer,
    readonly placeAt: number,
    readonly placeEnd: number,
  ) {}

  get place(): Buffer {
    return this.last.subarray(this.placeAt, this.placeEnd)
  }

  add(cell: Buffer): void {
    this.last = cell
    this.count += 1
    this.bytes += cell.length
    if (!isTombstone(cell, 0)) this.cells = appended(this.cells, cell)
  }

  /** Whether the row lies behind a bound. */
  isBehind(bound: Buffer): boolean {
    const { last, placeAt, placeEnd } = this
    return compareRanges(last, placeAt, placeEnd + 1, bound, 0, bound.length) > 0
  }

  /** Whether `deleted` hides all cells. */
  isDeleted(): boolean {
    return !this.isPartial && this.cells.every((cell) => timestampOfCell(cell) <= this.deleted)
  }
}

/**
 * Adds an item to the list, or returns a new list in place of an empty one. Most lists of a reader
 * have one item, and the first `push` would allocate space for 17.
 */
export function appended<Item>(list: Item[], item: Item): Item[] {
  if (list.length === 0) return [item]
  list.push(item)
  return list
}

/** Groups `cells[from..to)`, which belong to one part of one CQL partition, by their rows. */
export function splitRows(
  cells: readonly Buffer[],
  from: number,
  to: number,
  placeAt: number,
): StoredRow[] {
  let rows: StoredRow[] = []
  let row: StoredRow | undefined
  for (let i = from; i < to; i += 1) {
    const cell = cells[i]!
    const placeEnd = placeEndOf(cell)
    if (row?.placeEnd !== placeEnd || !haveSameBytes(row.last, cell, placeAt, placeEnd)) {
      row = new StoredRow(cell, placeAt, placeEnd)
      rows = appended(rows, row)
    }
    row.add(cell)
  }
  return rows
}

/** What `completeRow` needs from the reader of a CQL partition. */
export interface RowSurroundings {
  readonly table: Table
  readonly tally: PageTally
  /** Raises the row's `deleted` by the deletes of ranges and of the CQL partition. */
  readonly cover?: (row: StoredRow) => Promise<void> | undefined
}

/**
 * Reads the remaining cells of a row in which a page has ended. If they exceed the limit of a row,
 * only the entries that are not hidden are kept: by the replicas if they can, or else here.
 * @param isReverse Whether `begun` has the row's last cells. Then all are read again.
 * @throws CqlError `invalid` if the live entries are too large.
 */
export async function completeRow(
  source: PartitionSnapshot,
  begun: StoredRow,
  isReverse: boolean,
  around: RowSurroundings,
): Promise<StoredRow> {
  const isBloated = source.bloatedRows?.has(begun.last) === true
  const trimmed = isBloated ? await readTrimmed(source, begun) : undefined
  if (trimmed !== undefined) return trimmed
  const row = isReverse ? new StoredRow(begun.last, begun.placeAt, begun.placeEnd) : begun
  const rest = new RestOfRow(source, row, around.tally)
  let valueBytes = row.cells.reduce((sum, cell) => sum + cell.length - keyEndOf(cell), 0)
  // Static cells have no `cover`, and no filter leaves them out.
  let cover = source.takesFilters ? around.cover : undefined
  while (!rest.isComplete) {
    if (cover !== undefined && rest.ownDeletes !== undefined) {
      await cover(row)
      rest.rankBelow = filterFor(row, rest.ownDeletes)
      cover = undefined
    }
    const isLong = row.count >= LONG_ROW_FACTOR * around.tally.limits.cellsMin
    for (const cell of await rest.read(isLong && cover !== undefined))
      valueBytes += cell.length - keyEndOf(cell)
    if (valueBytes <= around.tally.limits.rowBytesMax) continue
    return (
      (isBloated ? undefined : await readTrimmed(source, row)) ?? condense(source, rest, around)
    )
  }
  return row
}

/** Reads a row again in trimmed form. @returns undefined if the source cannot provide that. */
async function readTrimmed(
  source: PartitionSnapshot,
  { last, placeAt, placeEnd }: StoredRow,
): Promise<StoredRow | undefined> {
  const { bloatedRows } = source
  if (bloatedRows === undefined) return undefined
  bloatedRows.add(last)
  const prefix = last.subarray(CELL_HEADER_BYTES, placeEnd)
  const cells = await source.readTrimmed(prefix)
  if (cells === undefined) {
    bloatedRows.delete(last)
    return undefined
  }
  source.replaceRow(prefix, cells)
  const row = new StoredRow(last, placeAt, placeEnd)
  for (const cell of cells) row.add(cell)
  return row
}

/** Returns a filter for the rest of a row, if most of its cells so far are deleted or swept. */
function filterFor(row: StoredRow, ownDeletes: readonly Buffer[]): Rank | undefined {
  let { deleted } = row
  for (const cell of ownDeletes) {
    // The row's delete must pass the filter itself, because it hides the cells that were read.
    if (!isTombstone(cell, 0) && timestampOfCell(cell) > deleted) {
      deleted = timestampOfCell(cell) - 1n
    }
  }
  const limit = newerThan(deleted)
  const passing = row.cells.filter((cell) => passesFilter(cell, limit))
  return 2 * passing.length < row.count ? limit : undefined
}

/** Reads on through a `RowCondenser`, and lets go of each page. */
async function condense(
  source: CellSource,
  begun: RestOfRow,
  { table, tally, cover }: RowSurroundings,
): Promise<StoredRow> {
  const { row, prefix } = begun
  const { limits, nowSeconds } = tally
  row.isPartial = true
  await cover?.(row)
  const condenser = new RowCondenser(table, prefix, row.deleted, nowSeconds, limits.rowBytesMax)
  for (let rest = begun; ; await rest.read()) {
    for (const cell of row.cells.splice(0)) condenser.add(cell)
    source.replaceRow?.(prefix, [])
    if (!rest.isComplete) continue
    if (!condenser.endPass()) break
    row.count = 0
    rest = new RestOfRow(source, row, tally)
  }
  row.cells = condenser.cells()
  row.isPartial = false
  source.replaceRow?.(prefix, row.cells)
  // The row has cost enough to end the page.
  row.bytes = row.cells.reduce((sum, { length }) => sum + length, limits.bytesMax)
  return row
}

/**
 * Adds the following cells to a row, page by page. A pile of dated cells with one shape costs one
 * request at most: its newest cell hides the others, so they are skipped.
 */
class RestOfRow {
  isComplete = false
  /** All keys of the row begin with it. */
  readonly prefix: Buffer
  /** The newest cells that delete just this row, once they are known. */
  ownDeletes: readonly Buffer[] | undefined
  rankBelow: Rank | undefined
  private lower: Buffer
  private cellsMax: number
  private pilesSkipped = 0

  constructor(
    private readonly source: CellSource,
    readonly row: StoredRow,
    private readonly tally: PageTally,
  ) {
    this.prefix = row.last.subarray(CELL_HEADER_BYTES, row.placeEnd)
    this.lower = keyWithin(this.prefix, BEFORE)
    this.cellsMax = tally.limits.cellsMin
    if (row.count > 0) this.advance()
  }

  /**
   * Returns the cells that it has added, with tombstones.
   * @param withDeletes Whether the same request also fetches `ownDeletes`.
   */
  async read(withDeletes = false): Promise<readonly Buffer[]> {
    const { lower, cellsMax, rankBelow, prefix } = this
    const range = { lower, upper: keyWithin(prefix, BEHIND), isReverse: false, cellsMax, rankBelow }
    const { pages } = await this.source.read(withDeletes ? [deletesOf(prefix), range] : [range])
    if (withDeletes) this.ownDeletes = pages[0]!.cells
    const page = pages[Number(withDeletes)]
    if (page === undefined) return []
    const { cells, isComplete } = page
    for (const cell of cells) this.row.add(cell)
    this.isComplete = isComplete
    if (!isComplete) this.advance()
    return cells
  }

  private advance(): void {
    const { row, tally } = this
    const behind = keyBehindPile(row.cells, row.last)
    if (behind !== undefined) {
      this.lower = behind
      // Hundreds of short piles are cheaper to read than to skip, so the requests grow slowly.
      const { cellsMin, cellsMax } = tally.limits
      this.cellsMax = Math.min(cellsMax, cellsMin + this.pilesSkipped ** 2)
      this.pilesSkipped += 1
    } else {
      this.lower = keyWithin(cellKey(row.last, 0), 0)
      this.cellsMax = tally.moreThan(this.cellsMax)
    }
  }
}

/** Returns the range of a row's recent delete and of its newest dated one. */
function deletesOf(prefix: Buffer): CellRange {
  const lower = Buffer.concat([prefix], prefix.length + SHAPE_BYTES)
  writeShape(lower, prefix.length, [{ kind: 'delete' }])
  return { lower, upper: keyWithin(lower, BEHIND, BEHIND_DATED), isReverse: false, cellsMax: 2 }
}

/**
 * Returns the key behind the shape of `last`, if `last` is dated and a live cell of that shape has
 * a higher timestamp. @param cells The row's cells up to `last`, or only the latest of them.
 */
export function keyBehindPile(cells: readonly Buffer[], last: Buffer): Buffer | undefined {
  if (!isDatedCell(last)) return undefined
  const timestamp = timestampOfDatedKey(last)
  const shapeEnd = placeEndOf(last) + SHAPE_BYTES
  for (let i = cells.length - 1; i >= 0; i -= 1) {
    if (!haveSameBytes(cells[i]!, last, shapeEnd - SHAPE_BYTES, shapeEnd)) break
    if (isTombstone(cells[i]!, 0) || timestampOfCell(cells[i]!) <= timestamp) continue
    return keyWithin(last.subarray(CELL_HEADER_BYTES, shapeEnd), BEHIND, BEHIND_DATED)
  }
  return undefined
}
