import type { Element } from '@cassiopeia/collections'
import { ELEMENT_NAME_AT } from '@cassiopeia/collections'
import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import type { CellStore, RangePage, RangeSink, ReadSink } from '@cassiopeia/storage'
import type { SlicePage, SliceRange } from '../replica/slice'
import { PAGE_BYTES_MAX } from './known-elements'

/** Reads element cells from this node's store synchronously. It returns copies. */
export class OwnCells implements ReadSink, RangeSink {
  private cell: Buffer | null | undefined
  private cells: SlicePage | undefined

  /** @param onTombstones Called with the number of tombstones that a page has skipped. */
  constructor(
    private readonly store: Pick<CellStore, 'readNow' | 'readRangeNow'>,
    private readonly onTombstones: (partition: number, count: number) => void,
  ) {}

  /** @returns null if the key has no cell; undefined if it cannot be read now. */
  get(partition: number, key: Buffer): Buffer | null | undefined {
    this.store.readNow(key, 0, key.length, partition, keyHash(key, 0, key.length), this, 0)
    const { cell } = this
    this.cell = undefined
    return cell
  }

  /** @returns undefined if the range cannot be read now. */
  page(partition: number, range: SliceRange, withTombstones: boolean): SlicePage | undefined {
    const { lower, upper, isReverse: reverse, cellsMax } = range
    const bytesMax = PAGE_BYTES_MAX
    const wanted = { partition, lower, upper, reverse, cellsMax, bytesMax, withTombstones }
    this.store.readRangeNow(wanted, this, partition)
    const { cells } = this
    this.cells = undefined
    return cells
  }

  onRead(_token: number, cell: Buffer | undefined, at: number): void {
    this.cell = cell === undefined ? null : Buffer.from(cell.subarray(at, at + cellSize(cell, at)))
  }

  onRange(partition: number, { cells, bytes, count, skipped, isComplete }: RangePage): void {
    if (skipped > 0) this.onTombstones(partition, skipped)
    if (count === 0 && !isComplete) return
    const copy = Buffer.from(cells.subarray(0, bytes))
    const found: Buffer[] = []
    for (let at = 0; at < bytes; at += found.at(-1)!.length) {
      found.push(copy.subarray(at, at + cellSize(copy, at)))
    }
    this.cells = { cells: found, isComplete }
  }

  // Errors are ignored here. A read from the replicas follows, which reports the error unless other
  // replicas can answer.
  onReadFailed(): void {}
  onRangeFailed(): void {}
}

const NAME_AT = CELL_HEADER_BYTES + ELEMENT_NAME_AT

/** Returns the name of the element in a cell, as a latin1 string. */
export function nameIn(cell: Buffer): string {
  return cell.toString('latin1', NAME_AT, CELL_HEADER_BYTES + cellKeyLength(cell, 0))
}

/** Returns the value of an element's cell. Undefined for a tombstone. */
export function valueIn(cell: Buffer | null | undefined): Buffer | undefined {
  if (cell === null || cell === undefined || isTombstone(cell, 0)) return undefined
  return cell.subarray(CELL_HEADER_BYTES + cellKeyLength(cell, 0))
}

export function elementsIn(cells: readonly Buffer[]): Element[] {
  const elements: Element[] = []
  for (const cell of cells) {
    if (isTombstone(cell, 0)) continue
    const valueAt = CELL_HEADER_BYTES + cellKeyLength(cell, 0)
    elements.push({ name: cell.subarray(NAME_AT, valueAt), value: cell.subarray(valueAt) })
  }
  return elements
}
