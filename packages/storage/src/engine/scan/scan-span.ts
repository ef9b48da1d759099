import type { StoreView } from '../store-view'

/**
 * The cells that a scan wants: in each of some partitions, the keys from `lower` to below `upper`.
 */
export interface ScanRange {
  /** In rising order. */
  readonly partitions: readonly number[]
  readonly lower?: Buffer | undefined
  readonly upper?: Buffer | undefined
  /** In the first partition, the scan begins after this key. */
  readonly afterKey?: Buffer | undefined
  /**
   * Skips the memtables and tables that have no later stamp. Cells up to this time may still be
   * visited, but may be outdated or lack their values.
   */
  readonly aboveMs?: number | undefined
  /** Keys in this range are skipped, without reading their values. */
  readonly except?: { readonly lower: Buffer; readonly upper: Buffer } | undefined
  /** Sees each key before its value is read. True skips the rest of the key's partition. */
  readonly isPastEnd?: ((cell: Buffer, at: number) => boolean) | undefined
  /** Sees each cell before its value is read. True skips the cell. */
  readonly isUnwanted?: ((cell: Buffer, at: number) => boolean) | undefined
  /** Whether the scan may leave out values that are stored in value files. Default false. */
  readonly withoutValues?: boolean | undefined
  /**
   * Whether the scan continues after damage instead of failing. The scan may then miss keys, and
   * show old versions whose overwrite or delete was lost. Default false.
   */
  readonly skipsDamage?: boolean | undefined
  /** Whether the scan ignores all cells that are written after its start. Default false. */
  readonly isSnapshot?: boolean | undefined
  /** With `isSnapshot`: an earlier snapshot to read. It must stay open until the scan ends. */
  readonly view?: StoreView | undefined
  /** Asked after each pause and each wait for the disk. True fails the scan: CASSIO_TIMEOUT. */
  readonly isLate?: (() => boolean) | undefined
  /** Whether no client waits for the scan, which then yields more often. Default false. */
  readonly isBackground?: boolean | undefined
}

const NO_KEY = Buffer.alloc(0)

/** A `ScanRange` in the form that cursors use. Pure. */
export class ScanSpan {
  /** An empty key when there is no lower bound. */
  readonly lower: Buffer

  /** @param partitions If undefined, the span has all partitions from `first` to `last`. */
  private constructor(
    private readonly partitions: readonly number[] | undefined,
    readonly first: number,
    readonly last: number,
    lower: Buffer | undefined,
    readonly upper: Buffer | undefined,
  ) {
    this.lower = lower ?? NO_KEY
  }

  /** All cells below `upper` of the partitions `from` to `to`, both included. */
  static between(from: number, to: number, upper?: Buffer): ScanSpan {
    return new ScanSpan(undefined, from, to, undefined, upper)
  }

  static of({ partitions, lower, upper }: ScanRange): ScanSpan {
    const first = partitions[0] ?? 0
    const last = partitions.at(-1) ?? -1
    const isConsecutive = last - first === partitions.length - 1
    return new ScanSpan(isConsecutive ? undefined : partitions, first, last, lower, upper)
  }

  get isEmpty(): boolean {
    const { lower, upper } = this
    return this.first > this.last || (upper !== undefined && Buffer.compare(lower, upper) >= 0)
  }

  /** Whether the span has a lower or an upper key bound. */
  get isBounded(): boolean {
    return this.lower.length > 0 || this.upper !== undefined
  }

  /** The number of partitions from the first to the last one, wanted or not. */
  get width(): number {
    return this.last - this.first + 1
  }

  get isInOnePartition(): boolean {
    return this.first === this.last
  }

  /** This span, restricted to the given partitions, which must be in rising order. */
  within(partitions: readonly number[]): ScanSpan {
    const wanted = partitions.filter((partition) => this.next(partition) === partition)
    return ScanSpan.of({ partitions: wanted, lower: this.lower, upper: this.upper })
  }

  /** Whether the span may contain cells of the partitions `from` to `to`, both included. */
  overlaps(from: number, to: number): boolean {
    return from <= this.last && to >= this.first
  }

  /** The first wanted partition that is `partition` or higher; -1 when there is none. */
  next(partition: number): number {
    if (partition > this.last) return -1
    if (partition <= this.first) return this.first
    const { partitions } = this
    if (partitions === undefined) return partition
    let low = 0
    let high = partitions.length - 1
    while (low < high) {
      const middle = (low + high) >>> 1
      if (partitions[middle]! < partition) low = middle + 1
      else high = middle
    }
    return partitions[low]!
  }
}
