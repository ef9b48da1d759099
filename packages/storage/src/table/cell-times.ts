/** The range of stamps and expiry times in a group of cells, in Unix milliseconds. */
export interface CellTimes {
  /** The time of the highest stamp. */
  readonly newestMs: number
  /** The lowest and highest nonzero expiry field, whatever the cells' flags; 0 if there is none. */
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
