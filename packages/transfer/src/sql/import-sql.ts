import { randomUUID } from 'node:crypto'
import { InFlightCalls } from '@cassiopeia/backup'
import type { ClientSql, SqlOptions } from '@cassiopeia/client'
import { type RetryClock, RetryPolicy } from '@cassiopeia/env'
import {
  asUnknown,
  CassioError,
  invalid,
  isTransient,
  type SqlSchemaAnswer,
  type SqlSchemaPlan,
  type SqlValue,
  tokenizeSql,
} from '@cassiopeia/protocol'
import { quoted } from '@cassiopeia/sql'
import type { OpenInput } from '../common/open-input'
import type { Progress } from '../common/progress'
import { BadLines } from '../formats/bad-lines'
import type { CheckpointFile } from '../import/checkpoint'
import { RowCopier } from './copy-rows'
import { type FileOptions, loadFile } from './load-file'
import { checkSize, type ImportPlan, planImport, sizeOf, type TablePlan } from './plan-import'
import { Staging, type StagingOrigin } from './staging'

export interface SqlImportOptions extends FileOptions {
  /** Whether an imported row replaces the existing rows that it conflicts with. */
  readonly replaces: boolean
  /** Whether to stop after the checks, without writing. */
  readonly isPlan: boolean
  readonly state: CheckpointFile | undefined
  readonly resumes: boolean
  /** The time limit of each write. */
  readonly timeoutMs: number
  readonly signal: AbortSignal
  readonly clock: RetryClock
  /** In the step 'read', `Progress.keys` counts bytes. In the step 'write' it counts rows. */
  onProgress(step: 'read' | 'write', progress: () => Progress): void
}

export interface SqlImportTotals {
  /** The tables of the file. */
  readonly tables: readonly Pick<TablePlan, 'name' | 'rows' | 'isNew'>[]
  /** The rows that this run has inserted. */
  readonly imported: number
  /** The rows that the cluster already had: imported by an earlier run, or equal to the file's. */
  readonly present: number
  /** The change of the schema; undefined if it needed none. */
  readonly schema: SqlSchemaPlan | undefined
  readonly remarks: readonly string[]
}

/** A node runs one statement at a time. A few writes keep it busy while earlier ones commit. */
const WRITES_IN_FLIGHT = 4

/**
 * Imports a file into SQL tables. The file is first loaded into an in-memory *staging* database, so
 * errors in the file are found before the first write.
 * @throws CassioError. After the first write the error has `applied: 'unknown'`, and a checkpoint
 * is saved in `options.state`.
 */
export function importSql(
  sql: ClientSql,
  input: OpenInput,
  options: SqlImportOptions,
): Promise<SqlImportTotals> {
  return new SqlImport(sql, input, options).run()
}

class SqlImport {
  private readonly request: SqlOptions
  private readonly retryPolicy: RetryPolicy
  private readonly inFlight: InFlightCalls
  private readonly remarks: string[] = []
  /** Rows sent or skipped so far, across all tables. Checkpoints refer to this count. */
  private position = 0
  private imported = 0
  private present = 0
  private bytes = 0

  constructor(
    private readonly sql: ClientSql,
    private readonly input: OpenInput,
    private readonly options: SqlImportOptions,
  ) {
    this.request = { timeoutMs: options.timeoutMs, signal: options.signal }
    this.retryPolicy = new RetryPolicy(options.clock, isTransient)
    this.inFlight = new InFlightCalls(this.retryPolicy, WRITES_IN_FLIGHT)
  }

  async run(): Promise<SqlImportTotals> {
    const { sql, request, options } = this
    const { state, isPlan } = options
    // Load the checkpoint even without --resume, for its `origin` (random seed and time). With it,
    // a rerun generates the same primary keys. Otherwise it would add the rows twice.
    const resumed = await state?.load().catch((error: unknown) => {
      if (options.resumes) throw error
      return undefined
    })
    const origin = (resumed?.origin as StagingOrigin) ?? { seed: randomUUID(), wallMs: Date.now() }
    const staging = new Staging(origin)
    const before = await sql.schema(request)
    const nextId = this.nextId.bind(this)
    const badLines = isPlan ? new BadLines() : undefined
    const loading = loadFile(staging, this.chunks(), {
      ...options,
      schema: before,
      nextId,
      badLines,
    })
    await (badLines?.report(loading) ?? loading)
    const plan = planImport(staging, before)
    if (plan.tables.length === 0)
      throw invalid('the file has no table', 'Check that it is the right one.')
    checkSize(plan, await sql.state(request))
    const schema = await this.changeSchema(plan, before)
    if (!isPlan) await this.copyAll(staging, plan, (options.resumes && resumed?.done) || 0)
    const tables = plan.tables.map(({ name, rows, isNew }) => ({ name, rows, isNew }))
    const remarks = [...options.warnings.remarks(), ...plan.remarks, ...this.remarks]
    return { tables, imported: this.imported, present: this.present, schema, remarks }
  }

  private async *chunks(): AsyncGenerator<Buffer> {
    const { input, options } = this
    for await (const chunk of input.chunks) {
      this.checkSignal()
      options.onProgress('read', () => {
        const bytes = input.bytesRead()
        return { keys: bytes, bytes, share: input.totalBytes && bytes / input.totalBytes }
      })
      yield chunk
    }
  }

