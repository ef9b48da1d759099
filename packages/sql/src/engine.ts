import { sleep } from '@cassiopeia/env'
import {
  asciiUpper,
  CassioError,
  cellKey,
  invalid,
  type SqlAccess,
  type SqlEvent,
  type SqlQueryAnswer,
  type SqlQueryParams,
  type SqlResumeParams,
  type SqlSchemaAnswer,
  type SqlSchemaParams,
  type SqlSchemaPlan,
  type SqlState,
  type SqlSubscribeParams,
  type SqlTableEvent,
  type SqlTerms,
  type SqlWriteAnswer,
  type SqlWriteParams,
  unpackCells,
} from '@cassiopeia/protocol'
import { mayReadSchema, mayReadTable, requireAccess } from './access'
import type { SqlSubscription } from './live/listeners'
import { SQL_DEFAULTS, type SqlLimits, type SqlOptions } from './options'
import type { SqlPorts, SqlStore } from './ports'
import { prefixOf } from './rows'
import { infoOf, statementsOf } from './schema/schema'
import { sqliteOpener } from './sqlite/sqlite-database'
import { hideMissing, withOnlyReferencesTo } from './statements/hidden-names'
import { checkStatement, keyTablesOf, limitOf, timeoutOf } from './statements/requests'
import { budgetOf, type Deadline, type Statements } from './statements/statements'
import { ViewManager, type ViewRequirement } from './view-manager'
import { applyChange, planChange } from './writes/schema-changes'
import { formatSeen, parseAfter, showsWrite } from './writes/seen'
import { Writer } from './writes/writer'

const STATEMENTS_MAX = 10_000

/**
 * Runs queries, writes and subscriptions on a view: a local SQLite copy of the cluster's tables.
 * The view begins to load when the engine is created, and stays current until `close`. Statements
 * run on the calling thread.
 *
 * Requests are validated here, so they may come straight from the wire. An undefined `access`
 * allows everything. All failures are CassioErrors: CASSIO_INVALID for wrong SQL and violated
 * constraints, CASSIO_FORBIDDEN, CASSIO_TIMEOUT, CASSIO_REFUSED for a size limit, and the store's
 * errors. Listeners are called synchronously, the first time before the promise resolves. Listeners
 * share event objects, and must not change them.
 */
export class SqlEngine {
  private readonly manager: ViewManager
  private readonly writer: Writer

  /** @param sqlite The result of `readSqliteBinary` of packages/env. */
  constructor(store: SqlStore, sqlite: Uint8Array, ports: SqlPorts, options: SqlOptions = {}) {
    const limits = { ...SQL_DEFAULTS }
    for (const name of Object.keys(limits) as (keyof SqlLimits)[]) {
      limits[name] = options[name] ?? limits[name]
    }
    this.manager = new ViewManager(store, sqliteOpener(sqlite, ports), ports, limits, options)
    this.writer = new Writer(this.manager)
  }

  /** The memory that counts towards `bytesMax`. */
  get tableBytes(): number {
    return this.manager.view.bytes
  }

  /** Why the engine has ended. All requests fail with this; make a new engine to try again. */
  get error(): Error | undefined {
    return this.manager.view.error
  }

  /** The view has every write acknowledged more than this many ms ago. May be Infinity. */
  get staleMs(): number {
    const { view } = this.manager
    return view.ageMs(view.state.currentMs)
  }

  /**
   * Resolves when the view has loaded all rows, including those of `tables`, which maps table names
   * to key prefixes. Requests wait for this by themselves.
   */
  async ready(timeoutMs?: number, tables?: SqlTerms['tables']): Promise<void> {
    await this.manager.whenReady(this.requirementOf({ timeoutMs, tables }, undefined), () => {})
  }

  async query(params: SqlQueryParams, access?: SqlAccess): Promise<SqlQueryAnswer> {
    checkStatement(params)
    const requirement = this.requirementOf(params, access)
    return this.manager.whenReady(requirement, (statements) =>
      this.run(statements, params, requirement, access),
    )
  }

  /**
   * Like `query`, but it does not wait, not even for the writes that `params.after` names.
   * @throws CassioError CASSIO_UNAVAILABLE while the view is being filled.
   */
  queryNow(params: SqlQueryParams, access?: SqlAccess): SqlQueryAnswer {
    checkStatement(params)
    const requirement = this.requirementOf(params, access)
    const statements = this.manager.readyFor(requirement.tables)
    if (statements !== undefined) return this.run(statements, params, requirement, access)
    const advice = 'Wait for `ready()`, then try again.'
    throw new CassioError('CASSIO_UNAVAILABLE', 'the view is being filled', { advice })
  }

