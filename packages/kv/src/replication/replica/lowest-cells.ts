import { CellPacker, cellKey, compareKeyOf, invariant } from '@cassiopeia/protocol'
import { compareCellKeys } from '@cassiopeia/storage'

/**
 * The number of cells that `LowestCells` keeps grows with the partitions that it has read: halfway
 * through, it is half of `limit`. These two constants add a margin to that number, because the
 * first few partitions are a poor sample of the others.
 */
const SLACK_CELLS = 64
const SLACK_FACTOR = 1.25
/** The cells are sorted and pruned once there are this many times as many as wanted. */
const PRUNE_FACTOR = 2

/**
 * Finds the cells with the lowest keys in several partitions. The partitions arrive one after the
 * other, each in the order of keys.
 *
 * Keys are spread evenly over partitions. So after a tenth of the partitions, only about a tenth of
 * the wanted cells is kept, and higher keys are skipped. If this estimate is wrong, the result is
 * shorter, but it still has every cell up to its last key. Pure.
 */
export class LowestCells {
  private cells: CellPacker
  private starts: number[] = []
  /** Cells with this key or a higher one are skipped. */
  private bound: Buffer | undefined
  private entered = 0

  /**
   * @param limit About how many cells are wanted.
   * @param bytesMax The most bytes of cells, unless a single one is larger.
   * @param partitions How many partitions will arrive.
   */
  constructor(
    private readonly limit: number,
    private readonly bytesMax: number,
    private readonly partitions: number,
    private readonly keysOnly: boolean,
    private readonly marksSerial = false,
  ) {
    this.cells = new CellPacker(0, 0, marksSerial)
  }

  /** Begins the partition at `index`. */
  enter(index: number): void {
    invariant(index + 1 >= this.entered && index < this.partitions, 'partitions arrive in order')
    this.entered = index + 1
  }

  /** Whether the cell's key is too high to be kept. */
  isTooHigh(cell: Buffer, at: number): boolean {
    return this.bound !== undefined && compareKeyOf(cell, at, this.bound) >= 0
  }

  /** @returns whether the next cell of the partition is wanted too. */
  offer(cell: Buffer, at: number): boolean {
    if (this.isTooHigh(cell, at)) return false
    const { cells, starts } = this
    starts.push(cells.bytes)
    cells.add(cell, at, this.keysOnly)
    const wanted = this.wantedCells
    if (starts.length > wanted * PRUNE_FACTOR || cells.bytes > this.bytesMax * PRUNE_FACTOR)
      this.prune(wanted)
    return true
  }

  /** @returns the cells in order. `until` is the last key if there may be more cells. */
  finish(): { cells: Buffer; until: Buffer | undefined } {
    this.prune(this.limit)
    const { cells, starts, bound } = this
    const packed = cells.finish()
    invariant(starts.length <= this.limit, 'a page has at most the cells that are wanted')
    const last = starts.at(-1)
    const isAll = bound === undefined || last === undefined
    return { cells: packed, until: isAll ? undefined : Buffer.from(cellKey(packed, last)) }
  }

  private get wantedCells(): number {
    const share = (this.limit * SLACK_FACTOR * this.entered) / this.partitions
    return Math.min(this.limit, Math.ceil(share) + SLACK_CELLS)
  }

  /** Sorts the cells, and keeps the lowest ones, up to `wanted` and `bytesMax`. */
  private prune(wanted: number): void {
    const { cells, keysOnly } = this
    invariant(cells.count === this.starts.length, 'every kept cell has its offset')
    const all = cells.finish()
    const order = this.starts.sort((a, b) => compareCellKeys(all, a, all, b))
    this.cells = new CellPacker(0, 0, this.marksSerial)
    this.starts = []
    for (const at of order) {
      const { count, bytes } = this.cells
      const isFull = count >= wanted || (count > 0 && bytes + all.readUInt32BE(at) > this.bytesMax)
      if (isFull) {
        this.bound = Buffer.from(cellKey(all, at))
        return
      }
      this.starts.push(bytes)
      this.cells.add(all, at, keysOnly)
    }
  }
}