  /** Finds a table's next id by a trial INSERT, as AUTOINCREMENT may be past the highest id. */
  private async nextId(
    table: string,
    insert: string,
    values: readonly SqlValue[],
  ): Promise<bigint> {
    const last = 'last_insert_rowid()'
    const { results } = this.options.isPlan
      ? await this.sql.write(`SELECT ifnull(max(rowid), 0) + 1 FROM ${quoted(table)}`, this.request)
      : await this.sql.write(
          [insert, values],
          `DELETE FROM ${quoted(table)} WHERE rowid = ${last} RETURNING rowid`,
          this.request,
        )
    return BigInt(results.at(-1)!.rows[0]![0] as number | bigint)
  }

  private async changeSchema(
    { additions }: ImportPlan,
    before: SqlSchemaAnswer,
  ): Promise<SqlSchemaPlan | undefined> {
    if (additions.length === 0) return undefined
    // The schema may have changed while the file was read. A change after this check is harmless:
    // `applySchema` removes no table unless it gets the option `drop`.
    const { sql: present } = await this.sql.schema(this.request)
    if (present !== before.sql) {
      throw invalid('the schema has changed meanwhile', 'Nothing was imported. Repeat the command.')
    }
    const isClosed = (tokenizeSql(present).at(-1)?.text ?? ';') === ';'
    const text = [
      present.trimEnd() + (isClosed ? '' : '\n;'),
      ...additions.map((statement) => statement + (/--[^\n]*$/.test(statement) ? '\n;' : ';')),
    ]
    const whole = `${text.join('\n').trimStart()}\n`
    try {
      return await this.sql[this.options.isPlan ? 'planSchema' : 'applySchema'](whole, this.request)
    } catch (error) {
      if (!(error instanceof CassioError) || error.code !== 'CASSIO_INVALID') throw error
      const advice = 'Create these tables in another form with --schema FILE, then import again.'
      throw invalid(`the tables of the file cannot be created: ${error.message}`, advice)
    }
  }

  /** @param done How many rows an earlier run has imported. */
  private async copyAll(staging: Staging, { tables }: ImportPlan, done: number): Promise<void> {
    const { inFlight, options } = this
    const total = tables.reduce((sum, { rows }) => sum + rows, 0)
    const checkpoint = () => ({ done: inFlight.doneUpTo, origin: staging.origin })
    await options.state?.begin({ done, origin: staging.origin })
    const onBatch = async () => {
      options.onProgress('write', () => {
        const keys = this.imported + this.present
        return { keys, bytes: this.bytes, share: keys / total }
      })
      await options.state?.update(checkpoint)
    }
    try {
      for (const table of tables) await this.copyTable(staging, table, done, onBatch)
      await inFlight.settled()
    } catch (error) {
      await options.state?.save(checkpoint())
      if (!(error instanceof CassioError)) throw error
      const [count, all] = [this.imported + this.present, total].map((n) => n.toLocaleString('en'))
      const message = `${error.message}; ${count} of ${all} rows were imported`
      throw asUnknown(error, { message })
    }
    await options.state?.remove()
  }

  private async copyTable(
    { db, origin }: Staging,
    table: TablePlan,
    done: number,
    onBatch: () => Promise<void>,
  ): Promise<void> {
    const { inFlight } = this
    const copier = new RowCopier(this.sql, table, this.options.replaces, this.request)
    const rowAt = (offset: number) => db.run(`${table.select} LIMIT 1 OFFSET ${offset}`)[0]
    let skipped = Math.min(table.rows, Math.max(0, done - this.position))
    if (skipped > 0 && !(await copier.has(rowAt(skipped - 1)!))) {
      // The table has been emptied or dropped since the earlier run.
      skipped = 0
      await this.options.state?.begin({ done: this.position, origin })
    }
    if (skipped === 0 && table.lastId !== null) await this.skipIds(copier, table, rowAt(0))
    this.position += skipped
    this.present += skipped
    const statement = db.prepare(`${table.select} LIMIT -1 OFFSET ${skipped}`)
    for (const rows of copier.batchesOf(statement.iterate())) {
      const first = this.position + 1
      this.position += rows.length
      await inFlight.untilMayStart(String(first))
      this.checkSignal()
      let isRepeated = false
      inFlight.start(String(first), first, 0, async () => {
        // A retry may find rows that the first attempt wrote, so it counts all rows as imported.
        const isFirstAttempt = !isRepeated
        isRepeated = true
        const found = await copier.copy(rows)
        this.retryPolicy.succeeded()
        this.present += isFirstAttempt ? found : 0
        this.imported += rows.length - (isFirstAttempt ? found : 0)
        this.bytes += rows.reduce((sum, row) => sum + sizeOf(row), 0)
      })
      inFlight.skip(this.position)
      await onBatch()
    }
    statement.free()
  }

  /**
   * Advances AUTOINCREMENT past `lastId`, so that ids of the file's deleted rows are not reused.
   */
  private async skipIds(
    copier: RowCopier,
    { name, isNew, lastId }: TablePlan,
    sample: readonly SqlValue[] | undefined,
  ): Promise<void> {
    try {
      if (sample !== undefined) return await copier.skipIds(lastId, sample)
    } catch (error) {
      if ((error as CassioError).code !== 'CASSIO_INVALID') throw error
      // The sample row already exists, so an earlier run has advanced the counter.
      if (!isNew && (await copier.has(sample!))) return
    }
    this.remarks.push(
      `New rows of ${name} may get numbers up to ${lastId}, which deleted rows had.`,
    )
  }

  private checkSignal(): void {
    if (this.options.signal.aborted) throw new CassioError('CASSIO_ABORTED', 'interrupted')
  }
}
