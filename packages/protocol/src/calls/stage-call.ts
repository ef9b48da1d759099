import type { StampText } from '../cells/serial-record'

/** Limits the items in a page of the call 'stage', because adding a page blocks the event loop. */
export const STAGED_ITEMS_MAX = 10_000

/**
 * The call 'stage', from a client: builds a collection page by page, and then makes it the value of
 * `key`. All steps for one collection have the same random `id`.
 */
export type StageParams = { readonly key: Buffer; readonly id: Buffer } & StageStep

export type StageStep =
  | {
      readonly do: 'append'
      /** The page's number, from 0. */
      readonly number: number
      /** The page's items, encoded as a value of the kind `ValueKind.dataType`. */
      readonly page: Buffer
    }
  | {
      readonly do: 'commit'
      /** How many pages were added. */
      readonly pages: number
      /** As 'append' returned it. It lets a repeated commit see that the first one succeeded. */
      readonly generation: Buffer
      readonly expiresAtMs?: number
      readonly ttlMs?: number
      /** The key stays as it is if it was changed after this stamp. */
      readonly unlessNewerThan?: StampText
      /** A key with a value stays as it is. */
      readonly ifAbsent?: boolean
    }
  | { readonly do: 'discard' }

export interface StageAnswer {
  /** Set only for 'append'. Pass it to 'commit'. */
  readonly generation?: Buffer
  /** Set only for 'commit': whether `unlessNewerThan` or `ifAbsent` prevented the commit. */
  readonly isSuperseded?: boolean
}
