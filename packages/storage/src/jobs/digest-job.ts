import type { WorkerContext } from '@cassiopeia/env'
import type { PartitionDigest } from '../digest/digest'
import { DigestBuilder } from '../digest/digest-builder'
import { cellKeyHash } from '../memtable/key-bytes'
import type { DigestJob, DigestResult } from './job'
import { PartitionWalk } from './partition-walk'

/** Computes the digests of partitions. @throws the disk's own errors; code 'ECANCELED'. */
export async function runDigestJob(job: DigestJob, context: WorkerContext): Promise<DigestResult> {
  const walk = new PartitionWalk(job, context)
  const builder = new DigestBuilder(job.cutoffMs, job.judgedMs)
  const add = (cell: Buffer, at: number): boolean => {
    builder.add(cell, at, cellKeyHash(cell, at))
    return true
  }
  try {
    const digests: PartitionDigest[] = []
    for (const [i, partition] of job.partitions.entries()) {
      builder.begin(job.provenMs[i]!)
      await walk.visit(partition, undefined, add)
      digests.push(builder.take(partition, walk.isDamaged(partition)))
    }
    return { digests, damages: await walk.finish() }
  } finally {
    await walk.close()
  }
}
