import type { WorkerContext } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize, keyHash } from '@cassiopeia/protocol'
import type { PartitionDigest } from '../digest/digest'
import { DigestBuilder } from '../digest/digest-builder'
import { MergeIterator } from '../merge/merge-iterator'
import { DamageCursor } from './damage-cursor'
import { DamageReach } from './damage-reach'
import type { DigestJob, DigestResult, TableRef } from './job'
import { JobPace } from './job-pace'
import { MeteredDisk } from './metered-disk'
import { openCursors } from './open-cursors'

/**
 * If the next partition is at most this many bytes ahead, the walk reaches it cell by cell.
 * Otherwise it seeks.
 */
const PASS_BYTES_MAX = 16 * 1024
/** No key is empty, so (partition, NO_KEY) is below the partition's first cell. */
const NO_KEY = Buffer.alloc(0)

/** Computes the digests of partitions. @throws the disk's own errors; code 'ECANCELED'. */
export async function runDigestJob(job: DigestJob, context: WorkerContext): Promise<DigestResult> {
  const disk = new MeteredDisk(context.disk)
  const tables = job.tables.filter((ref) => hasAny(ref, job.partitions))
  const cursors = openCursors(disk, job.directory, tables, 'doubling').map(
    (cursor) => new DamageCursor(cursor),
  )
  const merge = new MergeIterator(cursors)
  try {
    const pace = new JobPace(context, disk, job.bytesPerSecondMax)
    const reach = new DamageReach(disk, job.directory, tables)
    return await new DigestWalk(job, cursors, merge, reach, pace).run()
  } finally {
    // These files were only read, so a failure to close them does not matter.
    await merge.close().catch(() => {})
  }
}

/**
 * Walks once over the partitions, in rising order. A partition without cells costs nothing, because
 * the merge is already at the next cell after it.
 */
class DigestWalk {
  private hasBegun = false
  private readonly builder: DigestBuilder

  constructor(
    private readonly job: DigestJob,
    private readonly cursors: readonly DamageCursor[],
    private readonly merge: MergeIterator,
    private readonly reach: DamageReach,
    private readonly pace: JobPace,
  ) {
    this.builder = new DigestBuilder(job.cutoffMs, job.judgedMs)
  }

  async run(): Promise<DigestResult> {
    const { partitions, provenMs } = this.job
    const { builder, reach, pace } = this
    const digests: PartitionDigest[] = []
    for (let i = 0; i < partitions.length; i += 1) {
      const partition = partitions[i]!
      builder.begin(provenMs[i]!)
      if (!reach.hides(partition)) {
        await this.goTo(partition)
        await this.sumUp(partition)
        for (const { damage } of this.cursors) if (damage !== undefined) await reach.note(damage)
      }
      digests.push(builder.take(partition, reach.hides(partition)))
    }
    await pace.pause()
    return { digests, damages: reach.damages }
  }

  /**
   * Moves to the partition's first cell, or to the next cell after it if the partition has none.
   */
  private async goTo(partition: number): Promise<void> {
    const { merge } = this
    let passedBytes = 0
    while (this.hasBegun && this.isWhole()) {
      if (merge.ended || merge.partition >= partition) return
      passedBytes += cellSize(merge.buffer, merge.at)
      if (passedBytes > PASS_BYTES_MAX) break
      await this.advance()
    }
    this.hasBegun = true
    await merge.seek({ partition, key: NO_KEY })
    await this.pace.pause()
  }

  private async sumUp(partition: number): Promise<void> {
    const { merge, builder } = this
    while (!merge.ended && merge.partition === partition) {
      const { buffer, at } = merge
      const keyAt = at + CELL_HEADER_BYTES
      builder.add(buffer, at, keyHash(buffer, keyAt, keyAt + cellKeyLength(buffer, at)))
      const passed = this.advance()
      if (passed !== undefined) await passed
    }
  }

  /** @returns a promise only when the caller must wait before it reads the next cell. */
  private advance(): Promise<void> | undefined {
    const isReady = this.merge.advance()
    if (!isReady) return this.load()
    return this.pace.tick() ? this.pace.pause() : undefined
  }

  private async load(): Promise<void> {
    await this.merge.load()
    await this.pace.pause()
  }

  /** Whether no input has ended at damage. If one has, the merge lacks that input's later cells. */
  private isWhole(): boolean {
    return this.cursors.every(({ damage }) => damage === undefined)
  }
}

/** Whether a table may have cells of one of the partitions, which are in rising order. */
function hasAny({ info, after }: TableRef, partitions: readonly number[]): boolean {
  const first = Math.max(info.first.partition, after?.partition ?? 0)
  let low = 0
  let high = partitions.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (partitions[middle]! < first) low = middle + 1
    else high = middle
  }
  return low < partitions.length && partitions[low]! <= info.last.partition
}
