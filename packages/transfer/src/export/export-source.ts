import type { StoredEntry } from '../formats/lines'

export interface ExportBatch {
  readonly entries: readonly StoredEntry[]
  /** The position from which to resume after this batch. Undefined until a collection ends. */
  readonly after: (() => string) | undefined
  /** How much is done, from 0 to 1. */
  readonly share: () => number
}

/** Where an export's lines come from: a scan, a cluster snapshot, or a backup. */
export interface ExportSource {
  /** Whether all lines so far are a snapshot of one moment. */
  readonly isSnapshot: boolean
  /** @param after Where to resume: the `after` of a batch of this run or an earlier one. */
  batches(after: string | undefined): AsyncIterable<ExportBatch>
}
