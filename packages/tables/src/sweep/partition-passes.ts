import {
  decodeHeader,
  GRACE_MS_MIN,
  KeyPart,
  type KeySpan,
  partAtOf,
  SWEEP_LIMITS,
  type SweepLimits,
  type SweepPage,
  SweepRule,
  type SweepSink,
  sweepTable,
  type Table,
  tablesSpan,
} from '@cassiopeia/cql'
import { tuningOf } from '@cassiopeia/env'
import {
  CELL_HEADER_BYTES,
  COLOCATED_TABLE_AT,
  cellKey,
  cellValue,
  isTombstone,
  readUint32,
  unpackCells,
} from '@cassiopeia/protocol'
import type { RangePage, ShortRange } from '@cassiopeia/storage'
import { ChangeWriter, type WritingPass } from './change-writer'
import type { KnownTables } from './known-tables'
import { type Pacer, SEARCH_SHARE } from './pacer'
import { MUTATION_MS, type SweepParts } from './sweep-parts'
import { mayJudge, type PassRecord, type SweepSchedule } from './sweep-schedule'
import { WorkShare } from './work-share'

/** Judging a page of this size takes about one slice of the `Pacer`. */
const PAGE_CELLS = 128
const PAGE_BYTES = 256 * 1024
/** The sweep counts as finding work for this long after its last change. */
const WORKING_MS = 5_000
const ONE_ZERO = Buffer.alloc(1)

/** A partition that needs a pass. */
export interface DuePartition {
  readonly partition: number
  readonly keyspaceId: number
  readonly schedule: SweepSchedule
  /** How many cells had arrived in the partition. All of them must be visible in the store. */
  readonly arrivals: number
}

interface Pass extends DuePartition, WritingPass, PassRecord {
  dueMs: number
  hasTables: boolean
  hasFailed: boolean
}

/** Passes over partitions, one after the other: reads their tables, and writes the changes. */
export class PartitionPasses {
  /** The cells that were read and changed since `begin`. */
  readonly tally = { read: 0, changed: 0 }
  private readonly writer: ChangeWriter
  private readonly limits: SweepLimits
  private readonly pageCells: number
  /** Passes that have read everything. They are recorded once their changes are written. */
  private ended: Pass[] = []
  private changedMs = Number.NEGATIVE_INFINITY
  private readonly share: WorkShare
  /** Since when the present pass has been wanted, by the monotonic clock. */
  private wantedMs = 0

  constructor(
    private readonly parts: SweepParts,
    private readonly tables: KnownTables,
    private readonly pacer: Pacer,
  ) {
    this.writer = new ChangeWriter(parts, pacer)
    this.share = new WorkShare(parts)
    const tuning = tuningOf(parts.ports)
    this.pageCells = tuning.threshold('sweep.page-cells', PAGE_CELLS, 1)
    this.limits = {
      rowBytes: tuning.threshold('sweep.row-bytes', SWEEP_LIMITS.rowBytes, 1),
      hashes: SWEEP_LIMITS.hashes,
      rivalBytes: tuning.threshold('sweep.rival-bytes', SWEEP_LIMITS.rivalBytes, 1024),
      rangeBytes: tuning.threshold('sweep.range-bytes', SWEEP_LIMITS.rangeBytes, 1),
    }
  }

  begin(): void {
    Object.assign(this.tally, { read: 0, changed: 0 })
    this.pacer.begin()
  }

  /**
   * Never rejects. The pass may be recorded only by a later call, or by `flush`.
   * @param isPile Whether reads are slow until the pass has ended. It then counts as overdue.
   */
  async pass(due: DuePartition, isPile = false): Promise<void> {
    const { repair, view, counters, settings, monotonicMs, onFailed } = this.parts
    const { partition, schedule } = due
    this.wantedMs = isPile ? Number.NEGATIVE_INFINITY : schedule.wantedMsOf(partition)
    const pass: Pass = {
      ...due,
      proofMs: mayJudge(repair.state, partition) ? repair.state.cutoffs.provenOf(partition) : 0,
      notBeforeMs: schedule.provenSinceMs(partition, monotonicMs()) + settings.respTimeoutMs,
      version: view().rowOf(partition).version,
      dueMs: Number.POSITIVE_INFINITY,
      hasTables: false,
      hasFailed: false,
    }
    try {
      await this.visitTables(pass)
    } catch (error) {
      pass.hasFailed = true
      if (!this.pacer.isClosed) onFailed(error as Error)
    }
    counters.sweepPasses += 1
    this.ended.push(pass)
    if (this.writer.isEmpty) await this.flush()
    await this.pace(1)
  }

  async flush(): Promise<void> {
    const { ended } = this
    this.ended = []
    if (!this.writer.isEmpty) await this.writer.flush()
    for (const pass of ended) pass.schedule.notePass(pass.partition, pass)
  }

