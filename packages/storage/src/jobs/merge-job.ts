import type { WorkerContext } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  cellKeyLength,
  cellSize,
  FIRST_LOCAL_PARTITION,
  isDead,
  isSerial,
  isTombstone,
  keepsFence,
  keyHash,
  LOCAL_SLOTS,
} from '@cassiopeia/protocol'
import { Purger } from '../delete-log/purger'
import { compareBytes } from '../memtable/key-bytes'
import { MergeIterator } from '../merge/merge-iterator'
import { type Position, positionOf } from '../table/position'
import { type TableInfo, TableKind } from '../table/table-info'
import type { TableWriter } from '../table/writer/table-writer'
import {
  type JobResult,
  type MergeJob,
  type MergeProgress,
  NOTHING_PURGED,
  type TableRef,
} from './job'
import { JobOutput } from './job-output'
import { JobPacer } from './job-pacer'
import { findKeptTables } from './kept-tables'
import { MergedValues } from './merged-values'
import { MeteredDisk } from './metered-disk'
import { openCursors } from './open-cursors'

/**
 * Besides its limit in file size, a table has this limit on the uncompressed size of its cells,
 * because the table's writer keeps several bytes for each cell in memory.
 */
const TABLE_CELL_BYTES_MAX = 1024 * 1024 * 1024

/**
 * Merges data tables. The *covers* are delete tables whose tombstones the merge applies.
 *
 * 1. `MergeIterator` yields the newest version of each key of the inputs and the covers, in order.
 * 2. If that version comes from a cover, it is a tombstone, and the key's values are dropped.
 * 3. An expired cell is left out if `Purger` allows it, and otherwise goes to a delete table as a
 *    tombstone, unless it keeps a fence. Every other cell goes to a data table.
 * 4. When a data table is full, it and the delete table are made durable and reported. The store
 *    then releases the inputs up to that position, so a merge needs little extra space and can be
 *    interrupted at any time.
 *
 * Inputs that the merge would only copy are left out first (`findKeptTables`). They share a run
 * with the outputs, so an output ends before each of them.
 *
 * @throws the disk's own errors; codes 'ESYNC', 'ECANCELED'; CASSIO_CORRUPT with the field `table`,
 * which may be an input or a cover: the store leaves that table out of the next merge.
 */
export async function runMergeJob(job: MergeJob, context: WorkerContext): Promise<JobResult> {
  const disk = new MeteredDisk(context.disk)
  const output = new JobOutput(disk, job)
  const keptTables = await findKeptTables(disk, job)
  const kept = keptTables.map(({ number }) => number)
  const merged = job.inputs.filter(({ info }) => !kept.includes(info.number))
  // Covers come first, because the merge prefers its first cursor if cells are equal. So an input's
  // cell is dropped if a cover has the same cell.
  const covers = openCursors(disk, job.directory, job.covers, 'doubling')
  const inputs = openCursors(disk, job.directory, merged, 'full')
  const merge = new MergeIterator([...covers, ...inputs])
  const values = new MergedValues(disk, job.values, output)
  try {
    const pacer = new JobPacer(context, disk, job.bytesPerSecondMax, job.workShare)
    const coverCount = covers.length
    const purger = job.purging && new Purger(disk, job.directory, job.inputs, job.purging)
    const parts = { job, context, merge, coverCount, output, values, pacer, purger, keptTables }
    await new DataMerge(parts).run()
    await output.endValues()
    const tables = await output.handOver()
    const valueFiles = output.takeValueFiles()
    const { bytesRead, bytesWritten } = disk
    const { workedMs } = pacer
    const purged = purger?.take() ?? NOTHING_PURGED
    return { ...purged, tables, valueFiles, bytesRead, bytesWritten, workedMs, kept }
  } catch (error) {
    await output.abandon()
    throw error
  } finally {
    // These files were only read, so a failure to close them does not matter.
    await merge.close().catch(() => {})
    await values.close()
  }
}

interface MergeParts {
  readonly job: MergeJob
  readonly context: WorkerContext
  readonly merge: MergeIterator
  /** The first `coverCount` inputs of `merge` are covers. */
  readonly coverCount: number
  readonly output: JobOutput
  readonly values: MergedValues
  readonly pacer: JobPacer
  readonly purger: Purger | undefined
  /** In the order of their cells. */
  readonly keptTables: readonly TableInfo[]
}

/** A running merge. It awaits only when a buffer must be written or read, not for every cell. */
class DataMerge {
  private data: TableWriter | undefined
  private dataCellBytes = 0
  private tombstones: TableWriter | undefined
  /** Set when the data table is full: the position of its last cell. */
  private fullAt: Position | undefined
  /** The number of kept tables that lie below the merge's current cell. */
  private keptPassed = 0

  private readonly job: MergeJob
  private readonly merge: MergeIterator
  private readonly output: JobOutput

  constructor(private readonly parts: MergeParts) {
    this.job = parts.job
    this.merge = parts.merge
    this.output = parts.output
  }

