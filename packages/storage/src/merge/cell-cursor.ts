import type { Position } from '../table/position'

/**
 * Walks over cells in the order (partition, key), with one version of each key. Made for merges and
 * scans: it reads ahead into its own memory and does not use the block cache.
 */
export interface CellCursor {
  /** True when there is no current cell: before the first is loaded, and after the last. */
  readonly ended: boolean
  /** The current cell lies at `buffer[at]`, valid until the next call of any method. */
  readonly buffer: Buffer
  readonly at: number
  readonly partition: number
  /**
   * Moves forwards or backwards to the first cell above `after`, or to the very first cell if
   * `after` is undefined. Must be called first.
   * @throws CassioError CASSIO_CORRUPT with the field `table`; the disk's own errors.
   */
  seek(after: Position | undefined): Promise<void>
  /**
   * Moves to the next cell, or to the end.
   * @returns false when that cell must be loaded: call and await `load` to move there.
   */
  advance(): boolean
  load(): Promise<void>
  /** Releases files and memory. May be called twice; the cursor cannot be used afterwards. */
  close(): Promise<void>
}

/**
 * A cursor that can also skip forward, and that does not wait when the cells it needs are in
 * memory. Made for scans that look for a few keys in many partitions.
 */
export interface SkippingCursor extends Omit<CellCursor, 'seek'> {
  /**
   * Moves forward to the first cell at or above (partition, key). Must be called first.
   * @returns false when that cell must be loaded: call and await `load` to move there.
   */
  skipTo(partition: number, key: Buffer): boolean
}
