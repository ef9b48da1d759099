import { CassioError, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'

/** Each item counts this much besides its own bytes. */
export const ITEM_BYTES = 16
/**
 * One command holds at most this much of large collections in memory. An item takes 4 bytes besides
 * its own in a small collection, so every collection that fits into one value can be read whole.
 */
export const READ_BYTES_MAX: number = (ITEM_BYTES / 4) * DATA_TYPE_BYTES_MAX
/** A union may hold as much for each of this many collections: 64 MiB, as of small ones. */
const COMBINED_MAX = 4

/** Counts the items that one command collects for its reply or its result. */
export class ReadLimit {
  private readonly bytesMax: number
  private left: number

  /**
   * @param alternative What to do instead, such as 'read it in pages with HSCAN'.
   * @param collections How many collections the command combines.
   */
  constructor(
    private readonly alternative: string,
    collections = 1,
  ) {
    this.bytesMax = READ_BYTES_MAX * Math.min(Math.max(collections, 1), COMBINED_MAX)
    this.left = this.bytesMax
  }

  /** @throws CassioError CASSIO_VALUE_TOO_LARGE. */
  take(bytes: number, items = 1): void {
    this.left -= bytes + items * ITEM_BYTES
    if (this.left >= 0) return
    const limit = `${this.bytesMax} bytes, counting ${ITEM_BYTES} more for each item`
    const message = `one command can return or combine ${limit}; ${this.alternative}`
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
  }
}