  private async visitTables(pass: Pass): Promise<void> {
    const { keyspaceId, partition } = pass
    const { upper } = tablesSpan(keyspaceId)
    let lower: Buffer | undefined = tablesSpan(keyspaceId).lower
    while (lower !== undefined && !pass.hasFailed && !this.pacer.isClosed) {
      const range = { partition, lower, upper, cellsMax: 1, bytesMax: 1, keysOnly: true }
      const { cells, next, skipped } = await this.read(range)
      if (cells.length === 0) lower = next
      else {
        const number = readUint32(cells[0]!, CELL_HEADER_BYTES + COLOCATED_TABLE_AT)
        pass.hasTables = true
        const table = this.tables.meet(keyspaceId, number)
        if (table !== undefined && pass.proofMs === 0) pass.dueMs = 0
        else if (table !== undefined) await this.sweep(pass, table)
        lower = tablesSpan(keyspaceId, number + 1).lower
      }
      await this.pace(skipped)
    }
  }

  private async sweep(pass: Pass, table: Table): Promise<void> {
    const { stamper, ports, store, counters, schema, monotonicMs } = this.parts
    const batchesMs = await this.pacer.idle(this.parts.batches.heldAfterMs(table, pass.proofMs))
    const known = schema()
    const rule = new SweepRule({
      proofMs: pass.proofMs,
      passedMs: stamper.passedMs,
      leadMs: Math.max(0, stamper.reading.stampTimeMs - ports.clock.wallMs()),
      graceMs: Math.max(GRACE_MS_MIN, table.gcGraceSeconds * 1_000),
      completeMs: this.tables.completeMsOf(table.number),
      batchesMs,
      isDead: (column) => !table.columnsByNumber.has(column) && known.isDead(column),
    })
    const headers: [judged: Buffer, tombstone: Buffer][] = []
    const sink: SweepSink = {
      change: (judged, change) => {
        // A full disk takes only tombstones.
        if (store.diskFull && !isTombstone(change, 0)) pass.dueMs = 0
        else if (judged[partAtOf(judged)] === KeyPart.header) headers.push([judged, change])
        else this.writer.add(pass, rule, judged, change)
        this.tally.changed += 1
      },
      due: (proofMs) => {
        if (proofMs < pass.dueMs) pass.dueMs = proofMs
      },
    }
    const reading = sweepTable({ table, rule, sink, limits: this.limits })
    for (let step = reading.next(); step.done !== true; ) {
      const page = await this.readPage(pass.partition, step.value)
      const { changed } = this.tally
      step = reading.next(page)
      for (const [judged, tombstone] of headers.splice(0)) {
        if (await this.isComplete(pass, rule, judged))
          this.writer.add(pass, rule, judged, tombstone)
        else await this.complete(pass, judged)
      }
      if (this.tally.changed > changed) this.changedMs = monotonicMs()
      this.tally.read += page.cells.length
      counters.rowCellsRead += page.cells.length
      await this.pace(page.cells.length)
      if (pass.hasFailed || this.pacer.isClosed) return
    }
  }

  /** Whether all replicas have the change that a proven header lists, so that the header may go. */
  private async isComplete({ partition }: Pass, rule: SweepRule, cell: Buffer): Promise<boolean> {
    const header = decodeHeader(cellValue(cell, 0))
    const find = (cells: readonly Buffer[]) =>
      Promise.all(cells.map((each) => this.writer.headOf(partition, each)))
    const findProven = async (cells: readonly Buffer[]) =>
      (await find(cells)).map((found) => (found && rule.isProven(found) ? found : undefined))
    const lacking = await this.parts.conditions.rules.lacking(header, true, find, findProven)
    return lacking.length === 0
  }

  /** Completes a header's change. The next pass looks again, also if this fails. */
  private async complete(pass: Pass, header: Buffer): Promise<void> {
    const { conditions, monotonicMs, onFailed } = this.parts
    pass.dueMs = 0
    if (this.pacer.isClosed) return
    const settling = conditions.settle(Buffer.from(cellKey(header, 0)), monotonicMs() + MUTATION_MS)
    await this.pacer.idle(settling.catch(onFailed))
  }

  private async pace(cells: number): Promise<void> {
    if (this.writer.isDue) await this.flush()
    if (!this.pacer.isSpentAfter(cells)) return
    const isWorking = this.parts.monotonicMs() < this.changedMs + WORKING_MS
    await this.pacer.rest(isWorking ? this.share.of(this.wantedMs) : SEARCH_SHARE)
  }

  private readPage(partition: number, { lower, upper }: KeySpan): Promise<SweepPage> {
    const limits = { cellsMax: this.pageCells, bytesMax: PAGE_BYTES, withTombstones: true }
    return this.read({ partition, lower, upper, ...limits })
  }

  private read(range: ShortRange): Promise<SweepPage & { readonly skipped: number }> {
    return new Promise((resolve, reject) => {
      const sink = {
        onRange: (_token: number, page: RangePage) =>
          resolve({
            cells: unpackCells(Buffer.from(page.cells.subarray(0, page.bytes))),
            next: page.isComplete ? undefined : Buffer.concat([page.lastKey(), ONE_ZERO]),
            skipped: page.skipped,
          }),
        onRangeFailed: (_token: number, error: Error) => reject(error),
      }
      this.parts.store.readRange(range, sink, 0)
    })
  }
}
