/**
 * Imports or verifies the tables of a plan. The ring is cut into pieces, a few of which are worked
 * on at a time. An import takes each piece of each table through these steps:
 *
 * 1. `copy-range.ts` writes all records, without reading the cluster. Counters skip this step.
 * 2. If the table has lists or counters, `compare-range.ts` compares them, and mends those that
 *    differ. Their writes are not idempotent, so only reading tells whether they are right.
 *
 * The checkpoint has the step and a token for each piece. Both steps may be repeated from any
 * token, so a checkpoint may lag. Memory is bounded by the pages of the pieces in progress.
 */
import { type CqlPorts, type CqlSession, loadClient } from '@cassiopeia/cql'
import { forEachLimited } from '@cassiopeia/env'
import { invalid } from '@cassiopeia/protocol'
import type { Progress } from '../common/progress'
import { compareRange } from './compare-range'
import { copyRange } from './copy-range'
import { recordFinished } from './finished-imports'
import type { ImportPlan, PlannedTable } from './plan-import'
import { readKeyspace } from './read-schema'
import { RecordWrites } from './record-writes'
import { isList, RecordReader } from './records'
import { RequestWindow } from './request-window'
import { SafeRepair } from './safe-repair'
import type { Goal } from './settle-records'
import type { RowFinding, TableJob } from './table-job'
import { type Page, type Side, TableSide, type TokenRange } from './table-side'

export interface CassandraCheckpoint {
  readonly version: 1
  /** See `tableIdsOf`. The checkpoint is void once one of the tables has been dropped. */
  readonly tableIds: string
  readonly pieceCount: number
  readonly totals: CassandraTotals
  /** By table and piece: how many steps are done, and the token from which the next continues. */
  readonly tables: readonly (readonly [name: string, pieces: readonly PieceState[]])[]
}

type PieceState = readonly [steps: number, token?: string]

export interface CassandraTotals {
  /** Rows that were copied or compared. The static columns of a CQL partition count as a row. */
  rows: number
  bytes: number
  /** Rows without values. Their TTL is unknown. */
  keyOnlyRows: number
  mended: number
  findings: number
}

export interface CassandraRunOptions {
  readonly ports: CqlPorts
  readonly source: Side
  readonly target: Side
  readonly goal: Goal
  readonly signal: AbortSignal
  /** How many ranges are read at a time. */
  readonly concurrency?: number | undefined
  readonly resumeFrom?: CassandraCheckpoint | undefined
  /** Called about once a second, and when the run ends early. Calls do not overlap. */
  save?(checkpoint: CassandraCheckpoint): Promise<void>
  onProgress?(progress: () => Progress): void
  onFinding(finding: RowFinding): Promise<void>
}

const CONCURRENCY_DEFAULT = 4
const REQUESTS_PER_RANGE = 32
/** Cassandra splits a range by its replicas, so a larger ring needs more pieces for short reads. */
const PIECES_PER_NODE = 8
const PIECES_MAX = 1_024
const SAVE_EVERY_MS = 1_000
/** Nodes may be replaced during a long import. */
const DISCOVER_EVERY_MS = 60_000
/** If the cluster refuses more rows than this, the cause is not in the rows. */
const REFUSALS_MAX = 1_000
const RING_SIZE = 2n ** 64n
const TOKEN_MIN = -(2n ** 63n)

/** Identifies the cluster's tables that a plan fills. A table gets a new id when it is created. */
export async function tableIdsOf(target: CqlSession, plan: ImportPlan): Promise<string> {
  const present = (await readKeyspace(target, plan.into))?.tables ?? []
  const idOf = ({ table }: PlannedTable) => present.find(({ name }) => name === table.name)?.row.id
  return plan.tables.map(idOf).join()
}

export class CassandraRun {
  readonly totals: CassandraTotals
  private readonly hasTokens: boolean
  private readonly pieceCount: number
  private readonly states: Map<string, PieceState[]>
  private readonly stop = new AbortController()
  private readonly requests: RequestWindow
  private readonly concurrency: number
  private tableIds = ''
  private refusals = 0
  private savedMs: number
  private discoveredMs: number
  private isSaving = false

  constructor(
    private readonly plan: ImportPlan,
    private readonly options: CassandraRunOptions,
  ) {
    const { resumeFrom, ports } = options
    const pieceCount = Math.min(PIECES_PER_NODE * plan.source.nodes.length, PIECES_MAX)
    this.hasTokens = plan.source.partitioner === loadClient().MURMUR3
    this.pieceCount = resumeFrom?.pieceCount ?? (this.hasTokens ? pieceCount : 1)
    const none = { rows: 0, bytes: 0, keyOnlyRows: 0, mended: 0, findings: 0 }
    this.totals = { ...none, ...resumeFrom?.totals }
    this.states = new Map(resumeFrom?.tables.map(([name, pieces]) => [name, [...pieces]]))
    this.concurrency = options.concurrency ?? CONCURRENCY_DEFAULT
    const requestsMax = this.concurrency * REQUESTS_PER_RANGE
    this.requests = new RequestWindow(ports.clock, this.concurrency, requestsMax)
    this.savedMs = ports.clock.monotonicMs()
    this.discoveredMs = this.savedMs
  }

  /** Creates the keyspace, types, tables and indexes that the cluster lacks. */
  async createSchema(): Promise<void> {
    const { target, signal } = this.options
    for (const text of this.plan.statements) {
      if (!signal.aborted) await target.session.query(text, [], { isIdempotent: true })
    }
  }

