/** Times of some cells, in milliseconds since the Unix epoch. */
export interface CellTimes {
  /** The time of the highest stamp. */
  readonly newestMs: number
  /** The lowest and the highest expiry field that is not 0, whatever the flags; else 0. */
  readonly earliestExpiryMs: number
  readonly latestExpiryMs: number
}

/** Collects the `CellTimes` of cells or blocks. */
export class TimesSeen implements CellTimes {
  newestMs = 0
  earliestExpiryMs = 0
  latestExpiryMs = 0

  add(newestMs: number, earliestExpiryMs: number, latestExpiryMs: number): void {
    if (newestMs > this.newestMs) this.newestMs = newestMs
    if (latestExpiryMs === 0) return
    if (this.latestExpiryMs === 0 || earliestExpiryMs < this.earliestExpiryMs) {
      this.earliestExpiryMs = earliestExpiryMs
    }
    if (latestExpiryMs > this.latestExpiryMs) this.latestExpiryMs = latestExpiryMs
  }

  clear(): void {
    this.newestMs = 0
    this.earliestExpiryMs = 0
    this.latestExpiryMs = 0
  }
}