  /**
   * `terms.after` names earlier writes by their tokens. Returns the keys of each such write that
   * the view may lack. A write's list is empty if its token names no key that the caller may read.
   */
  async unproven(terms: SqlTerms, access?: SqlAccess): Promise<string[][]> {
    const { deadline, after } = this.requirementOf(terms, access)
    return this.manager.whenReady({ tables: [], deadline }, ({ view }) =>
      after.filter((seen) => !showsWrite(view, seen)).map(({ keys }) => keys.map(([name]) => name)),
    )
  }

  /** Returns the keys of those `cells` that may be newer than the view's version of the key. */
  async lacking(params: { readonly cells: Buffer; readonly timeoutMs: number }): Promise<Buffer[]> {
    return this.manager.whenReady({ tables: [], deadline: this.deadlineOf(params) }, ({ view }) =>
      unpackCells(params.cells).flatMap((cell) => (view.lacks(cell) ? [cellKey(cell, 0)] : [])),
    )
  }

  /**
   * Rereads keys from the store, for changes that its watch may not report. Resolves when the view
   * is current and shows the results.
   */
  async reread(params: { readonly keys: Buffer[]; readonly timeoutMs: number }): Promise<void> {
    const { manager } = this
    const deadline = this.deadlineOf(params)
    const current = () => ({ tables: [], deadline, currentMs: this.nowMs() })
    // Catch up first: a late, older version from the watch could undo a delete that a read found.
    await manager.whenReady(current(), ({ view }) => view.reread(params.keys))
    if (params.keys.length === 0) return
    // Let the clock advance, or the view could count as current before the reads are done.
    await sleep(manager.ports.timers, 1)
    await manager.whenReady(current(), () => {})
  }

  /** Commits, then waits until the view shows the write, but not beyond the deadline. */
  async write(params: SqlWriteParams, access?: SqlAccess): Promise<SqlWriteAnswer> {
    const statements = params?.statements
    if (!Array.isArray(statements) || statements.length > STATEMENTS_MAX) {
      throw invalid(`a write needs a list of up to ${STATEMENTS_MAX} statements`)
    }
    for (const statement of statements) checkStatement(statement)
    const { tables, deadline, after } = this.requirementOf(params, access)
    if (after.length > 0) await this.manager.whenReady({ tables, deadline, after }, () => {})
    return this.writer.write({ statements, tables, deadline, access }).catch((error) => {
      throw hideMissing(error, access)
    })
  }

  async subscribe(
    params: SqlSubscribeParams,
    listener: (event: SqlEvent) => void,
    access?: SqlAccess,
  ): Promise<SqlSubscription> {
    checkStatement(params)
    const { manager } = this
    const requirement = this.requirementOf(params, access)
    return manager.whenReady(requirement, (statements) =>
      asCaller(access, () =>
        manager.subscriptions.subscribe(statements, params, { ...requirement, access }, listener),
      ),
    )
  }

  /** Resumes a subscription. Returns undefined if its id is unknown, or `from` is too old. */
  resume(
    params: SqlResumeParams,
    listener: (event: SqlEvent) => void,
    access?: SqlAccess,
  ): SqlSubscription | undefined {
    return this.manager.subscriptions.resume(params, listener, access)
  }

  /** Reports the primary keys of the rows of a table that change from now on. */
  async followTable(
    table: string,
    listener: (event: SqlTableEvent) => void,
    access?: SqlAccess,
  ): Promise<SqlSubscription> {
    const { manager } = this
    return manager.whenReady(this.requirementOf({}, access), ({ view }) => {
      const names = [...view.tables.schema.tables.keys()]
      const name = names.find((each) => asciiUpper(each) === asciiUpper(String(table)))
      if (name === undefined || !(mayReadSchema(access) || mayReadTable(access, name))) {
        throw hideMissing(invalid(`no such table: ${table}`), access)
      }
      requireAccess(access, 'read', [prefixOf(name)])
      manager.oversized.check(name)
      return manager.feeds.follow(name, listener, access)
    })
  }

