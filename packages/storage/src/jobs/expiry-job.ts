import type { Disk, WorkerContext } from '@cassiopeia/env'
import { isDead } from '@cassiopeia/protocol'
import { isKeptTombstone } from '../delete-log/kept-fences'
import { tableName } from '../file-names'
import { MergeIterator } from '../merge/merge-iterator'
import { openTableFile } from '../table/table-file'
import { TableSections } from '../table/table-sections'
import type { ExpiryJob, TableRef } from './job'
import { JobPacer } from './job-pacer'
import { hasExpired } from './kept-tables'
import { MeteredDisk } from './metered-disk'
import { openCursors } from './open-cursors'

/** @throws the disk's own errors; code 'ECANCELED'; CASSIO_CORRUPT with the field `table`. */
export async function runExpiryJob(job: ExpiryJob, context: WorkerContext): Promise<boolean> {
  const disk = new MeteredDisk(context.disk)
  const pacer = new JobPacer(context, disk, job.bytesPerSecondMax)
  for (const ref of job.tables) {
    await pacer.pause()
    if (!(await mayHaveExpired(disk, job, ref))) continue
    const cells = new MergeIterator(openCursors(disk, job.directory, [ref], 'full'))
    try {
      await cells.seek(undefined)
      while (!cells.ended) {
        const { buffer, at } = cells
        if (isDead(buffer, at, job.nowMs) && !isKeptTombstone(buffer, at)) return true
        if (cells.advance()) continue
        await cells.load()
        await pacer.pause()
      }
    } finally {
      await cells.close().catch(() => {})
    }
  }
  return false
}

/** The top index of format 2 has the times of expiry, so most such tables need not be read. */
async function mayHaveExpired(disk: Disk, job: ExpiryJob, { info }: TableRef): Promise<boolean> {
  if (info.format !== 2) return true
  const path = `${job.directory}/${tableName(info.number)}`
  const { file, layout } = await openTableFile(disk, path, info)
  if (file === undefined) return true
  try {
    const sections = await TableSections.open(file, layout)
    return typeof sections === 'string' || hasExpired(sections, job.nowMs)
  } finally {
    await file.close()
  }
}
