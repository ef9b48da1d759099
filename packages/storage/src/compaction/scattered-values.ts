/**
 * Keeps the manifest of a store with many large values small. Pure.
 *
 * A segment of the log has values of all partitions, so after a full merge every table refers to
 * every segment. The manifest lists each such pair, and is written again for each flush. With 1 TB
 * in tables and 1 TB in segments that would be 16 million pairs.
 *
 * In a large store, merges *gather* the values of many small files into a few large ones, in the
 * order of their keys. A table then refers to one or two files of each such batch. This writes each
 * large value once more.
 */
import type { ManifestState } from '../manifest/format'
import { storedBytes, type TableInfo, TableKind } from '../table/table-info'
import type { ValueFileId } from '../values/value-file-id'
import { bytesUsed } from './garbage'

/** A store gathers values once its segments would cause this many pairs: 640 KiB of manifest. */
export const PAIRS_MAX = 65_536
/** A gathered file has the size of this many segments. Offsets in it have 32 bits. */
const GATHERED_SEGMENTS = 16
const GATHERED_BYTES_MAX = 1024 * 1024 * 1024
/** A file is small below this share of that size. */
const SMALL_SHARE = 1 / 4
/** Fewer small files wait for a larger merge, since each batch adds a pair to every table. */
const BATCH_FILES_MIN = 64
/**
 * Moving takes space before it frees any. So a merge gathers at most these shares of the data and
 * of the free space, which a second merge may need too.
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
 * Picks the small files that a merge should empty, the oldest first. Only its inputs refer to them.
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
