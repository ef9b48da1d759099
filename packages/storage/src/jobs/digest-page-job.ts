import type { WorkerContext } from '@cassiopeia/env'
import { cellKey, compareKeyOf } from '@cassiopeia/protocol'
import { PageBuilder } from '../digest/page-builder'
import { PackedCursor } from '../merge/packed-cells'
import type { DigestPageJob, DigestPageResult } from './job'
import { PartitionWalk } from './partition-walk'

/** A digest page ends after this time, even if not full, because other jobs wait for the thread. */
const PAGE_MS_MAX = 1_000

/** Computes one page of a digest. @throws the disk's own errors; code 'ECANCELED'. */
export async function runDigestPageJob(
  job: DigestPageJob,
  context: WorkerContext,
): Promise<DigestPageResult> {
  const walk = new PartitionWalk(job, context, [new PackedCursor(job.memory)])
  const builder = new PageBuilder(job)
  const endMs = walk.resumedMs + PAGE_MS_MAX
  const isOver = () => builder.isFull || walk.resumedMs >= endMs
  let until: Uint8Array | undefined
  try {
    for (const [i, partition] of job.partitions.entries()) {
      const afterKey = i === 0 ? job.afterKey && Buffer.from(job.afterKey) : undefined
      const lastKey = i === job.partitions.length - 1 ? job.lastKey : undefined
      const bound = lastKey && Buffer.from(lastKey)
      builder.begin()
      await walk.visit(partition, afterKey, (cell, at) => {
        builder.add(cell, at)
        // `job.memory` has a cell with the key `bound`, so the walk is sure to meet that key.
        if (!isOver() && (bound === undefined || compareKeyOf(cell, at, bound) < 0)) return true
        until = new Uint8Array(cellKey(cell, at))
        return false
      })
      builder.end(walk.isDamaged(partition))
      if (until !== undefined || isOver()) break
    }
    return { page: builder.take(until), damages: await walk.finish() }
  } finally {
    await walk.close()
  }
}
