import {
  CELL_STAMP_AT,
  invariant,
  STAMP_COUNTER_MAX,
  STAMP_MS_MAX,
  stampCounter,
  stampMs,
} from '@cassiopeia/protocol'

const HIGH_WORD = 2 ** 32

/**
 * Makes the stamps of a store's own writes from milliseconds and a counter. Each stamp is above all
 * earlier stamps in the store, whatever the clock does, so that the later write always wins. While
 * the clock stands still or is behind, the counter rises; when the counter is full, the
 * milliseconds rise.
 */
export class MonotonicStamps {
  private ms: number
  private counter: number
  /** `ms`, split into its upper 16 and lower 32 bits. */
  private high = 0
  private low = 0

  /** @param newest The largest stamp in the store. Only read by the constructor. */
  constructor(newest: Buffer | undefined) {
    this.ms = newest === undefined ? 0 : stampMs(newest, 0)
    this.counter = newest === undefined ? 0 : stampCounter(newest, 0)
    this.moveTo(this.ms, this.counter)
  }

  /** Writes the next stamp into the cell at `cell[at]`, with a node tag of zeros. */
  writeNext(cell: Buffer, at: number, wallMs: number): void {
    if (wallMs > this.ms) this.moveTo(wallMs, 0)
    else if (this.counter < STAMP_COUNTER_MAX) this.counter += 1
    else this.moveTo(this.ms + 1, 0)
    const from = at + CELL_STAMP_AT
    cell.writeUInt16BE(this.high, from)
    cell.writeUInt32BE(this.low, from + 2)
    cell.writeUInt16BE(this.counter, from + 6)
    cell.writeUInt32BE(0, from + 8)
    cell.writeUInt32BE(0, from + 12)
  }

  private moveTo(ms: number, counter: number): void {
    invariant(ms <= STAMP_MS_MAX, 'there are stamps above the newest one')
    this.ms = ms
    this.counter = counter
    this.high = Math.floor(ms / HIGH_WORD)
    this.low = ms % HIGH_WORD
  }
}
