import { type Ports, tuningOf } from '@cassiopeia/env'
import { type CassioError, cellSize, invariant, keyHash } from '@cassiopeia/protocol'
import {
  type CellStore,
  RANGE_KEYS_MAX,
  type RangePage,
  type RangeSink,
  type ReadSink,
  type StoreView,
} from '@cassiopeia/storage'
import { BEHIND, readOrShed } from './read-or-shed'
import { hasFilter, type Slice, type SliceRange } from './slice'
import { AnswerWriter, SLICE_BYTES_MAX } from './slice-format'

/** A slice is a read of several keys and ranges. This many of its keys are read concurrently. */
const READS_MAX = 8
/** A range of up to this many cells costs little if it has to be read again. */
const FEW_CELLS = 64

/** An answer up to this size is sent even if only its hash was asked for: hashing costs more. */
const UNHASHED_BYTES_MAX = 2 * 1024

export interface SliceLimits {
  readonly bytesMax: number
  readonly unhashedBytesMax: number
}

export function sliceLimitsOf(ports: Pick<Ports, 'tuning'>): SliceLimits {
  const tuning = tuningOf(ports)
  return {
    bytesMax: tuning.threshold('replica.slice-bytes', SLICE_BYTES_MAX, 1024),
    unhashedBytesMax: tuning.threshold('replica.unhashed-bytes', UNHASHED_BYTES_MAX, 0),
  }
}

/** Returns the encoded answer to a slice with filters. @throws CassioError */
export type ReadFiltered = (slice: Slice, bytesMax: number) => Promise<Buffer>

export interface SliceSink {
  /** @param answer Encoded as in `slice-format.ts`. The sink may keep it. */
  onSlice(answer: Buffer): void
  onSliceFailed(error: CassioError): void
}

/**
 * Reads this replica's answer to a slice: first the keys, then one range after the other, until the
 * answer is full. All ranges are read from one snapshot; the keys are not part of it. The sink is
 * called once, and synchronously if all cells are in memory.
 *
 * @param bytesMax The most bytes of the answer, unless its first cell is larger or the slice has
 * its own limit.
 * @param readFiltered Without it, filters leave nothing out.
 */
export function readSlice(
  store: CellStore,
  slice: Slice,
  bytesMax: number,
  sink: SliceSink,
  readFiltered?: ReadFiltered,
): void {
  const limit = slice.bytesMax ?? bytesMax
  if (readFiltered !== undefined && slice.ranges.some(hasFilter)) {
    readFiltered(slice, limit).then(
      (answer) => sink.onSlice(answer),
      (error) => sink.onSliceFailed(error),
    )
  } else new SliceReader(store, slice, limit, sink).proceed()
}

class SliceReader implements ReadSink, RangeSink {
  private readonly answer = new AnswerWriter()
  private keysAsked = 0
  /** The range that the store is reading. */
  private asked: SliceRange | undefined
  /** What is left of the last page's range, if the store has ended its page at `RANGE_KEYS_MAX`. */
  private rest: SliceRange | undefined
  private view: StoreView | undefined
  /** Copies of the cells that the store has returned out of order, by the index of their key. */
  private early: Map<number, Buffer | undefined> | undefined
  private isFull = false
  private isProceeding = false
  private hasEnded = false

  constructor(
    private readonly store: CellStore,
    private readonly slice: Slice,
    private readonly bytesMax: number,
    private readonly sink: SliceSink,
  ) {}

  /** Starts all reads that may start now. Loops because the store often answers synchronously. */
  proceed(): void {
    if (this.isProceeding) return
    const { answer } = this
    const { keys, ranges } = this.slice
    this.isProceeding = true
    while (!this.isFull && !this.hasEnded) {
      if (this.keysAsked < keys.length && this.keysAsked - answer.keys < READS_MAX) this.askKey()
      else if (answer.keys < keys.length || this.asked !== undefined) break
      else if (this.rest !== undefined || answer.pages < ranges.length) this.askRange()
      else this.isFull = true
    }
    this.isProceeding = false
    if (!this.isFull || this.hasEnded) return
    this.hasEnded = true
    this.view?.release()
    this.sink.onSlice(answer.finish())
  }

