import {
  type CassioError,
  FIRST_LOCAL_PARTITION,
  type OptionTable,
  parseOptionTable,
} from '@cassiopeia/protocol'
import { PROVEN_ALONE, type TombstoneProof } from './delete-log/tombstone-proof'
import type { PartitionOf } from './memtable/key-bytes'
import { areBeginningRules, type BeginningRule, TEXT_KEYS } from './table/filters/beginnings'
import type { Compression } from './table/table-info'

/**
 * When a write is acknowledged, and when the commit log is synced.
 *
 * - 'group': acknowledged after an fsync, which covers all waiting writes.
 * - 'periodic': acknowledged once written; synced at most `syncIntervalMs` later. A killed process
 *   loses nothing, a power cut loses at most that interval.
 * - 'none': acknowledged once written; synced only when a segment is full and at close.
 */
export type SyncMode = 'group' | 'periodic' | 'none'

export interface StoreOptions {
  /** Directory of the store's files, created when missing. Only one store may use it at a time. */
  readonly directory: string
  /** When a write is acknowledged and the commit log is synced. Default 'group'. */
  readonly sync?: SyncMode | undefined
  /** With sync 'periodic': milliseconds between syncs. 1 to 3,600,000; default 1,000. */
  readonly syncIntervalMs?: number | undefined
  /**
   * Bytes of memory for memtables, caches, filters and indexes together. 1 MiB to 1,024 GiB;
   * default 256 MiB.
   */
  readonly memoryBytesMax?: number | undefined
  /**
   * Size of a memtable in bytes, its index included; up to three exist at a time. 4 KiB to 1 GiB,
   * at most an eighth of `memoryBytesMax`. Default 0: that eighth, but at most 64 MiB.
   */
  readonly memtableBytes?: number | undefined
  /**
   * A full memtable is not flushed if at most this percentage of its bytes is in live cells (the
   * newest of their keys). Those cells move to the next memtable and are logged again. 0 (always
   * flush) to 80; default 60.
   */
  readonly rewriteLivePercentMax?: number | undefined
  /**
   * Values of this size or more are kept outside tables, which only refer to them. They are written
   * once, to the commit log, and stay in its files or move to value files. 0 (never) to 16 MiB;
   * default 4,096. With `compression: 'deflate'` all values are in tables, because only tables are
   * compressed.
   */
  readonly valueFileBytesMin?: number | undefined
  /** A log file of this size is full, and a new file is begun. 1 KiB to 1 GiB; default 64 MiB. */
  readonly segmentBytes?: number | undefined
  /**
   * The most bytes of unacknowledged writes; further writes are refused, but one large write may
   * exceed it. 1 KiB to 1 GiB; default 16 MiB. It is capped at a 16th of `memoryBytesMax`, but that
   * cap is at least 1 MiB.
   */
  readonly pendingBytesMax?: number | undefined
  /**
   * The event loop itself writes batches of up to this size to the log, as long as each such write
   * takes only a few milliseconds. This allows more writes per second. But when the operating
   * system delays writers, as it does while it syncs other files, the event loop is blocked too:
   * 300 ms have been measured. 0 to 1 MiB; default 0: another thread writes.
   */
  readonly inlineWriteBytesMax?: number | undefined
  /**
   * Whether the event loop itself reads table blocks for `get` and `has`, as long as the page cache
   * makes such reads quick. A read then takes microseconds, a fraction of the cost of using another
   * thread. After slow reads, threads take over for a while. Default true; false: always threads.
   */
  readonly readInPlace?: boolean | undefined
  /**
   * Bytes of cells in a block of a table; a larger cell gets a block of its own. 512 to 32,768;
   * default 4,096.
   */
  readonly blockBytes?: number | undefined
  /**
   * Compaction starts another table above this size. 4 KiB to 1 GiB; default 0: a 32nd of the
   * merged bytes, at least 2 to 8 MiB by the store's size.
   */
  readonly tableBytes?: number | undefined
  /**
   * Bits of Bloom filter for each key. 0 (no filter) to 32; default 10, for 1 % false positives.
   */
  readonly filterBitsPerKey?: number | undefined
  /** How the blocks of all tables are compressed. 'none' or 'deflate'; default 'none'. */
  readonly compression?: Compression | undefined
  /**
   * Whether merges compress the largest sorted run, which has most of the data, where that saves a
   * third or more. Recent writes and large values stay as they are. Default true; false if
   * `compression` is given.
   */
  readonly compressBottomRun?: boolean | undefined
  /** Bytes that compaction may read and write in a second. 0 (no limit) to 2^40; default 0. */
  readonly compactionBytesPerSecondMax?: number | undefined
  /**
   * Bytes to keep free on the disk. While free space is below this, or below what merges need, only
   * deletes are accepted. 0 (no reserve) to 1 TiB; default 64 MiB.
   */
  readonly diskReserveBytes?: number | undefined
  /**
   * How many tables and value files stay open. Other files are opened for each read, which costs
   * some microseconds. 1 to 1,048,576; default 256.
   */
  readonly openFilesMax?: number | undefined
  /** Number of partitions. 1 to 2^24; default 1. */
  readonly partitions?: number | undefined
  /**
   * Lets a store of feature level 5 use more partitions, up to this number. Unlike `partitions` it
   * is not stored, and unused partitions cost nothing. Up to 2^24; default 0: no extra partitions.
   */
  readonly partitionsMax?: number | undefined
  /**
   * Maps a key to its partition, 0 to `partitions` − 1. It gets the key's hash, and the key as
   * `bytes[from..to)`, which is valid during the call only. Default: partition 0 for all keys.
   */
  readonly partitionOf?: PartitionOf | undefined
  /** Used instead of `partitionOf` to replay the log below feature level 3. Default: the same. */
  readonly earlierPartitionOf?: PartitionOf | undefined
  /**
   * Rules for which key prefixes ("beginnings") each table records, so that a prefix scan can skip
   * partitions. Each table stores the rules that it was written with, so they may change at any
   * time. Default: all keys are treated as text; with one partition, no rules.
   */
  readonly beginnings?: readonly BeginningRule[] | undefined
  /** The rule by which tombstones are purged. Default: the rule of a store without replicas. */
  readonly proof?: TombstoneProof | undefined
  /** Called once when the store can no longer write; reads still work. Default: nothing. */
  readonly onFatal?: ((error: CassioError) => void) | undefined
  /**
   * Called when damage is found in a table and `damagedPartitions` names more partitions than
   * before. Default: nothing.
   */
  readonly onDamage?: (() => void) | undefined
}

