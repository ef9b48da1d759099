/**
 * Finds the inputs that a merge would only copy, so that they can stay as they are. Each keyspace
 * has its own range of partitions, so without this, writes to one keyspace would make each full
 * merge rewrite all the others.
 *
 * A table is kept if no other input and no cover has a cell within its range, and a rewrite would
 * change nothing else: it would remove no expired or dropped cell, and compress no block.
 */
import type { Disk } from '@cassiopeia/env'
import { tableName } from '../file-names'
import { MergeIterator } from '../merge/merge-iterator'
import { Codec, FRAME_HEADER_BYTES, frameCodec } from '../table/format'
import { comparePositions, positionOf } from '../table/position'
import { openTableFile, readFrame } from '../table/table-file'
import type { TableInfo } from '../table/table-info'
import { TableSections } from '../table/table-sections'
import { BlockCompressor } from '../table/writer/block-compressor'
import type { MergeJob } from './job'
import { openCursors } from './open-cursors'

/** Smaller tables than this share of an output are rewritten, so that their number stays bounded. */
const TABLE_SHARE_MIN = 1 / 4

/**
 * Returns the tables of `job.keepable` that the merge keeps, in the order of their cells.
 * @throws the disk's own errors; CASSIO_CORRUPT with the field `table`.
 */
export async function findKeptTables(disk: Disk, job: MergeJob): Promise<TableInfo[]> {
  const { directory, inputs, covers, settings } = job
  const keepable = new Set(job.keepable)
  const candidates = inputs
    .filter(({ info, after, hidden }) => keepable.has(info.number) && !after && !hidden)
    .map(({ info }) => info)
    // A merge may have to move the values to which a table refers.
    .filter(({ format, values }) => format === 2 && values === undefined)
    .filter(({ bytes }) => bytes >= settings.tableBytes * TABLE_SHARE_MIN)
    .sort((a, b) => comparePositions(a.first, b.first))
  if (candidates.length === 0) return []
  const others = [...covers, ...inputs.filter(({ info }) => !keepable.has(info.number))]
  const cells = new MergeIterator(openCursors(disk, directory, others, 'doubling'))
  const kept: TableInfo[] = []
  try {
    for (const info of candidates) {
      // A seek finds the cells above a position, so begin just below the table's first key.
      await cells.seek({ ...info.first, key: info.first.key.subarray(0, -1) })
      const isTouched = !cells.ended && comparePositions(positionOf(cells), info.last) <= 0
      if (!isTouched && (await isUpToDate(disk, job, info))) kept.push(info)
    }
  } finally {
    await cells.close().catch(() => {})
  }
  return kept
}

/** False for a damaged table, so that the merge reads it and reports the damage. */
async function isUpToDate(disk: Disk, job: MergeJob, info: TableInfo): Promise<boolean> {
  const path = `${job.directory}/${tableName(info.number)}`
  const { file, layout } = await openTableFile(disk, path, info)
  if (file === undefined) return false
  try {
    const sections = await TableSections.open(file, layout)
    if (typeof sections === 'string' || hasExpired(sections, job.nowMs)) return false
    const index = await sections.read(sections.count >> 1)
    if (typeof index === 'string') return false
    const block = (index.firstBlock + index.endBlock) >> 1
    const sample = await readFrame(file, index.offset(block), index.frameBytes(block))
    if (frameCodec(sample, 0) !== Codec.none) return true
    const compressor = new BlockCompressor(job.settings.compression)
    return !compressor.compress(sample.subarray(FRAME_HEADER_BYTES), info.first.partition)
  } finally {
    await file.close()
  }
}

/** Whether the top index of a table of format 2 shows an expired cell. */
export function hasExpired({ top, count }: TableSections, nowMs: number): boolean {
  for (let section = 0; section < count; section += 1) {
    const { earliestExpiryMs } = top!.timesOf(section)
    if (earliestExpiryMs > 0 && earliestExpiryMs <= nowMs) return true
  }
  return false
}
