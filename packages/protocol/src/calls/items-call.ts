import type { StampText } from '../cells/serial-record'
import type { ConsistencyLevel } from '../cluster/consistency-level'
import type { CollectionInfo } from '../values/omitted-collection'

/** The default and the upper limit of `ItemsParams.limit`. */
export const PAGE_ITEMS_DEFAULT = 1_000
export const PAGE_ITEMS_MAX = 10_000

/** The call 'items', from a client: reads a page of a hash, list, set, sorted set or stream. */
export interface ItemsParams {
  readonly key: Buffer
  readonly level: ConsistencyLevel
  /** `next` from the answer for the previous page. Absent for the first page. */
  readonly cursor?: string
  /** How many items are wanted. A collection that is stored as one value is returned whole. */
  readonly limit: number
  /** Whether to page through a stream from its end. Within a page, the order stays as usual. */
  readonly isReverse?: boolean
}

export interface ItemsAnswer {
  /**
   * The collection's state when this page was read. Absent if the key has no value, or if the
   * collection was deleted or replaced since the first page.
   */
  readonly found?: CollectionInfo & { readonly stamp: StampText; readonly expiryMs: number }
  /** The items, encoded as a value of the kind `ValueKind.dataType`. Absent if there are none. */
  readonly page?: Buffer
  /** The `cursor` for the next page. Absent on the last page. */
  readonly next?: string
  /** Whether the key has changed since the first page. */
  readonly isChanged: boolean
}
