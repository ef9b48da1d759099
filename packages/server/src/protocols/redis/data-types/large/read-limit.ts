import { CassioError, DATA_TYPE_BYTES_MAX } from '@cassiopeia/protocol'

/** Each item counts this much besides its own bytes. */
export const ITEM_BYTES = 16
/**
 * One command holds at most this much of large collections in memory. An item takes 4 bytes besides
 * its own in a small collection, so every collection that fits into one value can be read whole.
 */
export const READ_BYTES_MAX: number = (ITEM_BYTES / 4) * DATA_TYPE_BYTES_MAX

/** Counts the items that one command collects for its reply or its result. */
export class ReadLimit {
  private left = READ_BYTES_MAX

  /** @param alternative What to do instead, such as 'read it in pages with HSCAN'. */
  constructor(private readonly alternative: string) {}

  /** @throws CassioError CASSIO_VALUE_TOO_LARGE. */
  take(bytes: number, items = 1): void {
    this.left -= bytes + items * ITEM_BYTES
    if (this.left >= 0) return
    const limit = `${READ_BYTES_MAX} bytes, counting ${ITEM_BYTES} more for each item`
    const message = `one command can return or combine ${limit}; ${this.alternative}`
    throw new CassioError('CASSIO_VALUE_TOO_LARGE', message)
  }
}
