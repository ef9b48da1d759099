/**
 * Stores rows as cells, and merges cells into rows again. Pure.
 *
 * - `row`: the types of writes, reads and their results.
 * - `row-key`, `clustering` and `shape`: the keys of cells. `cell-value`: their values.
 * - `hides`: the rule by which one entry makes another irrelevant.
 * - `write-cells`: turns writes into cells. `batch-record`: the record of a logged batch.
 * - `write-splitter`: divides the writes whose cells would pile up.
 * - `header`: the value through which conditions are decided.
 * - `renumber`: translates the cells of a backup for a restored table.
 * - `merge-row`: merges the cells of one row, and leaves the values in them (`cell-version`).
 * - `row-condenser`: drops the hidden entries of a row whose cells are too large to hold.
 * - `row-trimmer`: does so on a replica, for the rows that readers have noted in `bloated-rows`.
 * - `range-deletes`: finds the deletes that cover a row.
 * - `cell-rank`: the filters by which replicas leave out deleted rows and unrelated deletes.
 *   `filtered-spans` chooses those for rows.
 * - `partition-reader` and `token-reader`: read pages of rows from a `cell-source`.
 * - `indexes/`: the postings that a cell adds to an index.
 * - `sweep/`: finds the entries that may be removed for good.
 *
 * @see docs/internals/tables.md
 */
export * from './batch-record'
export * from './bloated-rows'
export * from './cell-rank'
export * from './cell-source'
export * from './cell-value'
export { CellVersion } from './cell-version'
export { CheckedSource } from './checked-source'
export * from './clustering'
export { invalidCursor, parseCursor } from './cursor'
export * from './header'
export * from './hides'
export * from './indexes'
export * from './merge-row'
export { PAGE_LIMITS, type PageLimits, type PageOptions, ROW_BYTES_MAX } from './page-tally'
export {
  mergeOnlyRow,
  type OnlyRow,
  onlyRowOf,
  readPartitionPage,
  wholePartition,
} from './partition-reader'
export { PartitionSnapshot, SnapshotChanged } from './partition-snapshot'
export { highestCovering, outsideRanges } from './range-deletes'
export { renumberedCells } from './renumber'
export * from './row'
export * from './row-key'
export * from './row-page'
export { RowTrimmer } from './row-trimmer'
export { keyBehindPile } from './stored-row'
export * from './sweep'
export * from './token-reader'
export { UndecidedTie } from './trimmed-ties'
export * from './write-cells'
export * from './write-splitter'