  async run(): Promise<void> {
    const { merge, coverCount, pacer, output, values, purger } = this.parts
    const { inputs, nowMs } = this.job
    // Covers may span many more partitions than the inputs, so read only the inputs' range.
    const { from, lastPartition } = spanOf(inputs)
    await merge.seek(from)
    let end = FIRST_LOCAL_PARTITION
    while (!merge.ended) {
      const { buffer, at } = merge
      while (this.isAboveKept(buffer, at)) await this.passKept()
      if (merge.partition >= end) {
        // Local partitions get their own tables.
        if (this.data === undefined) await this.finishTombstones()
        else await this.report(this.fullAt ?? { partition: end, key: Buffer.alloc(0) })
        end += LOCAL_SLOTS
      }
      let writer: TableWriter | undefined
      const isCovered = merge.winnerIndex < coverCount
      const hasEnded = !isCovered && isDead(buffer, at, nowMs)
      const kept = hasEnded ? this.keptTombstoneOf(buffer, at) : undefined
      if (isCovered) {
        if (merge.partition > lastPartition) break
      } else if (hasEnded && kept === undefined) {
        // Report the full table first. Otherwise that report would count this cell's purge,
        // although the cell lies after `fullAt` and so stays in its input.
        if (this.fullAt !== undefined) await this.report(this.fullAt)
        const purges = purger?.purges(buffer, at, merge.partition) ?? false
        if (!(typeof purges === 'boolean' ? purges : await purges)) {
          if (this.isFull(this.tombstones)) await this.finishTombstones()
          writer = this.tombstones ??= await output.begin(TableKind.tombstones)
          this.addTombstone(writer, buffer, at)
        }
      } else {
        if (this.fullAt !== undefined) await this.report(this.fullAt)
        writer = this.data ??= await output.begin(TableKind.data)
        if (kept !== undefined) this.add(writer, kept, 0)
        else if (values.concerns(buffer, at)) {
          await values.prepare()
          this.add(writer, values.rewrite(buffer, at), 0)
        } else this.add(writer, buffer, at)
        this.dataCellBytes += cellSize(buffer, at)
        const isFull = this.isFull(writer) || this.dataCellBytes >= TABLE_CELL_BYTES_MAX
        if (isFull) this.fullAt = positionOf(merge)
      }
      if (writer?.wantsDrain) {
        await writer.drain()
        await pacer.pause()
      } else if (pacer.tick()) await pacer.pause()
      if (!merge.advance()) {
        await merge.load()
        await pacer.pause()
      }
    }
    await this.finish()
  }

  private isFull(writer: TableWriter | undefined): boolean {
    return writer !== undefined && writer.bytes >= this.job.settings.tableBytes
  }

  /** Whether the next kept table lies below the merge's current cell. */
  private isAboveKept(cell: Buffer, at: number): boolean {
    const { keptTables } = this.parts
    if (this.keptPassed === keptTables.length) return false
    const { partition, key } = keptTables[this.keptPassed]!.last
    if (this.merge.partition !== partition) return this.merge.partition > partition
    const keyAt = at + CELL_HEADER_BYTES
    return compareBytes(cell, keyAt, keyAt + cellKeyLength(cell, at), key, 0, key.length) > 0
  }

  /** Ends the data table, which must not span the next kept table. */
  private async passKept(): Promise<void> {
    const { last } = this.parts.keptTables[this.keptPassed]!
    this.keptPassed += 1
    if (this.data !== undefined) await this.report(last)
  }

  /** Returns the tombstone for a dead cell, if it stays in a data table: see `kept-fences.ts`. */
  private keptTombstoneOf(cell: Buffer, at: number): Buffer | undefined {
    if (!isSerial(cell, at)) return undefined
    const tombstone = this.parts.values.tombstoneOf(cell, at)
    return keepsFence(tombstone, 0) ? tombstone : undefined
  }

  private addTombstone(writer: TableWriter, buffer: Buffer, at: number): void {
    if (isTombstone(buffer, at)) this.add(writer, buffer, at)
    else this.add(writer, this.parts.values.tombstoneOf(buffer, at), 0)
  }

  private add(writer: TableWriter, cell: Buffer, at: number): void {
    const keyAt = at + CELL_HEADER_BYTES
    const hash = keyHash(cell, keyAt, keyAt + cellKeyLength(cell, at))
    writer.add(this.merge.partition, hash, cell, at, cellSize(cell, at))
  }

  /**
   * Reports finished tables, so that the store can release the inputs up to `upTo`. That also
   * removes the inputs' expired cells, so their tombstones or purges must be in the same report.
   */
  private async report(upTo: Position): Promise<void> {
    await this.finish()
    this.fullAt = undefined
    const tables = await this.output.handOver()
    const valueFiles = this.output.takeValueFiles()
    const purged = this.parts.purger?.take() ?? NOTHING_PURGED
    const kept = this.parts.keptTables.map(({ number }) => number)
    const progress: MergeProgress = { ...purged, tables, valueFiles, upTo, kept }
    const { context } = this.parts
    context.progress(progress)
    if (this.job.awaitsInstalls !== true) return
    await new Promise((resolve) => {
      context.onMessage = resolve
    })
  }

  private async finish(): Promise<void> {
    const { data } = this
    this.data = undefined
    this.dataCellBytes = 0
    if (data !== undefined) await this.output.finish(data)
    await this.finishTombstones()
  }

  /** Completes the delete table. It is reported together with the next data table. */
  private async finishTombstones(): Promise<void> {
    const { tombstones } = this
    this.tombstones = undefined
    if (tombstones !== undefined) await this.output.finish(tombstones)
  }
}

/** The position just before the inputs' first partition, and the inputs' last partition. */
function spanOf(inputs: readonly TableRef[]): {
  from: Position | undefined
  lastPartition: number
} {
  let first = Number.POSITIVE_INFINITY
  let lastPartition = -1
  for (const { info, after } of inputs) {
    first = Math.min(first, after?.partition ?? info.first.partition)
    lastPartition = Math.max(lastPartition, info.last.partition)
  }
  // No key is empty, so this position is below the partition's first cell.
  const from = lastPartition < 0 ? undefined : { partition: first, key: Buffer.alloc(0) }
  return { from, lastPartition }
}
