import type { SegmentSize } from '../commit-log/writer'
import type { DigestPage, DigestPageRequest } from '../digest/digest-page'
import type { LogLocationsImage } from '../engine/write/log-locations'
import type { ValueFileInfo } from '../manifest/format'
import type { PackedCells } from '../merge/packed-cells'
import type { Position } from '../table/position'
import type { TableInfo, TableSettings } from '../table/table-info'
import type { ValueDirectories, ValueFileId } from '../values/value-file-id'

/**
 * The jobs that the store gives to its threads, as plain data that can be sent to them. A job
 * reports the tables that it has written, in progress messages or in its result. A reported table
 * is complete and durable, its directory entry included. A job that fails or is cancelled removes
 * the tables that it has not reported, as far as it can; recovery removes what a crash leaves.
 */
export type StoreJob = FlushJob | MergeJob | PurgeJob | VerifyJob | ExpiryJob | DigestPageJob

interface WritingJob {
  /** Directory of the tables. */
  readonly directory: string
  readonly settings: TableSettings
  /** File numbers from this one on are reserved for this job. */
  readonly firstNumber: number
  readonly createdMs: number
}

/**
 * Writes a memtable to tables: its values to a data table, its tombstones to a delete table. Writes
 * no empty table. Resolves to a `JobResult`.
 */
export interface FlushJob extends WritingJob {
  readonly type: 'flush'
  /** The share of the time that the job may work: above 0, up to 1. Ignored if `hurry` is set. */
  readonly workShare: number
  /** Shared memory. The store sets `hurry[0]` to nonzero to make the running job stop pausing. */
  readonly hurry: Uint8Array
  readonly memtable: MemtableImage
  /** Absent if no cell of `memtable` has to be read from the log. */
  readonly values?: LoggedValues | undefined
}

/** Where a memtable's large cells lie in the log. `MemtableImage` omits their values. */
export interface LoggedValues {
  readonly directories: ValueDirectories
  readonly locations: LogLocationsImage
  /** All segments with cells of the memtable. */
  readonly segments: readonly SegmentSize[]
}

/** A copy of a full memtable. `memtable/memtable` describes the layout of `slotPages`. */
export interface MemtableImage {
  readonly keys: number
  readonly chunks: readonly Uint8Array[]
  readonly slotPages: readonly Uint32Array[]
  readonly partitionHeads: Uint32Array
  /** See `Memtable.localLinks`. Default none. */
  readonly localLinks?: readonly (readonly [partition: number, link: number])[]
}

/** An input table. Its cells up to `after` were already merged elsewhere, and are not read. */
export interface TableRef {
  readonly info: TableInfo
  readonly after: Position | undefined
  /** Partitions that were dropped from this table, in rising order. The job ignores their cells. */
  readonly hidden?: Uint32Array | undefined
  /** Cursors may leave out cells with stamps up to this time. */
  readonly aboveMs?: number | undefined
}

/**
 * Merges data tables into new tables, in key order. Drops a version if another input has a newer
 * version, or if a tombstone deletes it. The tombstones come from `covers`: delete tables that the
 * merge only reads.
 *
 * A cell that has expired at `nowMs` becomes a tombstone with the same stamp, in a new delete
 * table. No tombstone is written if `covers` or another input has a newer version of the key, or if
 * the cell meets the conditions in `purging`.
 *
 * Reports `MergeProgress` after each output table, so that the store can release the inputs piece
 * by piece. The result contains the last outputs.
 */
export interface MergeJob extends WritingJob {
  readonly type: 'merge'
  /** The share of the time in which the job may work: above 0, up to 1. */
  readonly workShare: number
  readonly inputs: readonly TableRef[]
  readonly covers: readonly TableRef[]
  /**
   * Numbers of inputs that may stay as they are: see `kept-tables.ts`. They must belong to the run
   * that gets the outputs. Default none.
   */
  readonly keepable?: readonly number[] | undefined
  /**
   * Whether the job waits for a message after each `MergeProgress`. Otherwise it runs ahead while
   * the manifest is synced, and may need much more than the space that is kept for it.
   */
  readonly awaitsInstalls?: boolean
  readonly nowMs: number
  /** Absent when every expired cell becomes a tombstone. */
  readonly purging?: PurgeConditions | undefined
  /** Absent when large values stay where they are. */
  readonly values?: MovedValues | undefined
  /** The limit on the sum of bytes read and written per second; 0: no limit. */
  readonly bytesPerSecondMax: number
}

/** Tells a merge which large values to move, and where. */
export interface MovedValues {
  readonly directories: ValueDirectories
  /** Values of this size or more move from tables to value files; 0: none. */
  readonly bytesMin: number
  /** A value file of this size takes no more values. Small files can be removed sooner. */
  readonly fileBytes: number
  /** Value files to empty, in rising order. The merge moves its inputs' values out of them. */
  readonly from: readonly ValueFileId[]
}