  async schema(access?: SqlAccess, terms: SqlTerms = {}): Promise<SqlSchemaAnswer> {
    return this.manager.whenReady(this.requirementOf(terms, access), ({ view }) => {
      const { sql, tables } = view.tables.schema
      if (mayReadSchema(access)) {
        return { sql, tables: [...tables.values()].map(infoOf) }
      }
      const own = [...tables.values()].filter(({ name }) => mayReadTable(access, name))
      const statements = own
        .flatMap(statementsOf)
        .map((statement) => `${withOnlyReferencesTo(own, statement)};\n`)
      return { sql: statements.join(''), tables: own.map(infoOf) }
    })
  }

  /** Needs permission to read `sql/.schema` and each table that gets a new column or index. */
  async planSchema(params: SqlSchemaParams, access?: SqlAccess): Promise<SqlSchemaPlan> {
    return (await planChange(this.manager, params, access, this.deadlineOf(params))).plan
  }

  /**
   * Needs the permissions of `planSchema`, and permission to write `sql/.schema` and each table
   * that is dropped or loses a column.
   */
  async applySchema(params: SqlSchemaParams, access?: SqlAccess): Promise<SqlSchemaPlan> {
    const { manager } = this
    if (this.error !== undefined) throw this.error
    const deadline = this.deadlineOf(params)
    const { plan, seen } = await applyChange(manager, params, access, deadline)
    await manager.untilSeen(seen, deadline)
    // If the change has made a table exceed the memory limit, a new view is being filled. Wait.
    await manager.whenReady({ tables: [], deadline }, () => {}).catch(() => {})
    return { ...plan, seen: formatSeen(seen) }
  }

  /** The state of the view. Lists only the tables that the caller may read. */
  state(access?: SqlAccess): SqlState {
    const { view, oversized, limits, subscriptions } = this.manager
    const problem = this.manager.problemFor(mayReadSchema(access))
    const isReady = view.state.isComplete
    const names = new Set([...view.tables.names, ...oversized.tables.keys()])
    const tables = [...names]
      .filter((name) => mayReadTable(access, name))
      .map((name) => {
        const size = oversized.tables.get(name)
        const refusal = size && { rows: size.rows, bytes: size.storedBytes, isRefused: true }
        return { ...view.tables.stateOf(name), ...refusal }
      })
    return {
      isReady,
      ...(isReady && { staleMs: this.staleMs }),
      bytes: view.bytes,
      bytesMax: limits.bytesMax,
      heapBytes: view.db.heapBytes,
      subscriptions: subscriptions.size,
      tables,
      ...(problem !== undefined && { problem }),
    }
  }

  close(): void {
    this.manager.view.close(new CassioError('CASSIO_CLOSED', 'the SQL view has been closed'))
  }

  private run(
    statements: Statements,
    params: SqlQueryParams,
    { tables, deadline }: ViewRequirement,
    access: SqlAccess | undefined,
  ): SqlQueryAnswer {
    const { view, limits } = this.manager
    const { resultRowsMax, resultBytesMax } = limits
    const budget = budgetOf(
      limitOf('rowsMax', params.rowsMax, resultRowsMax, resultRowsMax),
      limitOf('bytesMax', params.bytesMax, resultBytesMax, resultBytesMax),
    )
    const states = [view.state, ...tables.map(([, prefix]) => view.keyTable(prefix).state)]
    const staleMs = view.ageMs(Math.min(...states.map(({ currentMs }) => currentMs)))
    const startMs = this.nowMs()
    const { columns, rows } = asCaller(access, () =>
      statements.guarded(deadline, () =>
        statements.run(params, { tables, access, mayWrite: false }, budget),
      ),
    )
    return { columns, rows, tookMs: this.nowMs() - startMs, staleMs }
  }

  private requirementOf(
    terms: SqlTerms,
    access: SqlAccess | undefined,
  ): ViewRequirement & Required<Pick<ViewRequirement, 'after'>> {
    const tables = keyTablesOf(terms)
    const prefixes = tables.map(([, prefix]) => prefix)
    requireAccess(access, 'read', prefixes)
    return { tables, deadline: this.deadlineOf(terms), after: parseAfter(terms.after, access) }
  }

  private deadlineOf(terms: Pick<SqlTerms, 'timeoutMs'>): Deadline {
    const timeoutMs = timeoutOf(terms, this.manager.limits.timeoutMs)
    return { endMs: this.nowMs() + timeoutMs, timeoutMs }
  }

  private nowMs(): number {
    return this.manager.ports.clock.monotonicMs()
  }
}

function asCaller<Result>(access: SqlAccess | undefined, run: () => Result): Result {
  try {
    return run()
  } catch (error) {
    throw hideMissing(error, access)
  }
}
