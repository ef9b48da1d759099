import type { TransferEntry } from './lines'

/** An entry and its location in the source, for error messages. */
export interface TransferRecord extends TransferEntry {
  /** Such as `line 3` or `element 7`. */
  readonly location: () => string
}

/** The entries of a source in order, in batches. */
export type RecordBatches = AsyncGenerator<readonly TransferRecord[], void>
