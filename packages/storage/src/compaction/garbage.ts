import type { ValueFileInfo } from '../manifest/format'
import type { TableInfo } from '../table/table-info'
import type { ValueFileId } from '../values/value-file-id'

/**
 * Value files hold large values outside the tables. Bytes in them to which no table refers are
 * garbage. Value files are compacted when their garbage exceeds this share of the live data.
 */
const GARBAGE_SHARE = 0.2
/**
 * One merge moves at most this share of the live data, because the moved values take up new space
 * before the old files are deleted.
 */
const MOVED_SHARE = 0.1
/** A file is not compacted if less than this share of it is garbage. */
const FILE_GARBAGE_SHARE = 0.1
/**
 * However short of space the disk is, garbage of less than this share is not worth a rewrite, which
 * would write 50 bytes to free one. Headers count as garbage too, so it cannot be 0.
 */
const GARBAGE_SHARE_MIN = 0.02

/**
 * The most garbage that the disk has room for, either in upper runs or in value files. The other
 * half of the spare space is for the writes that arrive during the merge.
 * @param dataBytes The size of the data that has to be rewritten to free the garbage.
 */
export function garbageBytesMax(spareBytes: number, dataBytes: number): number {
  return Math.max(spareBytes / 2, dataBytes * GARBAGE_SHARE_MIN)
}

export interface GarbageInput {
  readonly files: readonly ValueFileInfo[]
  /** All tables of the store. A merge cannot read the damaged tables. */
  readonly tables: readonly {
    readonly info: Pick<TableInfo, 'bytes' | 'values'>
    readonly damaged: boolean
  }[]
  /** Files that an earlier merge could not empty. */
  readonly stuck: ReadonlySet<ValueFileId>
  /** Less garbage than this is not worth a merge. */
  readonly garbageBytesMin: number
  /** Whether the disk is full. Then even a little garbage is worth a merge. */
  readonly isFull: boolean
  /** See `DiskSpaceMonitor.spareBytes`. Default: unlimited. */
  readonly spareBytes?: number
  /** Disk space that a merge may use before it frees any. */
  readonly headroomBytes: number
}

export function garbageBytes({ files, tables }: Pick<GarbageInput, 'files' | 'tables'>): number {
  if (files.length === 0) return 0
  let bytes = files.reduce((sum, file) => sum + file.bytes, 0)
  for (const used of bytesUsed(tables).values()) bytes -= used
  return Math.max(0, bytes)
}

/**
 * Picks the value files to compact. The next merge moves the live values out of the picked files,
 * which can then be deleted. Files with the highest share of garbage are picked first. Picks none
 * while garbage is a small share of both the data and the free space. Pure.
 *
 * @see Rosenblum, Ousterhout, "The Design and Implementation of a Log-Structured File System", SOSP
 * 1991.
 */
export function pickValueFiles(input: GarbageInput): ValueFileId[] {
  const { tables, stuck, garbageBytesMin, isFull, headroomBytes } = input
  const garbage = garbageBytes(input)
  const files = byLiveShare(input)
  const live =
    tables.reduce((sum, { info }) => sum + info.bytes, 0) +
    files.reduce((sum, file) => sum + file.live, 0)
  const usual = Math.max(live * GARBAGE_SHARE, garbageBytesMin)
  const fitting = garbageBytesMax(input.spareBytes ?? Number.POSITIVE_INFINITY, live)
  const threshold = isFull ? 0 : Math.min(usual, fitting)
  if (garbage <= threshold) return []
  const unmovable = new Set([
    ...stuck,
    ...bytesUsed(tables.filter(({ damaged }) => damaged)).keys(),
  ])
  const movedMax = isFull ? headroomBytes : Math.max(live * MOVED_SHARE, garbageBytesMin / 4)
  const liveMax = 1 - (threshold < usual ? GARBAGE_SHARE_MIN : FILE_GARBAGE_SHARE)
  const picked: ValueFileId[] = []
  let left = garbage
  let moved = 0
  for (const each of files) {
    if (left <= threshold / 2 || each.live > each.bytes * liveMax) break
    if (unmovable.has(each.file) || moved + each.live > headroomBytes) continue
    // The first file may exceed `movedMax`, or a large file would never be compacted.
    if (moved + each.live > movedMax && picked.length > 0) break
    picked.push(each.file)
    moved += each.live
    left -= each.bytes - each.live
  }
  return picked.sort((a, b) => a - b)
}

/**
 * Picks as many of the `wanted` files as possible, while their live values fit into
 * `headroomBytes`. Files with the highest share of garbage are picked first. Pure.
 */
export function pickFitting(
  input: Pick<GarbageInput, 'files' | 'tables' | 'headroomBytes'>,
  wanted: ReadonlySet<ValueFileId>,
): ValueFileId[] {
  const picked: ValueFileId[] = []
  let moved = 0
  for (const { file, live } of byLiveShare(input)) {
    if (!wanted.has(file) || moved + live > input.headroomBytes) continue
    picked.push(file)
    moved += live
  }
  return picked.sort((a, b) => a - b)
}

/** The files with their live bytes, sorted by their share of garbage, highest first. */
function byLiveShare({ files, tables }: Pick<GarbageInput, 'files' | 'tables'>) {
  const used = bytesUsed(tables)
  return files
    .map(({ file, bytes }) => ({ file, bytes, live: used.get(file) ?? 0 }))
    .sort((a, b) => a.live / a.bytes - b.live / b.bytes)
}

/** For each value file, the number of its bytes to which these tables refer. */
export function bytesUsed(
  tables: readonly { readonly info: Pick<TableInfo, 'values'> }[],
): Map<ValueFileId, number> {
  const used = new Map<ValueFileId, number>()
  for (const { info } of tables) {
    for (const { file, bytes } of info.values ?? []) used.set(file, (used.get(file) ?? 0) + bytes)
  }
  return used
}
