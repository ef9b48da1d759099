/**
 * Keeps the manifest small when a store has many large values. Pure.
 *
 * Large values stay in the log segments to which they were written. A segment has values of all
 * partitions, so after a full merge every table refers to every segment. The manifest lists each
 * pair of a table and a file that the table refers to, and is written again for each flush. With 1
 * TB in tables and 1 TB in segments, that would be 16 million pairs.
 *
 * So in a large store, a merge *gathers* the values of a batch of small files into a few large
 * files, in key order. A table then refers to only one or two files per batch. The cost is that
 * each large value is written once more.
 */
import type { ManifestState } from '../manifest/format'
import { storedBytes, type TableInfo, TableKind } from '../table/table-info'
import type { ValueFileId } from '../values/value-file-id'
import { bytesUsed } from './garbage'

/** Gathering starts above this many (table, segment) pairs, which take 640 KiB of manifest. */
export const PAIRS_MAX = 65_536
/** A gathered file is as large as this many segments, up to a limit: offsets have 32 bits. */
const GATHERED_SEGMENTS = 16
const GATHERED_BYTES_MAX = 1024 * 1024 * 1024
/** A value file counts as small if it is below this share of a gathered file's size. */
const SMALL_SHARE = 1 / 4
/** A merge gathers at least this many files or none, as each batch adds a pair to every table. */
const BATCH_FILES_MIN = 64
/**
 * Gathering takes space before it frees any. So a merge gathers at most these shares of the data
 * and of the free disk space. A second merge may need the rest of that space.
 */
const DATA_SHARE = 0.1
const HEADROOM_SHARE = 0.5

type Files = Pick<ManifestState, 'tables' | 'valueFiles'>

/**
 * The size of the value files that merges should write; 0 while the store need not gather values.
 * @param segmentBytes The usual size of a segment.
 */
export function gatheredFileBytes({ tables, valueFiles }: Files, segmentBytes: number): number {
  const segments = valueFiles.reduce((sum, { bytes }) => sum + bytes, 0) / segmentBytes
  const byRun = new Map<number, number>()
  for (const { info, run } of tables) {
    if (info.kind === TableKind.data) byRun.set(run, (byRun.get(run) ?? 0) + 1)
  }
  if (segments * Math.max(0, ...byRun.values()) <= PAIRS_MAX) return 0
  return Math.min(GATHERED_BYTES_MAX, segmentBytes * GATHERED_SEGMENTS)
}

/**
 * Picks the small files that a merge should empty, oldest first. A file qualifies only if no table
 * but the merge's inputs refers to it.
 * @param gatheredBytes The result of `gatheredFileBytes`.
 * @param headroomBytes Disk space that the merge may use before it frees any.
 */
export function pickScattered(
  { tables, valueFiles }: Files,
  inputs: readonly { readonly info: TableInfo }[],
  gatheredBytes: number,
  headroomBytes: number,
): ValueFileId[] {
  const isInput = new Set(inputs.map(({ info }) => info.number))
  const live = bytesUsed(inputs)
  const elsewhere = bytesUsed(tables.filter(({ info }) => !isInput.has(info.number)))
  const stored = tables.reduce((sum, { info }) => sum + storedBytes(info), 0)
  let bytesLeft = Math.min(stored * DATA_SHARE, headroomBytes * HEADROOM_SHARE)
  const picked: ValueFileId[] = []
  for (const { file, bytes } of valueFiles) {
    if (bytes >= gatheredBytes * SMALL_SHARE || !live.has(file) || elsewhere.has(file)) continue
    bytesLeft -= live.get(file)!
    if (bytesLeft < 0) break
    picked.push(file)
  }
  return picked.length < BATCH_FILES_MIN ? [] : picked
}
