import { cellKey, crc32 } from '@cassiopeia/protocol'
import type { BloatedRows } from './bloated-rows'
import { passesFilter } from './cell-rank'
import type { CellAnswer, CellPage, CellRange, CellSource } from './cell-source'
import { ALL_CELLS } from './held-cells'
import { isCut, SnapshotChanged } from './partition-snapshot'
import { keyWithin } from './row-key'

/** The keys that a page has covered, and the checksum of their cells. */
interface Passed {
  range: CellRange
  readonly checksum: number
}

/** One request of the check has at most this many ranges. */
const RANGES_MAX = 256

/**
 * Extends the isolation of a `PartitionSnapshot` to any size, for SERIAL reads and conditions.
 *
 * A snapshot shows one moment until an answer is cut off for its size. If the reader asks for more
 * after that, this source notes the checksums of the answers, and `check` reads their keys again.
 * If nothing differs, all cells were as the reader saw them between its last request and the check,
 * because a key never returns to an earlier cell.
 */
export class CheckedSource implements CellSource {
  private readonly passed: Passed[] = []
  /** Answers that the snapshot may hold. Most reads end before their checksums are needed. */
  private latest: (readonly [readonly CellRange[], readonly CellPage[]])[] = []
  private wasCut = false

  /** @param source May be replaced between two requests. */
  constructor(public source: CellSource) {}

  get bloatedRows(): BloatedRows | undefined {
    return this.source.bloatedRows
  }

  get takesFilters(): boolean | undefined {
    return this.source.takesFilters
  }

  async pace(answer: CellAnswer): Promise<CellAnswer> {
    return this.source.pace?.(answer) ?? answer
  }

  replaceRow(prefix: Buffer, cells: readonly Buffer[]): void {
    this.source.replaceRow?.(prefix, cells)
  }

  async read(ranges: readonly CellRange[], bytesMax?: number): Promise<CellAnswer> {
    const isBeyond = this.wasCut
    if (isBeyond) for (const each of this.latest.splice(0)) this.note(...each)
    const answer = await this.source.read(ranges, bytesMax)
    const { pages } = answer
    if (isBeyond) this.note(ranges, pages)
    else {
      this.wasCut ||=
        pages.length < ranges.length || pages.some((page, i) => isCut(ranges[i]!, page))
      if (!this.wasCut) this.latest = []
      this.latest.push([ranges, pages])
    }
    return answer
  }

  /** Call it after the last request. @throws SnapshotChanged unless all showed one moment. */
  async check(): Promise<void> {
    while (this.passed.length > 0) {
      let left = this.passed.splice(0, RANGES_MAX).map((each) => ({ ...each, found: 0 }))
      while (left.length > 0) {
        const { pages } = await this.source.read(left.map(({ range }) => range))
        left = left.filter((each, i) => {
          const page = pages[i]
          if (page === undefined) return true
          each.found = checksumOf(page, each.range, each.found)
          if (!page.isComplete) each.range = splitBehind(page, each.range).rest
          else if (each.found !== each.checksum) throw new SnapshotChanged()
          return !page.isComplete
        })
      }
    }
  }

  private note(ranges: readonly CellRange[], pages: readonly CellPage[]): void {
    pages.forEach((page, i) => {
      const range = page.isComplete ? ranges[i]! : splitBehind(page, ranges[i]!).covered
      // A bound may be a view, which would keep a whole answer in memory.
      const [lower, upper] = [Buffer.from(range.lower), Buffer.from(range.upper)]
      const checksum = checksumOf(page, range, 0)
      this.passed.push({ range: { ...range, lower, upper, cellsMax: ALL_CELLS }, checksum })
    })
  }
}

/** A source may also return cells that do not pass the filter, so these do not count. */
function checksumOf({ cells }: CellPage, { rankBelow }: CellRange, before: number): number {
  return cells
    .filter((cell) => passesFilter(cell, rankBelow))
    .reduce((checksum, cell) => crc32(cell, checksum), before)
}

/** Splits a range behind the last cell of its incomplete page. */
function splitBehind({ cells }: CellPage, range: CellRange): Record<'covered' | 'rest', CellRange> {
  const last = cellKey(cells.at(-1)!, 0)
  const bound = range.isReverse ? last : keyWithin(last, 0)
  const low = { ...range, upper: bound }
  const high = { ...range, lower: bound }
  return range.isReverse ? { covered: high, rest: low } : { covered: low, rest: high }
}
