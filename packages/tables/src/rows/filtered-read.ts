import {
  CellList,
  HIGHEST_RANK,
  keyEndOf,
  mergePages,
  type Rank,
  rankOfCell,
  trimmedPrefixBytes,
  UndecidedTie,
} from '@cassiopeia/cql'
import { AnswerWriter, BEHIND, type Slice, type SlicePage, type SliceRange } from '@cassiopeia/kv'
import { CELL_HEADER_BYTES, cellSize, compareKeyOf, copyOf } from '@cassiopeia/protocol'
import type { CellStore, RangePage, RangeSink } from '@cassiopeia/storage'
import type { TrimmedRows } from './trimmed-rows'
import type { KeySpan, ZoneMap } from './zone-map'

/** A step reads at most this many bytes, so that it takes about a millisecond. */
const STEP_BYTES_MAX = 192 * 1024
/** A step reads this share of the cells that the read has just left out, so zones stay few. */
const STEP_SHARE = 1 / 4
/** Above the rank of every cell. */
const NO_LIMIT: Rank = `${HIGHEST_RANK}\0`

export interface FilteredReadParts {
  readonly store: Pick<CellStore, 'readRange' | 'readRangeNow' | 'isBehindWithReads'>
  readonly trimmed: TrimmedRows
  /** A step of a filtered range reads at least this many cells. Fewer are not worth a zone. */
  readonly zoneCellsMin: number
  /** A read keeps at most this many bytes of the cells that are written meanwhile. */
  readonly writtenBytesMax: number
}

/** The result of one read of the store. */
interface Step {
  /** The keys that the step has covered, and the number and the lowest rank of their cells. */
  readonly span: KeySpan
  readonly count: number
  readonly rank: Rank
  readonly isComplete: boolean
  /** Copies of the cells that have passed the filter. */
  readonly kept: readonly Buffer[]
}

/**
 * Reads a replica's answer to a slice of one CQL partition in which some ranges have filters.
 *
 * 1. Read each range in *steps*, and skip the zones whose cells the filter would all leave out.
 * 2. Record the lowest rank of a step's cells as a zone, for later reads.
 * 3. Add the cells that were written since the read began. A key has either not changed since then,
 *    or has its newest cell among these. So the answer is a snapshot of the moment when it ends.
 *
 * The answer depends only on the cells and not on the zones, so equal replicas give equal bytes.
 */
export class FilteredRead {
  /** The number of cells that were read and left out. */
  omitted = 0
  private readonly written: Buffer[] = []
  private writtenBytes = 0
  private keptBytes = 0

  /**
   * @param pace Called after each step with the number of its cells. It may delay or end the read.
   * @param keptBytesMax The read gives up once more bytes than this have passed its filters.
   */
  constructor(
    private readonly parts: FilteredReadParts,
    private readonly slice: Slice,
    private readonly prefix: string,
    private readonly zones: ZoneMap,
    private readonly pace: (cells: number) => Promise<void>,
    private readonly keptBytesMax: number,
  ) {}

  /** Must be called with each cell of the CQL partition that becomes visible during `answer`. */
  onWritten(cell: Buffer): void {
    const hasKey = ({ lower, upper }: SliceRange) =>
      compareKeyOf(cell, 0, lower) >= 0 && compareKeyOf(cell, 0, upper) < 0
    if (!this.slice.ranges.some(hasKey)) return
    this.writtenBytes += cell.length
    if (!this.hasOverflowed) this.written.push(cell)
  }

  /** Makes `answer` return undefined, as if too many cells had been written meanwhile. */
  giveUp(): void {
    this.writtenBytes = Number.POSITIVE_INFINITY
  }

  /** @returns the encoded answer; undefined if the read must be repeated, mostly for memory. */
  async answer(bytesMax: number): Promise<Buffer | undefined> {
    const pages: SlicePage[] = []
    let bytesLeft = bytesMax
    for (const range of this.slice.ranges) {
      const isTrimmed = trimmedPrefixBytes(range.rankBelow) > this.prefix.length
      const page = await (isTrimmed
        ? this.readTrimmed(range, bytesLeft)
        : this.readPage(range, bytesLeft))
      if (page === undefined || this.hasOverflowed) return undefined
      pages.push(page)
      for (const { length } of page.cells) bytesLeft -= length
      if (bytesLeft <= 0) break
    }
    try {
      return encodeAnswer(this.slice.ranges, this.withWritten(pages), bytesMax)
    } catch (error) {
      // The store has decided the tie, so the next read finds the winner.
      if (error instanceof UndecidedTie) return undefined
      throw error
    }
  }

  private get hasOverflowed(): boolean {
    return this.writtenBytes > this.parts.writtenBytesMax || this.keptBytes > this.keptBytesMax
  }

  private async readTrimmed(range: SliceRange, bytesMax: number): Promise<SlicePage | undefined> {
    const { parts, slice, pace, keptBytesMax } = this
    const limit = Math.min(bytesMax, keptBytesMax)
    const page = await parts.trimmed.page(slice.partition, range, limit, pace)
    if (page === undefined) return this.readPage(range, bytesMax)
    for (const { length } of page.cells) this.keptBytes += length
    await pace(page.cells.length)
    return page
  }

