import { type Disk, systemCode, type WorkerContext } from '@cassiopeia/env'
import { cellSize } from '@cassiopeia/protocol'
import { tableName } from '../file-names'
import type { CellCursor } from '../merge/cell-cursor'
import { MergeIterator } from '../merge/merge-iterator'
import { findingOf, type TableCorruption } from '../table/damage'
import { damagedPartitions, type PartitionRange } from '../table/damaged-partitions'
import { PartitionSet } from '../table/partition-set'
import type { Position } from '../table/position'
import type { DigestPageJob, TableDamage, TableRef } from './job'
import { JobPacer } from './job-pacer'
import { MeteredDisk } from './metered-disk'
import { openCursors } from './open-cursors'

/**
 * To reach the next wanted partition, the walk steps over at most this many bytes of cells. If the
 * partition is further ahead, the walk seeks.
 */
const PASS_BYTES_MAX = 16 * 1024
/** No key is empty, so (partition, NO_KEY) is below the partition's first cell. */
const NO_KEY = Buffer.alloc(0)

/**
 * Walks once over the cells of some partitions, in rising order, by merging the tables. An empty
 * partition costs nothing, because the merge is already at the first cell beyond it.
 */
export class PartitionWalk {
  /** The monotonic time at which the walk last resumed after a pause. */
  resumedMs: number
  private hasBegun = false
  private readonly cursors: readonly StopAtDamageCursor[]
  private readonly merge: MergeIterator
  /** The partitions that the damage met so far may affect. */
  private readonly reach: DamagedRanges
  private readonly pacer: JobPacer

  /** @param others Further inputs beside the job's tables. */
  constructor(
    job: Pick<DigestPageJob, 'directory' | 'tables' | 'partitions' | 'bytesPerSecondMax'>,
    private readonly context: WorkerContext,
    others: readonly CellCursor[] = [],
  ) {
    const disk = new MeteredDisk(context.disk)
    const tables = job.tables.filter((ref) => hasAny(ref, job.partitions))
    this.cursors = openCursors(disk, job.directory, tables, 'doubling').map(
      (cursor) => new StopAtDamageCursor(cursor),
    )
    this.merge = new MergeIterator([...others, ...this.cursors])
    this.pacer = new JobPacer(context, disk, job.bytesPerSecondMax)
    this.reach = new DamagedRanges(disk, job.directory, tables)
    this.resumedMs = context.clock.monotonicMs()
  }

  /** Calls `visit` with the newest cell of each key above `afterKey`, until it returns false. */
  async visit(
    partition: number,
    afterKey: Buffer | undefined,
    visit: (cell: Buffer, at: number) => boolean,
  ): Promise<void> {
    const { merge, reach } = this
    if (reach.hides(partition)) return
    await this.goTo(partition, afterKey)
    while (!merge.ended && merge.partition === partition && visit(merge.buffer, merge.at)) {
      const passed = this.advance()
      if (passed !== undefined) await passed
    }
    for (const { damage } of this.cursors) if (damage !== undefined) await reach.note(damage)
  }

  /** Whether damage may have made the walk miss cells of a partition that it has visited. */
  isDamaged(partition: number): boolean {
    return this.reach.hides(partition)
  }

  /** Waits as long as the job's bandwidth limit requires. @returns the damage that was met. */
  async finish(): Promise<readonly TableDamage[]> {
    await this.pacer.pause()
    return this.reach.damages
  }

  async close(): Promise<void> {
    // These files were only read, so a failure to close them does not matter.
    await this.merge.close().catch(() => {})
  }

  /** Moves to the first cell after (`partition`, `afterKey`), which may be in a later partition. */
  private async goTo(partition: number, afterKey: Buffer | undefined): Promise<void> {
    const { merge } = this
    let passedBytes = 0
    while (this.hasBegun && afterKey === undefined && this.isWhole()) {
      if (merge.ended || merge.partition >= partition) return
      passedBytes += cellSize(merge.buffer, merge.at)
      if (passedBytes > PASS_BYTES_MAX) break
      await this.advance()
    }
    this.hasBegun = true
    await merge.seek({ partition, key: afterKey ?? NO_KEY })
    await this.pause()
  }

  /** @returns a promise only when the caller must wait before it reads the next cell. */
  private advance(): Promise<void> | undefined {
    const isReady = this.merge.advance()
    if (!isReady) return this.load()
    return this.pacer.tick() ? this.pause() : undefined
  }

  private async load(): Promise<void> {
    await this.merge.load()
    await this.pause()
  }

  private async pause(): Promise<void> {
    await this.pacer.pause()
    this.resumedMs = this.context.clock.monotonicMs()
  }

  /** Whether all inputs are free of damage so far. A damaged input yields no further cells. */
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

/**
 * A cursor that ends at damage instead of throwing, so that a merge can go on with its other
 * inputs. It keeps the error until the next `seek`.
 */
export class StopAtDamageCursor implements CellCursor {
  /** The damage at which the cursor ended. */
  damage: TableCorruption | undefined

  constructor(private readonly cursor: CellCursor) {}

  get ended(): boolean {
    return this.damage !== undefined || this.cursor.ended
  }

  get buffer(): Buffer {
    return this.cursor.buffer
  }

  get at(): number {
    return this.cursor.at
  }

  get partition(): number {
    return this.cursor.partition
  }

  async seek(after: Position | undefined): Promise<void> {
    this.damage = undefined
    try {
      await this.cursor.seek(after)
    } catch (error) {
      this.stopAt(error)
    }
  }

  advance(): boolean {
    try {
      return this.cursor.advance()
    } catch (error) {
      this.stopAt(error)
      return true
    }
  }

  async load(): Promise<void> {
    try {
      await this.cursor.load()
    } catch (error) {
      this.stopAt(error)
    }
  }

  close(): Promise<void> {
    return this.cursor.close()
  }

  private stopAt(error: unknown): void {
    const { table } = error as Partial<TableCorruption>
    if (systemCode(error) !== 'CASSIO_CORRUPT' || table === undefined) throw error
    this.damage = error as TableCorruption
  }
}

/** The partitions that may have cells in one damaged block. */
interface Reach extends PartitionRange {
  /** Partitions that were dropped from this table, so damage to their cells does not matter. */
  readonly hidden: PartitionSet | undefined
}

/** Finds the partitions that may have cells in damaged blocks that cursors have met. */
export class DamagedRanges {
  readonly damages: TableDamage[] = []
  private readonly reaches: Reach[] = []

  constructor(
    private readonly disk: Disk,
    private readonly directory: string,
    private readonly tables: readonly TableRef[],
  ) {}

  hides(partition: number): boolean {
    return this.reaches.some(
      ({ from, to, hidden }) => from <= partition && partition <= to && !hidden?.has(partition),
    )
  }

  /** Records damage, unless it is already recorded. @throws the disk's own errors. */
  async note(error: TableCorruption): Promise<void> {
    const { table, at, bytes } = error
    if (this.damages.some((known) => known.table === table && known.at === at)) return
    this.damages.push({ table, at, bytes, what: findingOf(error) })
    const { info, hidden } = this.tables.find((ref) => ref.info.number === table)!
    const path = `${this.directory}/${tableName(table)}`
    const [range] = await damagedPartitions(this.disk, path, info, [{ at, bytes }])
    if (range !== undefined) this.reaches.push({ ...range, hidden: PartitionSet.of(hidden) })
  }
}
