import { CassioError, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'

/** An item that a command holds in memory is charged this many bytes on top of its own size. */
export const ITEM_BYTES = 16
/**
 * One command holds at most this many bytes of large collections in memory. It is four times the
 * size limit of a value, because an item is charged `ITEM_BYTES` here, but only 4 bytes in a value.
 * So every collection that fits into one value can be read whole.
 */
export const READ_BYTES_MAX: number = (ITEM_BYTES / 4) * DATA_TYPE_BYTES_MAX
/** A command gets `READ_BYTES_MAX` per collection, for at most this many collections (64 MiB). */
const COMBINED_MAX = 4

/** Bounds the memory that one command collects for its reply or its result. */
export class ReadLimit {
  private readonly bytesMax: number
  private left: number

  /**
   * @param alternative The error's advice to the user, such as 'read it in pages with HSCAN'.
   * @param collections How many collections the command combines.
   */
  constructor(
    private readonly alternative: string,
    collections = 1,
  ) {
    this.bytesMax = READ_BYTES_MAX * Math.min(Math.max(collections, 1), COMBINED_MAX)
    this.left = this.bytesMax
  }

  /** Charges items against the limit. @throws CassioError CASSIO_VALUE_TOO_LARGE beyond it. */
  take(bytes: number, items = 1): void {
    this.left -= bytes + items * ITEM_BYTES
    if (this.left >= 0) return
    const limit = `${this.bytesMax} bytes, counting ${ITEM_BYTES} more for each item`
    const message = `one command can return or combine ${limit}; ${this.alternative}`
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
  }
}