/** Merges delete tables into one or more new delete tables, and purges tombstones. */
export interface PurgeJob extends WritingJob, PurgeConditions {
  readonly type: 'purge'
  readonly inputs: readonly TableRef[]
  /**
   * Whether to read a table whose filter cannot exclude a key. That pays if few of the tombstones
   * cover anything, as after a full merge, or if they slow down reads. Default false.
   */
  readonly isExact?: boolean
  /** The limit on the bytes read from data tables per second. Default 0: no limit. */
  readonly bytesPerSecondMax?: number
}

/**
 * A tombstone or an expired cell is purged when all of this holds:
 *
 * - according to `proofs`, all replicas have all cells of the partition up to this cell's stamp;
 * - the cell's stamp is below `memtableMinStamp`;
 * - no table in `data` may hold an older cell of the key, judging by the table's stamps and filter,
 *   and with `PurgeJob.isExact` also by its cells.
 */
export interface PurgeConditions {
  /** All data tables that are not inputs of the job. */
  readonly data: readonly TableRef[]
  /** The result of `TombstoneProof.proofs`. */
  readonly proofs: 'all' | 'none' | Uint8Array
  /** The oldest stamp in memory (16 bytes); undefined when memory holds no cell. */
  readonly memtableMinStamp: Uint8Array | undefined
}

/** Checks every byte of the tables and of the values they refer to. Resolves to `VerifyResult`. */
export interface VerifyJob {
  readonly type: 'verify'
  readonly directory: string
  readonly values: ValueDirectories
  readonly tables: readonly TableRef[]
  readonly bytesPerSecondMax: number
}

/** Searches data tables for an expired value, and writes nothing. Resolves to a boolean. */
export interface ExpiryJob {
  readonly type: 'expiry'
  readonly directory: string
  readonly tables: readonly TableRef[]
  readonly nowMs: number
  readonly bytesPerSecondMax: number
}

/** The tombstones and expired cells that a job has left out since its last report. */
export interface Purged {
  readonly purged: number
  /** The largest stamp of the purged cells (16 bytes); undefined if none was purged. */
  readonly purgedMaxStamp: Uint8Array | undefined
  /** `PurgeTimes.slots`: bounds on the purged stamps, by key. Undefined if none was purged. */
  readonly purgeTimes?: Float64Array | undefined
}

/**
 * Computes one page of a digest from `tables` and `memory`. A damaged block marks the partitions
 * that it may hold as damaged, and the job goes on. Resolves to `DigestPageResult`.
 */
export interface DigestPageJob extends DigestPageRequest {
  readonly type: 'digest-page'
  readonly directory: string
  readonly tables: readonly TableRef[]
  readonly memory: PackedCells
  /** Present if `memory` has the cells of the last partition only up to this key, inclusive. */
  readonly lastKey?: Uint8Array | undefined
  readonly bytesPerSecondMax: number
}

export interface MergeProgress extends Purged {
  readonly tables: readonly TableInfo[]
  /** New or grown value files to which these tables refer. */
  readonly valueFiles: readonly ValueFileInfo[]
  /**
   * The inputs' cells up to this position are merged, and need not be read again. Undefined in the
   * last report: the inputs can be removed.
   */
  readonly upTo: Position | undefined
  /** Numbers of the inputs that are not merged, and stay. The same in all reports. Default none. */
  readonly kept?: readonly number[]
}

export interface JobResult extends Purged {
  readonly tables: readonly TableInfo[]
  /** New or grown value files to which these tables refer. */
  readonly valueFiles: readonly ValueFileInfo[]
  readonly bytesRead: number
  readonly bytesWritten: number
  /** The time that the job has worked, not counting its pauses. */
  readonly workedMs: number
  /** See `MergeProgress.kept`. */
  readonly kept?: readonly number[]
}

/** The result fields of jobs that purge no tombstones. */
export const NOTHING_PURGED = Object.freeze({ purgedMaxStamp: undefined, purged: 0 })

export interface VerifyResult {
  readonly bytes: number
  readonly damages: readonly TableDamage[]
}

export interface DigestPageResult {
  readonly page: DigestPage
  readonly damages: readonly TableDamage[]
}

/** A damaged piece of a table, or of a value to which it refers. */
export interface TableDamage {
  readonly table: number
  /** Offset and size in the table's file; in the value file when `partition` is defined. */
  readonly at: number
  readonly bytes: number
  readonly what: string
  /** Set when a value is damaged: the partition of its key, which is the only one affected. */
  readonly partition?: number | undefined
}