/** Options after parsing: every one is present and within its limits. */
export type StoreSettings = { readonly [Name in keyof StoreOptions]-?: Present<StoreOptions[Name]> }
type Present<Value> = Exclude<Value, undefined>

const KIB = 1024
const MIB = 1024 * KIB
const GIB = 1024 * MIB

/** The largest memtable, as a share of memory. There may be three, and a copy being flushed. */
const MEMTABLE_SHARE = 1 / 8
/**
 * The largest `pendingBytesMax`, as a share of the memory. Unacknowledged cells are stored in
 * memtables, in addition to `memtableBytes`.
 */
const PENDING_SHARE = 1 / 16
const PENDING_BYTES_MIN = MIB
const MEMTABLE_BYTES_DEFAULT = 64 * MIB
export const PARTITIONS_MAX: number = FIRST_LOCAL_PARTITION

/** All options of a store. Options without a default must be given. */
export const STORE_OPTIONS: OptionTable<StoreOptions> = Object.freeze({
  directory: {
    type: 'text',
    doc: "Directory of the store's files, created when missing. For one store at a time.",
  },
  sync: {
    type: 'choice',
    default: 'group',
    choices: ['group', 'periodic', 'none'],
    doc: 'When a write is acknowledged and the commit log is synced.',
  },
  syncIntervalMs: integer(1_000, 1, 3_600_000, "With sync 'periodic': milliseconds between syncs."),
  memoryBytesMax: integer(
    256 * MIB,
    MIB,
    1_024 * GIB,
    'Bytes of memory for memtables, caches, filters and indexes together.',
  ),
  memtableBytes: integer(
    0,
    0,
    GIB,
    'Size of a memtable in bytes, at most an eighth of memoryBytesMax; 0: that, up to 64 MiB.',
  ),
  rewriteLivePercentMax: integer(
    60,
    0,
    80,
    'A full memtable stays in memory if at most this percentage is live; 0: always flush.',
  ),
  valueFileBytesMin: integer(
    4 * KIB,
    0,
    16 * MIB,
    'Values of this size or more are written once, and stay outside tables; 0: never.',
  ),
  segmentBytes: integer(64 * MIB, KIB, GIB, 'A log file of this size takes no further batch.'),
  pendingBytesMax: integer(
    16 * MIB,
    KIB,
    GIB,
    'Bytes of writes that are not acknowledged yet; at most a 16th of memoryBytesMax, or 1 MiB if that is more.',
  ),
  inlineWriteBytesMax: integer(
    0,
    0,
    MIB,
    'The event loop itself writes batches of up to this size to the log, while that is quick.',
  ),
  readInPlace: {
    type: 'flag',
    default: true,
    doc: 'Whether the event loop itself reads blocks of tables while that is quick.',
  },
  blockBytes: integer(
    4 * KIB,
    512,
    32 * KIB,
    'Bytes of cells in a block of a table; a larger cell gets its own block.',
  ),
  tableBytes: integer(
    0,
    0,
    GIB,
    'Compaction starts another table above this size; 0: a 32nd of its input, at least 2 MiB.',
  ),
  filterBitsPerKey: integer(10, 0, 32, 'Bits of Bloom filter for each key; 0: no filter.'),
  compression: {
    type: 'choice',
    default: 'none',
    choices: ['none', 'deflate'],
    doc: 'How the blocks of all tables are compressed; with deflate, large values lie in tables.',
  },
  compressBottomRun: {
    type: 'flag',
    default: true,
    doc: 'Whether merges compress the bulk of the data; false by default if compression is given.',
  },
  compactionBytesPerSecondMax: integer(
    0,
    0,
    2 ** 40,
    'Bytes that compaction may read and write in a second; 0: no limit.',
  ),
  diskReserveBytes: integer(
    64 * MIB,
    0,
    1_024 * GIB,
    'Only removals are accepted while the disk has fewer free bytes.',
  ),
  openFilesMax: integer(256, 1, MIB, 'Tables and value files that stay open between reads.'),
  partitions: integer(1, 1, PARTITIONS_MAX, 'Number of partitions.'),
  partitionsMax: integer(0, 0, PARTITIONS_MAX, 'Permits further partitions, up to this number.'),
  partitionOf: {
    type: 'function',
    optional: true,
    doc: "Maps a key's hash to its partition; by default all keys are in partition 0.",
  },
  earlierPartitionOf: {
    type: 'function',
    optional: true,
    doc: 'Replaces partitionOf for the cells in the log below feature level 3.',
  },
  beginnings: {
    type: 'object',
    optional: true,
    doc: 'Chooses the beginnings of keys by which scans for a prefix skip partitions.',
  },
  proof: {
    type: 'object',
    optional: true,
    doc: 'The rule by which tombstones are purged; by default that of a store without replicas.',
  },
  onFatal: {
    type: 'function',
    optional: true,
    doc: 'Called once when the store can no longer write; reads still work.',
  },
  onDamage: {
    type: 'function',
    optional: true,
    doc: 'Called when damage is found in a table and affects more partitions than before.',
  },
})

