/**
 * One node's storage engine: a durable, ordered map of cells, built as an LSM tree. A cell is one
 * version of a key, with its stamp. The data may be much larger than memory.
 *
 * - `open-store` builds a store from `options` and ports (disk, clock, threads).
 * - `store` is the interface that servers use; `engine/` implements it.
 * - `key-value/` is the API for programs that embed the store.
 * - `commit-log/` is the write-ahead log.
 * - `batch-reader` finds the intact batches of an append-only file, such as the log.
 * - `memtable/` holds the newest cells. `table/` holds all others, in sorted files.
 * - `delete-log/` decides when a tombstone may be purged.
 * - `merge/` merges sorted cells, `compaction/` picks the tables to merge, and `jobs/` runs that
 *   work on threads.
 * - `digest/` hashes partitions, so that replicas can compare them.
 * - `manifest/` lists the live files.
 * - `values/` reads and writes large values outside tables.
 * - `salvage/` recovers the intact cells of a damaged store.
 * - `record-file` stores small records, such as a node's identity.
 * - `rereading-disk` makes bad sectors look like other damage to all of these.
 */

export { isDiskFull, parentOf } from '@cassiopeia/env'
export { CassioError, ERROR_CODES, type ErrorCode } from '@cassiopeia/protocol'
export { type BatchCheck, type BatchFraming, BatchReader } from './batch-reader'
export { LogDamage } from './commit-log/replay'
export { PURGE_SLOTS, PurgeTimes } from './delete-log/purge-times'
export { NEVER_PROVEN, PROVEN_ALONE, type TombstoneProof } from './delete-log/tombstone-proof'
export { DIGEST_LEAVES, EXPIRY_MARGIN_MS } from './digest/digest'
export { isDeadIn } from './digest/digest-builder'
export {
  type DigestPage,
  type DigestPageRequest,
  type DigestPart,
  PAGE_LEAF_BYTES,
} from './digest/digest-page'
export {
  compareVersions,
  entryKey,
  entryOf,
  entryStampMs,
  hasSameStamp,
  isListed,
  splitEntries,
} from './digest/entries'
export type { StorePorts } from './engine/engine-parts'
export type { RangePage, RangeSink, ShortRange } from './engine/range/short-range'
export { RANGE_KEYS_MAX } from './engine/range/short-range'
export type { ScanRange } from './engine/scan/scan-span'
export type { StoreView } from './engine/store-view'
export { linkOrCopy, removeIfThere, syncDirectory, syncFile } from './file-operations'
export { InlineWrites } from './inline-writes'
export type { TableDamage, VerifyResult } from './jobs/job'
export * from './key-value/key-value-store'
export { commonPrefix, compareCellKeys } from './memtable/key-bytes'
export type { SkippingCursor } from './merge/cell-cursor'
export { SkippingMerge } from './merge/skipping-merge'
export { checkFeatureLevelMax, openCellStore, openStore } from './open-store'
export { pendingBytesFor, STORE_OPTIONS, type StoreOptions, type SyncMode } from './options'
export { damageOfRecord, readRecord, restoreRecords, writeRecord } from './record-file'
export { RereadingDisk } from './rereading-disk'
export type { SalvageReport } from './salvage/salvage'
export * from './store'
export type { BeginningRule } from './table/filters/beginnings'
export type { Compression } from './table/table-info'
export { type Watermark, WatermarkedDisk, Watermarks, watermarksOf } from './watermarks'

/** Loads the code that makes a new manifest from a store's other files. */
export function loadSalvage(): typeof import('./salvage/salvage') {
  return require('./salvage/salvage')
}

/** Loads the code that gives up damaged blocks. */
export function loadScrub(): typeof import('./salvage/scrub') {
  return require('./salvage/scrub')
}