  onRead(index: number, cell: Buffer | undefined, at: number): void {
    if (this.isFull || this.hasEnded) return
    const { answer } = this
    if (index > answer.keys) {
      this.early ??= new Map()
      this.early.set(index, cell && Buffer.from(cell.subarray(at, at + cellSize(cell, at))))
      return
    }
    this.addCell(cell, at)
    while (!this.isFull && this.early?.has(answer.keys) === true) {
      const next = this.early.get(answer.keys)
      this.early.delete(answer.keys)
      this.addCell(next, 0)
    }
    this.proceed()
  }

  onRange(_token: number, page: RangePage): void {
    const { cells, bytes, count, isComplete } = page
    invariant(isComplete || count > 0, 'a page with tombstones skips no cells')
    if (this.takes(bytes)) {
      if (this.rest === undefined) this.answer.addPage(cells, bytes, isComplete)
      else this.answer.extendPage(cells, bytes, isComplete)
    }
    this.rest = restOf(this.asked!, page)
    this.asked = undefined
    this.proceed()
  }

  onReadFailed(_token: number, error: CassioError): void {
    if (this.hasEnded) return
    this.hasEnded = true
    this.view?.release()
    this.sink.onSliceFailed(error)
  }

  onRangeFailed(token: number, error: CassioError): void {
    this.onReadFailed(token, error)
  }

  private askKey(): void {
    const { partition, keys } = this.slice
    const index = this.keysAsked
    const key = keys[index]!
    this.keysAsked += 1
    readOrShed(this.store, key, 0, key.length, partition, keyHash(key, 0, key.length), this, index)
  }

  private askRange(): void {
    const { store, slice } = this
    this.asked = this.rest ?? slice.ranges[this.answer.pages]!
    const { lower, upper, isReverse, cellsMax } = this.asked
    const isOneRead = slice.ranges.length === 1 && cellsMax <= RANGE_KEYS_MAX
    const range = {
      partition: slice.partition,
      lower,
      upper,
      reverse: isReverse,
      cellsMax,
      bytesMax: Math.max(1, this.bytesMax - this.answer.bytes),
      callerBytes: this.answer.bytes,
      withTombstones: true,
      view: this.view,
    }
    if (!isOneRead && this.view === undefined) {
      // Ranges that are read within one turn need no view.
      if (cellsMax <= FEW_CELLS && store.readRangeNow(range, this, 0)) return
      this.view = store.view(slice.partition)
      range.view = this.view
    }
    if (store.isBehindWithReads !== true) store.readRange(range, this, 0)
    else if (!store.readRangeNow(range, this, 0)) this.onReadFailed(0, BEHIND)
  }

  private addCell(cell: Buffer | undefined, at: number): void {
    if (this.takes(cell === undefined ? 0 : cellSize(cell, at))) this.answer.addCell(cell, at)
  }

  /** Whether cells of this size fit into the answer. If not, the answer ends before them. */
  private takes(bytes: number): boolean {
    const { answer } = this
    const isFirst = answer.keys + answer.pages === 0
    this.isFull = !isFirst && answer.bytes + bytes > this.bytesMax
    return !this.isFull
  }
}

function restOf(range: SliceRange, page: RangePage): SliceRange | undefined {
  const cellsMax = range.cellsMax - page.count
  if (page.isComplete || page.count < RANGE_KEYS_MAX || cellsMax === 0) return undefined
  if (range.isReverse) return { ...range, upper: page.lastKey(), cellsMax }
  return { ...range, lower: Buffer.concat([page.lastKey(), Buffer.of(0)]), cellsMax }
}