  private async readPage(range: SliceRange, bytesMax: number): Promise<SlicePage | undefined> {
    const { zones, prefix } = this
    const { isReverse, rankBelow: limit = NO_LIMIT } = range
    const isFiltered = limit !== NO_LIMIT
    let lower = range.lower.toString('latin1', prefix.length)
    let upper = range.upper.toString('latin1', prefix.length)
    const cells: Buffer[] = []
    let bytes = 0
    let passed = 0
    while (lower < upper) {
      const left = { lower, upper }
      const span = isFiltered ? zones.firstBelow(limit, left, isReverse) : left
      if (span === undefined) break
      const cellsMax = isFiltered
        ? Math.max(this.parts.zoneCellsMin, Math.floor(passed * STEP_SHARE))
        : range.cellsMax - cells.length
      const writtenBefore = this.written.length
      const step = await this.step(span, isReverse, cellsMax, limit)
      if (this.hasOverflowed) return undefined
      if (isFiltered) this.record(step, limit, this.written.slice(writtenBefore))
      this.omitted += step.count - step.kept.length
      await this.pace(step.count)
      for (const cell of step.kept) {
        cells.push(cell)
        bytes += cell.length
        if (cells.length === range.cellsMax || bytes > bytesMax) return { cells, isComplete: false }
      }
      passed = step.kept.length > 0 ? 0 : passed + step.count
      if (isReverse) upper = step.span.lower
      else lower = step.span.upper
    }
    return { cells, isComplete: true }
  }

  private step(span: KeySpan, reverse: boolean, cellsMax: number, limit: Rank): Promise<Step> {
    const { store } = this.parts
    const range = {
      partition: this.slice.partition,
      lower: Buffer.from(this.prefix + span.lower, 'latin1'),
      upper: Buffer.from(this.prefix + span.upper, 'latin1'),
      reverse,
      cellsMax,
      bytesMax: STEP_BYTES_MAX,
      withTombstones: true,
    }
    return new Promise((resolve, reject) => {
      const sink: RangeSink = {
        onRange: (_, page) => resolve(this.filter(page, span, reverse, limit)),
        onRangeFailed: (_, error) => reject(error),
      }
      if (store.isBehindWithReads !== true) store.readRange(range, sink, 0)
      else if (!store.readRangeNow(range, sink, 0)) reject(BEHIND)
    })
  }

  private filter(page: RangePage, asked: KeySpan, isReverse: boolean, limit: Rank): Step {
    const { cells, bytes, count, isComplete } = page
    const kept: Buffer[] = []
    let lowest = HIGHEST_RANK
    for (let at = 0; at < bytes; ) {
      const end = at + cellSize(cells, at)
      const rank = rankOfCell(cells.subarray(at, end))
      if (rank < lowest) lowest = rank
      if (rank < limit) {
        this.keptBytes += end - at
        if (!this.hasOverflowed) kept.push(copyOf(cells, at, end))
      }
      at = end
    }
    let span = asked
    if (!isComplete) {
      const last = page.lastKey().toString('latin1', this.prefix.length)
      span = isReverse ? { ...asked, lower: last } : { ...asked, upper: `${last}\0` }
    }
    return { span, count, rank: lowest, isComplete, kept }
  }

  /** @param written The cells that the step may have missed. */
  private record(step: Step, limit: Rank, written: readonly Buffer[]): void {
    const { zones } = this
    const isLarge = !step.isComplete || step.count >= this.parts.zoneCellsMin
    if (!(isLarge && step.kept.length < step.count) && !zones.isZone(step.span)) return
    zones.set(step.span, step.rank, limit)
    for (const cell of written) noteInZones(zones, this.prefix, cell)
  }

  private withWritten(pages: readonly SlicePage[]): readonly SlicePage[] {
    if (this.written.length === 0) return pages
    const written = new CellList(this.written)
    const { ranges } = this.slice
    return pages.map((page, i) => mergePages(page, written.page(ranges[i]!), ranges[i]!))
  }
}

/** Reports a written cell to the zones of its CQL partition. */
export function noteInZones(zones: ZoneMap, prefix: string, cell: Buffer): void {
  const key = cell.toString('latin1', CELL_HEADER_BYTES + prefix.length, keyEndOf(cell))
  zones.onWritten(key, rankOfCell(cell))
}

/** Encodes as many cells as the limits allow, and at least one. */
function encodeAnswer(
  ranges: readonly SliceRange[],
  pages: readonly SlicePage[],
  bytesMax: number,
): Buffer {
  const answer = new AnswerWriter()
  for (const [i, { cells, isComplete }] of pages.entries()) {
    const { cellsMax } = ranges[i]!
    let count = 0
    let bytes = 0
    for (; count < cells.length && count < cellsMax; count += 1) {
      const { length } = cells[count]!
      if (i + count > 0 && answer.bytes + bytes + length > bytesMax) break
      bytes += length
    }
    if (count === 0 && cells.length > 0) break
    const isWhole = isComplete && count === cells.length && count < cellsMax
    answer.addPage(Buffer.concat(cells.slice(0, count)), bytes, isWhole)
  }
  return answer.finish()
}
