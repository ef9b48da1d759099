import { tableSpan, tombstoneFor } from '@cassiopeia/cql'
import { leadingMember, partitionsFrom, stampAbove } from '@cassiopeia/kv'
import {
  CELL_STAMP_AT,
  ConsistencyLevel,
  cellKey,
  cellKeyLength,
  compareStamps,
  isTombstone,
  keyspaceAt,
  keyspaceNumber,
} from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { Pacer } from './pacer'
import { MUTATION_MS, type SweepParts } from './sweep-parts'
import { WorkShare } from './work-share'

/** One step reads at most this many cells, bytes of keys, and partitions with live cells. */
const STEP_CELLS = 2_048
const STEP_BYTES = 512 * 1024
/** A step writes one mutation for each of its partitions, all at the same time. */
export const STEP_PARTITIONS = 64
/** A table is searched again after this time, for writes that were under way when it died. */
const AGAIN_MS = 15_000
/** Partitions whose tombstones were refused are tried again after this time. */
const RETRY_MS = 2_000

interface DeadTable {
  readonly keyspaceId: number
  readonly number: number
  dueMs: number
  /** The partitions that the last search has left, because of a failure. Undefined: all. */
  left: ReadonlySet<number> | undefined
  isLastSearch: boolean
}

/** The tombstones for the next cells of a table, by partition. Each has the stamp of its cell. */
interface Step {
  readonly tombstones: Map<number, Buffer[]>
  /** The last cell that was read; undefined at the table's end. */
  last: { readonly partition: number; readonly key: Buffer } | undefined
}

/**
 * Removes the cells of dropped and truncated tables, in the partitions whose first live replica
 * this node is. No reader asks for a dead table's number again. So the tombstones get new stamps
 * and need no proof, and this works during moves, while a replica is down, and on a full disk.
 *
 * A later write to a dead number, or a cell that only other replicas had, comes to this replica by
 * repair. The next pass over its partition finds the number, and adds the table here again.
 */
export class DeadTables {
  /** Since when the tombstones of some table are refused, by the monotonic clock. */
  failingSinceMs: number = Number.POSITIVE_INFINITY
  private readonly tables = new Map<number, DeadTable>()
  private readonly pacer: Pacer
  private readonly share: WorkShare
  private running: Promise<void> | undefined

  constructor(private readonly parts: SweepParts) {
    this.pacer = new Pacer(parts.ports.timers, parts.monotonicMs, parts.counters)
    this.share = new WorkShare(parts)
  }

  add(keyspaceId: number, number: number): void {
    const known = this.tables.get(number)
    // A search that is under way may have passed the cell already.
    if (known !== undefined) known.isLastSearch = false
    else {
      const dueMs = Number.NEGATIVE_INFINITY
      this.tables.set(number, { keyspaceId, number, dueMs, left: undefined, isLastSearch: false })
    }
  }

  tick(): void {
    if (this.running !== undefined || this.tables.size === 0) return
    this.running = this.searchAll().then(() => {
      this.running = undefined
    })
  }

  async close(): Promise<void> {
    this.pacer.close()
    await this.running
  }

  private async searchAll(): Promise<void> {
    const { monotonicMs, onFailed } = this.parts
    for (const table of [...this.tables.values()]) {
      if (table.dueMs > monotonicMs()) continue
      const wasLast = table.isLastSearch
      if (table.left === undefined) table.isLastSearch = true
      const wasWhole = table.left === undefined
      const partitions = this.partitionsOf(table)
      const left = await this.search(table, partitions).catch((error: Error) => {
        if (!this.pacer.isClosed) onFailed(error)
        return new Set(partitions)
      })
      table.left = left.size > 0 ? left : undefined
      table.dueMs = monotonicMs() + (left.size > 0 ? RETRY_MS : AGAIN_MS)
      const isDone = wasLast && wasWhole && table.isLastSearch && left.size === 0
      if (isDone) this.tables.delete(table.number)
    }
    const isFailing = [...this.tables.values()].some(({ left }) => left !== undefined)
    const sinceMs = Math.min(this.failingSinceMs, monotonicMs())
    this.failingSinceMs = isFailing ? sinceMs : Number.POSITIVE_INFINITY
  }

  private partitionsOf({ keyspaceId, left }: DeadTable): number[] {
    const view = this.parts.view()
    const number = keyspaceNumber(keyspaceId)
    // A purge removes all cells of its keyspace.
    if (number > 0 && keyspaceAt(view.map, number)?.id !== keyspaceId) return []
    const { partitionCount } = view.table
    return partitionsFrom(number * partitionCount, partitionCount).filter(
      (partition) =>
        left?.has(partition) !== false && leadingMember(view, partition) === view.ownIndex,
    )
  }

  /** @returns the partitions in which cells may be left. */
  private async search(table: DeadTable, all: readonly number[]): Promise<Set<number>> {
    const { pacer } = this
    const failed = new Set<number>()
    let partitions = all
    let afterKey: Buffer | undefined
    const begunMs = this.parts.monotonicMs()
    pacer.begin()
    while (partitions.length > 0 && !pacer.isClosed) {
      const { tombstones, last } = await this.read(table, partitions, afterKey)
      const writes = [...tombstones].map(([partition, cells]) =>
        this.write(partition, cells).catch((error: Error) => {
          failed.add(partition)
          if (!pacer.isClosed) this.parts.onFailed(error)
        }),
      )
      await pacer.idle(Promise.all(writes))
      if (last === undefined) break
      partitions = partitions.filter((each) => each >= last.partition && !failed.has(each))
      afterKey = partitions[0] === last.partition ? last.key : undefined
      await pacer.rest(this.parts.store.isDiskLow ? 1 : this.share.of(begunMs))
    }
    return failed
  }

  private async read(
    { keyspaceId, number }: DeadTable,
    partitions: readonly number[],
    afterKey: Buffer | undefined,
  ): Promise<Step> {
    const step: Step = { tombstones: new Map(), last: undefined }
    const { tombstones } = step
    const { lower, upper } = tableSpan({ keyspaceId, number })
    const range = { partitions, lower, upper, afterKey, withoutValues: true, skipsDamage: true }
    let [cells, bytes] = [0, 0]
    await this.parts.store.scanRange(range, (cell, at, partition) => {
      if (!isTombstone(cell, at)) {
        if (!tombstones.has(partition)) tombstones.set(partition, [])
        tombstones.get(partition)!.push(tombstoneFor(cell, at))
        bytes += cellKeyLength(cell, at)
      }
      cells += 1
      const isFull = cells >= STEP_CELLS || bytes >= STEP_BYTES
      if (!isFull && tombstones.size < STEP_PARTITIONS) return Visit.next
      step.last = { partition, key: Buffer.from(cellKey(cell, at)) }
      return Visit.stop
    })
    return step
  }

  private async write(partition: number, tombstones: readonly Buffer[]): Promise<void> {
    const { stamper, partitions, counters, monotonicMs } = this.parts
    const newest = tombstones.reduce((a, b) =>
      compareStamps(a, CELL_STAMP_AT, b, CELL_STAMP_AT) < 0 ? b : a,
    )
    const stamp = await stampAbove(stamper, newest)
    for (const cell of tombstones) cell.set(stamp, CELL_STAMP_AT)
    const deadlineMs = monotonicMs() + MUTATION_MS
    await partitions.mutate(partition, tombstones, ConsistencyLevel.LOCAL_QUORUM, deadlineMs)
    counters.deadTableCells += tombstones.length
  }
}
