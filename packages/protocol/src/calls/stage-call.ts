import type { StampText } from '../cells/serial-record'

/** The most items in a page of the call 'stage'. Adding a page blocks the node's event loop. */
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
      /** A value of the kind `dataType`. */
      readonly page: Buffer
    }
  | {
      readonly do: 'commit'
      /** How many pages were added. */
      readonly pages: number
      /** From the answer to 'append'. It lets a repeated commit recognise that it has succeeded. */
      readonly generation: Buffer
      readonly expiresAtMs?: number
      readonly ttlMs?: number
      /** The key stays as it is if it was changed after this stamp. */
      readonly unlessNewerThan?: StampText
      /** The key stays as it is if it has a value. Nodes below `FeatureLevel.cuts` ignore it. */
      readonly ifAbsent?: boolean
    }
  | { readonly do: 'discard' }

export interface StageAnswer {
  /** Only for 'append'. */
  readonly generation?: Buffer
  /** Only for 'commit': `unlessNewerThan` or `ifAbsent` has prevented it. */
  readonly isSuperseded?: boolean
}
