import type { StampText } from '../cells/serial-record'

/** A page of the call 'stage' has at most this many items. The node serves nothing meanwhile. */
export const STAGED_ITEMS_MAX = 10_000

/**
 * The call 'stage', from a client: builds a collection page by page, and then gives it to its key.
 * All steps for one collection have the same random `id`.
 */
export type StageParams = { readonly key: Buffer; readonly id: Buffer } & StageStep

export type StageStep =
  | {
      readonly do: 'append'
      /** From 0. */
      readonly number: number
      /** A value of the kind `dataType`. */
      readonly page: Buffer
    }
  | {
      readonly do: 'commit'
      /** How many pages were added. */
      readonly pages: number
      /** From the answer to a page. By it a repeated request knows that it has succeeded. */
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
