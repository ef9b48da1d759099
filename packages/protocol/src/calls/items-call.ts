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
  /** The `next` of the page before. Absent for the first page. */
  readonly cursor?: string
  /** How many items are wanted. A collection that is stored as one value is one page. */
  readonly limit: number
  /** Whether the pages of a stream go from its end to its start. A page keeps the usual order. */
  readonly isReverse?: boolean
}

export interface ItemsAnswer {
  /**
   * The collection's state when this page was read. Absent if the key has no value, or if the
   * collection was deleted or replaced since the first page.
   */
  readonly found?: CollectionInfo & { readonly stamp: StampText; readonly expiryMs: number }
  /** The items, as a value of the kind `dataType`. Absent if there are none. */
  readonly page?: Buffer
  /** Absent after the last page. */
  readonly next?: string
  /** Whether the key has changed since the first page. */
  readonly isChanged: boolean
}