/** @throws CassioError CASSIO_CONFIG, which names all violations. */
export function parseStoreOptions(options: StoreOptions): StoreSettings {
  const settings = parseOptionTable<StoreOptions, StoreSettings>(
    STORE_OPTIONS,
    options,
    'store',
    violationsOf,
  )
  const share = Math.floor(settings.memoryBytesMax * MEMTABLE_SHARE)
  return {
    ...settings,
    memtableBytes: settings.memtableBytes || Math.min(share, MEMTABLE_BYTES_DEFAULT),
    valueFileBytesMin: settings.compression === 'none' ? settings.valueFileBytesMin : 0,
    compressBottomRun: options.compressBottomRun ?? options.compression === undefined,
    pendingBytesMax: Math.min(settings.pendingBytesMax, pendingBytesFor(settings.memoryBytesMax)),
    partitionsMax: Math.max(settings.partitions, settings.partitionsMax),
    partitionOf: settings.partitionOf ?? (() => 0),
    earlierPartitionOf: settings.earlierPartitionOf ?? settings.partitionOf ?? (() => 0),
    beginnings: settings.beginnings ?? (settings.partitions > 1 ? TEXT_KEYS : []),
    proof: settings.proof ?? PROVEN_ALONE,
    onFatal: settings.onFatal ?? (() => {}),
    onDamage: settings.onDamage ?? (() => {}),
  }
}

function violationsOf(settings: StoreSettings): string[] {
  const { memtableBytes, memoryBytesMax, partitions, partitionOf, tableBytes } = settings
  const violations: string[] = []
  const share = Math.floor(memoryBytesMax * MEMTABLE_SHARE)
  if (memtableBytes !== 0 && (memtableBytes < 4 * KIB || memtableBytes > share)) {
    violations.push(
      `memtableBytes must be 0, or ${4 * KIB} to an eighth of memoryBytesMax (${share}), not ` +
        `${memtableBytes}`,
    )
  }
  if (tableBytes !== 0 && tableBytes < 4 * KIB) {
    violations.push(`tableBytes must be 0 or at least ${4 * KIB}, not ${tableBytes}`)
  }
  if (partitions > 1 && partitionOf === undefined) {
    violations.push(`partitionOf is required with ${partitions} partitions`)
  }
  if (settings.beginnings !== undefined && !areBeginningRules(settings.beginnings)) {
    violations.push(
      'beginnings must be a list of { prefix, lengths, text }, with rising lengths up to 255',
    )
  }
  return violations
}

function integer(
  byDefault: number,
  min: number,
  max: number,
  doc: string,
): { type: 'integer'; default: number; min: number; max: number; doc: string } {
  return { type: 'integer', default: byDefault, min, max, doc }
}

/** The largest `pendingBytesMax` that a store with this much memory uses. */
export function pendingBytesFor(memoryBytesMax: number): number {
  return Math.max(PENDING_BYTES_MIN, Math.floor(memoryBytesMax * PENDING_SHARE))
}
