import type { WorkerContext } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  FIRST_LOCAL_PARTITION,
  isTombstone,
  KEY_BYTES_MAX,
  keyHash,
} from '@cassiopeia/protocol'
import { isKeptTombstone, standInFor } from '../delete-log/kept-fences'
import { cellKeyHash } from '../memtable/key-bytes'
import { SortedEntries } from '../merge/sort-entries'
import { TableKind } from '../table/table-info'
import type { TableWriter } from '../table/writer/table-writer'
import { REFERENCE_BYTES, writeReference } from '../values/reference'
import { type FlushJob, type JobResult, NOTHING_PURGED } from './job'
import { JobOutput } from './job-output'
import { JobPacer } from './job-pacer'
import { LoggedCells } from './logged-cells'
import { MeteredDisk } from './metered-disk'

/** Writes a memtable to tables. @throws the disk's own errors; codes 'ESYNC', 'ECANCELED'. */
export async function runFlushJob(job: FlushJob, context: WorkerContext): Promise<JobResult> {
  const disk = new MeteredDisk(context.disk)
  const output = new JobOutput(disk, job)
  const pacer = new JobPacer(context, disk, 0, job.workShare, () => job.hurry[0] !== 0)
  const entries = new SortedEntries(job.memtable)
  const logged = job.values && new LoggedCells(disk, job.values, entries)
  try {
    await pacer.pause()
    await new Flush(entries, logged, output, pacer).run(FIRST_LOCAL_PARTITION)
    if (!entries.ended) await new Flush(entries, logged, output, pacer).run(Infinity)
    const tables = await output.handOver()
    const { bytesRead, bytesWritten } = disk
    const { workedMs } = pacer
    const valueFiles = logged?.files ?? []
    return { ...NOTHING_PURGED, tables, valueFiles, bytesRead, bytesWritten, workedMs }
  } catch (error) {
    await output.abandon()
    throw error
  } finally {
    await logged?.close()
  }
}

class Flush {
  private data: TableWriter | undefined
  private tombstones: TableWriter | undefined
  private readonly reference = Buffer.alloc(CELL_HEADER_BYTES + KEY_BYTES_MAX + REFERENCE_BYTES)

  constructor(
    private readonly entries: SortedEntries,
    private readonly logged: LoggedCells | undefined,
    private readonly output: JobOutput,
    private readonly pacer: JobPacer,
  ) {}

  /** Writes the partitions below `end`. Local partitions get their own tables. */
  async run(end: number): Promise<void> {
    const { entries, output, pacer } = this
    for (; !entries.ended && entries.partition < end; entries.advance()) {
      const { buffer, at } = entries
      let writer: TableWriter
      const isKept = isKeptTombstone(buffer, at)
      if (isTombstone(buffer, at) && !isKept) {
        writer = this.tombstones ??= await output.begin(TableKind.tombstones)
      } else {
        writer = this.data ??= await output.begin(TableKind.data)
      }
      if (isKept) await this.addStandIn(standInFor(buffer, at))
      this.add(writer)
      if (writer.wantsDrain) {
        await writer.drain()
        await pacer.pause()
      } else if (pacer.tick()) await pacer.pause()
    }
    for (const writer of [this.data, this.tombstones]) {
      if (writer !== undefined) await output.finish(writer)
    }
  }

  private async addStandIn(cell: Buffer): Promise<void> {
    this.tombstones ??= await this.output.begin(TableKind.tombstones)
    this.tombstones.add(this.entries.partition, cellKeyHash(cell, 0), cell, 0, cell.length)
    if (this.tombstones.wantsDrain) await this.tombstones.drain()
  }

  private add(writer: TableWriter): void {
    const { logged, reference } = this
    const { buffer, at, chunk, partition, size } = this.entries
    const keyAt = at + CELL_HEADER_BYTES
    const hash = keyHash(buffer, keyAt, keyAt + cellKeyLength(buffer, at))
    const location = logged?.find(buffer, at, chunk)
    if (location === undefined) writer.add(partition, hash, buffer, at, size)
    else if (logged!.stays(location)) {
      const bytes = writeReference(reference, buffer, at, location)
      writer.add(partition, hash, reference, 0, bytes)
    } else writer.add(partition, hash, logged!.read(location), 0, size)
  }
}