  /** @returns false if the signal has ended the run early. */
  async run(): Promise<boolean> {
    const { save, target } = this.options
    if (save !== undefined) {
      if (this.plan.newTables.length > 0) await target.session.awaitSchemaAgreement()
      this.tableIds = await tableIdsOf(target.session, this.plan)
    }
    const signal = AbortSignal.any([this.options.signal, this.stop.signal])
    const work = ([job, piece]: [TableJob, number]) =>
      this.runPiece(job, piece).catch((error: unknown) => {
        // The other pieces stop too, and their errors are only consequences.
        if (!signal.aborted) this.stop.abort(error)
      })
    await forEachLimited(this.pieces(signal), this.concurrency, work, () => signal.aborted)
    if (!signal.aborted) return true
    await save?.(this.checkpoint())
    if (this.stop.signal.aborted) throw this.stop.signal.reason
    return false
  }

  /** Lets later plans for these tables have the gap 'again'. Call it after a complete import. */
  recordFinished(): Promise<void> {
    const names = this.plan.tables.map(({ table }) => table.name)
    return recordFinished(this.options.target.session, this.plan.into, names)
  }

  private *pieces(signal: AbortSignal): Generator<[TableJob, number]> {
    for (const planned of this.plan.tables) {
      const job = this.jobOf(planned, signal)
      for (let piece = 0; piece < this.pieceCount; piece++) yield [job, piece]
    }
  }

  private jobOf(planned: PlannedTable, signal: AbortSignal): TableJob {
    const { table, hasMarkers, hasElementTimes } = planned
    const { ports, source, target } = this.options
    const { keyspace, into } = this.plan
    const sourceReader = new RecordReader(table, keyspace, hasElementTimes)
    const writes = new RecordWrites(table)
    return {
      ports,
      table,
      hasMarkers,
      source: new TableSide(ports, source, sourceReader, signal),
      target: new TableSide(ports, target, new RecordReader(table, into, true), signal),
      writes,
      safeRepair: new SafeRepair(writes, planned.graceSeconds),
      requests: this.requests,
      signal,
      report: (finding) => this.report(finding),
      onMended: () => void this.totals.mended++,
    }
  }

  private async runPiece(job: TableJob, piece: number): Promise<void> {
    const { table, signal } = job
    const states = this.states.get(table.name) ?? []
    this.states.set(table.name, states)
    states[piece] ??= [0]
    for (const [index, step] of this.stepsOf(job).entries()) {
      const [done, token] = states[piece]
      if (index < done) continue
      const range = this.rangeOf(piece, token)
      const count = (page: Page) => index === 0 && this.count(page)
      const reach = (next: bigint | undefined) => {
        if (range !== undefined && next !== undefined) states[piece] = [index, String(next)]
        return this.onAdvance()
      }
      if (step === 'copy') {
        await copyRange(job, range, (page) => {
          count(page)
          return reach(page.records.at(-1)?.token)
        })
      } else {
        await compareRange(job, this.options.goal, range, { onPage: count, onSettled: reach })
      }
      if (signal.aborted) return
      states[piece] = [index + 1]
      await this.onAdvance()
    }
  }

  private stepsOf({ table }: Pick<PlannedTable, 'table'>): readonly ('copy' | 'compare')[] {
    if (this.options.goal !== 'import' || table.hasCounters) return ['compare']
    return table.columns.some(isList) ? ['copy', 'compare'] : ['copy']
  }

  private rangeOf(piece: number, from?: string): TokenRange | undefined {
    if (!this.hasTokens) return undefined
    const start = (at: number) => TOKEN_MIN + (RING_SIZE * BigInt(at)) / BigInt(this.pieceCount)
    return { first: from === undefined ? start(piece) : BigInt(from), last: start(piece + 1) - 1n }
  }

  private count({ records, bytes }: Page): void {
    const { totals } = this
    totals.rows += records.length
    totals.bytes += bytes
    for (const { columns } of records) if (columns.length === 0) totals.keyOnlyRows++
    this.options.onProgress?.(() => ({
      keys: totals.rows,
      bytes: totals.bytes,
      share: this.share(),
    }))
  }

  /** The fraction of all tables' tokens that is done. The sizes of tables are unknown. */
  private share(): number {
    const pieceSize = Number(RING_SIZE) / this.pieceCount
    let sum = 0
    for (const planned of this.plan.tables) {
      const stepCount = this.stepsOf(planned).length
      for (const [piece, [done, token]] of (this.states.get(planned.table.name) ?? []).entries()) {
        const passed = token === undefined ? 0n : BigInt(token) - this.rangeOf(piece)!.first
        sum += (done + Number(passed) / pieceSize) / stepCount
      }
    }
    return sum / (this.pieceCount * this.plan.tables.length)
  }

  private async report(finding: RowFinding): Promise<void> {
    this.totals.findings++
    await this.options.onFinding(finding)
    if (finding.kind !== 'refused' || ++this.refusals <= REFUSALS_MAX) return
    throw invalid(`the cluster has refused over ${REFUSALS_MAX} rows; the last: ${finding.reason}`)
  }

  private async onAdvance(): Promise<void> {
    const { ports, source, target, save } = this.options
    const nowMs = ports.clock.monotonicMs()
    if (nowMs - this.discoveredMs > DISCOVER_EVERY_MS) {
      this.discoveredMs = nowMs
      // After a failure the known nodes stay in use.
      for (const { session } of [source, target]) session.discover().catch(() => {})
    }
    if (save === undefined || this.isSaving || nowMs - this.savedMs < SAVE_EVERY_MS) return
    this.savedMs = nowMs
    this.isSaving = true
    await save(this.checkpoint()).finally(() => {
      this.isSaving = false
    })
  }

  private checkpoint(): CassandraCheckpoint {
    const tables = [...this.states].map(([name, pieces]) => [name, [...pieces]] as const)
    const { tableIds, pieceCount } = this
    return { version: 1, tableIds, pieceCount, totals: { ...this.totals }, tables }
  }
}
