import type { StoredEntry } from '../formats/lines'

/** Some lines of an export. */
export interface ExportBatch {
  readonly entries: readonly StoredEntry[]
  /** The position behind these lines. Undefined for pages of a collection before its last one. */
  readonly after: (() => string) | undefined
  /** How much is done, from 0 to 1. */
  readonly share: () => number
}

/** Where the lines of an export come from: a scan, a cut, or a saved point. */
export interface ExportSource {
  /** Whether all lines so far show one moment. */
  readonly isSnapshot: boolean
  /** @param after From a batch of this run or an earlier one. */
  batches(after: string | undefined): AsyncIterable<ExportBatch>
}
