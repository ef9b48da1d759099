import type { WorkerContext } from '@cassiopeia/env'
import { cellSize, FIRST_LOCAL_PARTITION, LOCAL_SLOTS } from '@cassiopeia/protocol'
import type { JobResult, PurgeJob } from '../jobs/job'
import { JobOutput } from '../jobs/job-output'
import { JobPacer } from '../jobs/job-pacer'
import { MeteredDisk } from '../jobs/metered-disk'
import { openCursors } from '../jobs/open-cursors'
import { cellKeyHash } from '../memtable/key-bytes'
import { MergeIterator } from '../merge/merge-iterator'
import { TableKind } from '../table/table-info'
import type { TableWriter } from '../table/writer/table-writer'
import { Purger } from './purger'

/**
 * Merges delete tables (tables of tombstones) and purges tombstones, in these steps:
 *
 * 1. `MergeIterator` yields the newest tombstone of each key, in order.
 * 2. `Purger` decides whether to purge that tombstone. If not, it is written to a new table.
 *
 * The outputs replace the inputs as a whole, at the end.
 *
 * @throws the disk's own errors; codes 'ESYNC', 'ECANCELED'; CASSIO_CORRUPT with the field `table`.
 */
export async function runPurgeJob(job: PurgeJob, context: WorkerContext): Promise<JobResult> {
  const disk = new MeteredDisk(context.disk)
  const output = new JobOutput(disk, job)
  const merge = new MergeIterator(openCursors(disk, job.directory, job.inputs, 'full'))
  const dataDisk = new MeteredDisk(disk)
  const purger = new Purger(dataDisk, job.directory, job.inputs, job, job.isExact)
  try {
    const pacer = new JobPacer(context, dataDisk, job.bytesPerSecondMax ?? 0)
    await new PurgeMerge(job, merge, purger, output, pacer).run()
    const tables = await output.handOver()
    const { bytesRead, bytesWritten } = disk
    const { workedMs } = pacer
    return { ...purger.take(), tables, valueFiles: [], bytesRead, bytesWritten, workedMs }
  } catch (error) {
    await output.abandon()
    throw error
  } finally {
    // These files were only read, so a failure to close them does not matter.
    await merge.close().catch(() => {})
    await purger.close()
  }
}

class PurgeMerge {
  private writer: TableWriter | undefined

  constructor(
    private readonly job: PurgeJob,
    private readonly merge: MergeIterator,
    private readonly purger: Purger,
    private readonly output: JobOutput,
    private readonly pacer: JobPacer,
  ) {}

  async run(): Promise<void> {
    const { merge, purger, pacer, output } = this
    await merge.seek(undefined)
    let end = FIRST_LOCAL_PARTITION
    while (!merge.ended) {
      const { buffer, at, partition } = merge
      if (partition >= end) {
        // Local partitions get their own tables.
        await this.finish()
        end += LOCAL_SLOTS
      }
      const purges = purger.purges(buffer, at, partition)
      if (!(typeof purges === 'boolean' ? purges : await purges)) {
        if (this.writer !== undefined && this.isFull(this.writer)) await this.finish()
        this.writer ??= await output.begin(TableKind.tombstones)
        this.keep(this.writer, buffer, at)
        if (this.writer.wantsDrain) await this.writer.drain()
      }
      // Each tombstone may cost a read of the disk, so a cancelled job must not go on for long.
      if (pacer.tick() || typeof purges !== 'boolean') await pacer.pause()
      if (!merge.advance()) {
        await merge.load()
        await pacer.pause()
      }
    }
    await this.finish()
  }

  private isFull(writer: TableWriter): boolean {
    return writer.bytes >= this.job.settings.tableBytes
  }

  private keep(writer: TableWriter, cell: Buffer, at: number): void {
    writer.add(this.merge.partition, cellKeyHash(cell, at), cell, at, cellSize(cell, at))
  }

  private async finish(): Promise<void> {
    const { writer } = this
    this.writer = undefined
    if (writer !== undefined) await this.output.finish(writer)
  }
}
