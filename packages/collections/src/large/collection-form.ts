import type { Collection, Steps } from './collection'

/** A page: some of a collection's items, encoded as one value of the collection's type. */
export interface CollectionPage<Cursor = Buffer> {
  /** Undefined if the page has no items. */
  readonly value: Buffer | undefined
  /** The cursor of the next page; undefined after the last one. */
  readonly next: Cursor | undefined
}

/** Converts between a collection's small form (one value) and large form (header and cells). */
export interface CollectionForm {
  /**
   * Adds the items of a small collection to `target`. Appending all pages of a collection, in
   * order, to an empty collection gives an equal collection. If `target` is new (it has no summary
   * and a count of 0), no element is read.
   * @throws RangeError if `small` is invalid; CassioError CASSIO_INVALID if its stream entries do
   * not come after those of `target`.
   */
  append(target: Collection, small: Buffer): void
  /**
   * Reads a page. With no cursor and no limits, the page is the whole collection in its small form.
   * A cursor stays valid when the collection changes: an item that exists during the whole read is
   * returned, unless the item was moved.
   * @param cursor Comes from a client, so it may be any bytes.
   * @param limits The page ends with the item that reaches either limit.
   * @throws CassioError CASSIO_INVALID for a cursor that no page has returned.
   */
  page(source: Collection, cursor: Buffer | undefined, limits: PageLimits): Steps<CollectionPage>
  /**
   * Deletes the cells of up to `TIDY_ELEMENTS_MAX` elements that a trim has removed without
   * deleting them. Commands see no difference. If there are none, nothing is read or changed.
   * @returns whether more are left.
   */
  tidy?(collection: Collection): boolean
}

/** One step of `CollectionForm.tidy` deletes this many elements, which takes a few milliseconds. */
export const TIDY_ELEMENTS_MAX = 256

export interface PageLimits {
  readonly count: number
  readonly bytes: number
  /** Only for streams: pages go from the newest entry to the oldest, without consumer groups. */
  readonly isReverse?: boolean
}

/** Returns the converter for a `DataType`; undefined if the type has no large form. */
export type CollectionForms = (type: number) => CollectionForm | undefined
