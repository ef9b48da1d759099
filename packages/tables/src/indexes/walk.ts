import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  LOCAL_PREFIX_BYTES,
} from '@cassiopeia/protocol'
import type { CellStore, RangeSink, ShortRange } from '@cassiopeia/storage'

/** A page of this size takes about a millisecond. */
const PAGE_CELLS = 512
const PAGE_BYTES = 256 * 1024
const TERM_AT = CELL_HEADER_BYTES + LOCAL_PREFIX_BYTES

export type Span = Pick<ShortRange, 'partition' | 'lower' | 'upper' | 'view' | 'reverse'>
/** Gets a live cell, which is valid during the call only. Returns whether the walk goes on. */
export type Visitor = (cells: Buffer, at: number) => boolean
/** Gets the number of keys that a page has passed. It may delay the walk, or end it by throwing. */
export type Pace = (keys: number) => Promise<void> | undefined

/** Visits the first live cells of a span of this node's store. `rest` is the span behind them. */
export function walkPage(
  store: CellStore,
  span: Span,
  visit: Visitor,
  cellsMax = PAGE_CELLS,
): Promise<{ readonly rest: Span | undefined; readonly keys: number }> {
  const { partition, lower, upper, view, reverse } = span
  return new Promise((resolve, reject) => {
    const onRange: RangeSink['onRange'] = (_, page) => {
      const { cells, bytes } = page
      let at = 0
      try {
        while (at < bytes && visit(cells, at)) at += cellSize(cells, at)
      } catch (error) {
        return reject(error)
      }
      const last = at < bytes || page.isComplete ? undefined : page.lastKey()
      const bound = last && Buffer.concat([last], last.length + (reverse ? 0 : 1))
      const rest = bound && (reverse ? { ...span, upper: bound } : { ...span, lower: bound })
      resolve({ rest, keys: page.count + page.skipped })
    }
    const range = { partition, lower, upper, view, reverse, cellsMax, bytesMax: PAGE_BYTES }
    store.readRange(range, { onRange, onRangeFailed: (_, error) => reject(error) }, 0)
  })
}

/** Visits all live cells of a span. @param expected How many the visitor will probably take. */
export async function walk(
  store: CellStore,
  span: Span,
  visit: Visitor,
  pace?: Pace,
  expected = PAGE_CELLS,
): Promise<void> {
  for (let rest: Span | undefined = span; rest !== undefined; ) {
    const page = await walkPage(store, rest, visit, Math.min(expected, PAGE_CELLS))
    const pause = pace?.(page.keys)
    if (pause !== undefined) await pause
    rest = page.rest as Span | undefined
  }
}

// The functions below take a posting, and return offsets into `cells` or Latin-1 texts.

export function rowEndOf(cells: Buffer, at: number): number {
  return at + CELL_HEADER_BYTES + cellKeyLength(cells, at) - 1
}

export function rowAtOf(cells: Buffer, at: number): number {
  return at + TERM_AT + cells[rowEndOf(cells, at)]!
}

export function rowOfPosting(cells: Buffer, at: number): string {
  return cells.toString('latin1', rowAtOf(cells, at), rowEndOf(cells, at))
}

export function termOfPosting(cells: Buffer, at: number): string {
  return cells.toString('latin1', at + TERM_AT, rowAtOf(cells, at))
}
