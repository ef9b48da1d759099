import {
  CELL_STAMP_AT,
  cellSize,
  compareStamps,
  isSerial,
  isTrimmedCell,
  reconcile,
} from '@cassiopeia/protocol'
import { compareCellKeys } from '@cassiopeia/storage'
import type { Slice, SliceAnswer, SlicePage, SliceRange } from '../replica/slice'
import { isStatementCell } from '../statement-copies/whole-rule'

export interface MergedSlice {
  readonly answer: SliceAnswer
  /** For each input answer: the merged cells that it lacks, and that may be written back. */
  readonly missing: readonly (readonly Buffer[])[]
}

/**
 * Merges the replicas' answers to one slice (a read of several keys and ranges of one partition).
 * The result has the newest cell of each key. It covers only the keys that all answers cover,
 * because a replica may have newer cells beyond the end of its answer. Pure.
 *
 * @param bytesMax The most bytes of cells, unless the first cell alone is larger.
 */
export function mergeAnswers(
  slice: Slice,
  answers: readonly SliceAnswer[],
  bytesMax: number,
): MergedSlice {
  const merge = new Merge(answers.length, bytesMax)
  const cells: (Buffer | undefined)[] = []
  const pages: SlicePage[] = []
  while (answers.every((answer) => cells.length < answer.cells.length)) {
    const versions = answers.map((answer) => answer.cells[cells.length])
    const newest = newestOf(versions)
    if (newest !== undefined && !merge.take(newest, versions)) break
    cells.push(newest)
  }
  while (!merge.isFull && answers.every((answer) => pages.length < answer.pages.length)) {
    const found = answers.map((answer) => answer.pages[pages.length]!)
    const page = mergePages(slice.ranges[pages.length]!, found, merge)
    if (page.isComplete || page.cells.length > 0) pages.push(page)
  }
  const { missing, tied } = merge
  return { answer: tied.length > 0 ? { cells, pages, tied } : { cells, pages }, missing }
}

/**
 * Returns the cells of an answer that read repair may write back to replicas. Cells of atomic
 * operations are left out: such a cell may be a Paxos proposal that was never decided.
 */
export function plainCellsOf({ cells, pages }: SliceAnswer): Buffer[] {
  const all = [...cells, ...pages.flatMap((page) => page.cells)]
  return all.filter((cell): cell is Buffer => cell !== undefined && !isSerial(cell, 0))
}

function mergePages(range: SliceRange, pages: readonly SlicePage[], merge: Merge): SlicePage {
  const direction = range.isReverse ? -1 : 1
  const next = pages.map(() => 0)
  const cells: Buffer[] = []
  for (;;) {
    const heads = pages.map((page, i) => page.cells[next[i]!])
    const hasEnded = heads.some((head, i) => head === undefined && !pages[i]!.isComplete)
    if (hasEnded) return { cells, isComplete: false }
    let first: Buffer | undefined
    for (const head of heads) {
      if (head === undefined) continue
      if (first === undefined || direction * compareCellKeys(head, 0, first, 0) < 0) first = head
    }
    if (first === undefined) return { cells, isComplete: true }
    const versions = heads.map((head) =>
      head !== undefined && compareCellKeys(head, 0, first, 0) === 0 ? head : undefined,
    )
    const newest = newestOf(versions)!
    if (cells.length >= range.cellsMax || !merge.take(newest, versions)) {
      return { cells, isComplete: false }
    }
    cells.push(newest)
    versions.forEach((version, i) => {
      if (version !== undefined) next[i]! += 1
    })
  }
}

function newestOf(versions: readonly (Buffer | undefined)[]): Buffer | undefined {
  let newest: Buffer | undefined
  for (const cell of versions) {
    if (cell === undefined) continue
    if (newest === undefined || reconcile(cell, 0, newest, 0) > 0) newest = cell
  }
  return newest
}

function isTrimmedTie(loser: Buffer, winner: Buffer): boolean {
  const isTie = compareStamps(loser, CELL_STAMP_AT, winner, CELL_STAMP_AT) === 0
  return isTie && isStatementCell(loser, 0) && isTrimmedCell(loser)
}

/** Counts the bytes of the merged cells, and collects the cells that each replica lacks. */
class Merge {
  readonly missing: Buffer[][]
  readonly tied: Buffer[] = []
  isFull = false
  private bytes = 0

  constructor(
    replicas: number,
    private readonly bytesMax: number,
  ) {
    this.missing = Array.from({ length: replicas }, () => [])
  }

  /** Counts `newest` into the merged answer. Returns false if there is no space for it. */
  take(newest: Buffer, versions: readonly (Buffer | undefined)[]): boolean {
    const size = cellSize(newest, 0)
    this.isFull = this.bytes > 0 && this.bytes + size > this.bytesMax
    if (this.isFull) return false
    this.bytes += size
    if (isSerial(newest, 0)) return true
    versions.forEach((cell, i) => {
      const isSame = cell === newest || (cell !== undefined && reconcile(cell, 0, newest, 0) === 0)
      if (isSame) return
      this.missing[i]!.push(newest)
      if (cell && isTrimmedTie(cell, newest) && this.tied.at(-1) !== newest) this.tied.push(newest)
    })
    return true
  }
}
