/** The most bytes of live values in a row that is read. */
export const ROW_BYTES_MAX: number = 16 * 1024 * 1024

/** Tests use smaller limits than `PAGE_LIMITS`. */
export interface PageLimits {
  /** A page ends after the request that takes it to this many bytes of cells, or hidden cells. */
  readonly bytesMax: number
  readonly hiddenCellsMax: number
  /** See `ROW_BYTES_MAX`. */
  readonly rowBytesMax: number
  /** How many cells the first request for one row, or for the head of a CQL partition, asks for. */
  readonly cellsMin: number
  /** How many cells a request asks for at most. Merging them takes a few milliseconds. */
  readonly cellsMax: number
  /** How many ranges one request has, unless the reader knows that it needs more. */
  readonly rangesMax: number
  /** A read of a CQL partition is isolated if it fetches no more bytes of cells than this. */
  readonly snapshotBytesMax: number
}

export const PAGE_LIMITS: PageLimits = Object.freeze({
  bytesMax: 1024 * 1024,
  hiddenCellsMax: 10_000,
  rowBytesMax: ROW_BYTES_MAX,
  cellsMin: 16,
  cellsMax: 2_048,
  rangesMax: 64,
  snapshotBytesMax: 4 * 1024 * 1024,
})

export interface PageOptions {
  /** Entries that have expired by this time are left out. */
  readonly wallMs: number
  readonly limits?: PageLimits | undefined
  /**
   * Reads the deletes that overlap the wanted ranges even where there are no rows. A conditional
   * write needs their timestamps, because it must not be hidden by them.
   */
  readonly readsAllDeletes?: boolean | undefined
}

/** If a request has not found enough, the next one asks for this many times more cells. */
const GROWTH = 4

/** Counts what the readers of one page have read. */
export class PageTally {
  bytes = 0
  hiddenCells = 0
  readonly limits: PageLimits
  readonly nowSeconds: number
  readonly readsAllDeletes: boolean

  constructor(options: PageOptions) {
    this.limits = options.limits ?? PAGE_LIMITS
    this.nowSeconds = Math.floor(options.wallMs / 1000)
    this.readsAllDeletes = options.readsAllDeletes === true
  }

  get isFull(): boolean {
    return this.bytes >= this.limits.bytesMax || this.hiddenCells >= this.limits.hiddenCellsMax
  }

  /** Returns how many cells to ask for at first. A row is complete once the next one is seen. */
  cellsFor(rows: number): number {
    return Math.min(this.limits.cellsMax, rows + Math.min(this.limits.cellsMin, 3))
  }

  moreThan(cells: number): number {
    return Math.min(this.limits.cellsMax, cells * GROWTH)
  }
}
