import type { Timer } from '@cassiopeia/env'
import {
  invalid,
  type SqlAccess,
  type SqlEvent,
  type SqlResumeParams,
  type SqlSubscribeParams,
} from '@cassiopeia/protocol'
import { formatKibOrMib, refused } from '../errors'
import { fingerprint } from '../rows'
import { bindValues, type KeyTableNames } from '../statements/requests'
import { budgetOf, type Deadline, resultTooLarge, type Statements } from '../statements/statements'
import type { RowChange } from '../view/tables'
import type { ViewOwner } from '../view/view'
import { Listeners, type SqlSubscription } from './listeners'
import { LiveQuery, type QueryInstance } from './live-query'
import { LiveResult } from './live-result'

export interface SubscriptionsOwner extends Pick<ViewOwner, 'ports' | 'limits'> {
  /** @returns undefined while the view (the SQLite copy) or one of these tables is being filled. */
  readyFor(tables: KeyTableNames): Statements | undefined
}

/** One SQL text with one list of parameters. */
interface Subscription extends QueryInstance {
  /** The SQL and its parameters, encoded. Identical requests share a subscription by this name. */
  readonly name: string
  readonly sql: string
  readonly tables: KeyTableNames
  columns: readonly string[]
  /** The ids of the columns to return even after a schema change. Set by `keepsColumns`. */
  readonly keptColumns: readonly string[] | undefined
  /** Whether a new schema has changed the columns, so that the listeners need all rows again. */
  isRenewed: boolean
  readonly listeners: Listeners<SqlEvent>
  /** Undefined after a change of the schema, until the next run. */
  query: LiveQuery<Subscription> | undefined
  /** The earliest time for the next full run of the query. */
  notBeforeMs: number
  /** This subscription's share of `Subscriptions.bytes`. */
  bytes: number
  idleTimer: Timer | undefined
}

type Listener = (event: SqlEvent) => void

/** The pause after a rerun of a whole query: 10 times as long as the run, and at least 50 ms. */
const PAUSE_FACTOR = 10
const PAUSE_MS_MIN = 50
/** A query that reads the clock is rerun at this interval, even without changes. */
const CLOCK_MS = 1_000
/** Due queries are rerun for about this long at a stretch. An equally long pause follows. */
const SLICE_MS = 20
/** The most one-row reruns of a query per batch of changes. Beyond it, the whole query reruns. */
const ROW_RUNS_MAX = 10_000
/** A subscription without listeners can be resumed for this long. */
const IDLE_MS = 60_000

/**
 * Keeps the results of subscribed queries current. If a query has a `RowPlan`, a change updates the
 * affected result rows immediately. Otherwise the subscription becomes due for a full run: the
 * whole query runs again, and the new result is compared with the previous result.
 */
export class Subscriptions {
  private readonly byName = new Map<string, Subscription>()
  private readonly byId = new Map<string, Subscription>()
  private readonly queries = new Map<string, LiveQuery<Subscription>>()
  /** The queries that read each table. */
  private readonly readers = new Map<string, Set<LiveQuery<Subscription>>>()
  /** The subscriptions that wait for a full run. */
  private readonly due = new Set<Subscription>()
  private bytes = 0
  private next: { readonly timer: Timer; readonly atMs: number } | undefined
  private pauseUntilMs = 0

  constructor(private readonly owner: SubscriptionsOwner) {}

  get size(): number {
    return this.byId.size
  }

  isFollowed(table: string): boolean {
    return this.readers.has(table)
  }

  subscribe(
    statements: Statements,
    params: SqlSubscribeParams,
    terms: { tables: KeyTableNames; access: SqlAccess | undefined; deadline: Deadline },
    listener: Listener,
  ): SqlSubscription {
    const { tables, access, deadline } = terms
    const sql = statements.expand(params.sql, tables)
    statements.guarded(deadline, () => statements.checkNames(sql, tables, access))
    const query = this.queryFor(statements, sql, deadline)
    let live: Subscription | undefined
    try {
      statements.check(query.compiled, access)
      const values = bindValues(query.compiled.statement.parameters, params.params)
      const keepsColumns = params.keepsColumns === true
      const name = fingerprint([sql, Number(keepsColumns), ...values])
      live = this.byName.get(name)
      // A subscription that still returns an old schema's columns is not shared, but replaced here.
      if (live === undefined || (keepsColumns && !hasColumns(live, query))) {
        const keptColumns = keepsColumns ? query.columnIds : undefined
        live = this.open(statements, query, { name, values, tables, keptColumns }, deadline)
      } else this.bringUpToDate(live, statements, deadline)
    } finally {
      this.release(query)
    }
    return this.join(live, listener, access, rowsOf(live, params.skipsRows))
  }

  resume(
    { id, from, skipsRows }: SqlResumeParams,
    listener: Listener,
    access: SqlAccess | undefined,
  ): SqlSubscription | undefined {
    const live = this.byId.get(id)
    if (live === undefined) return undefined
    live.listeners.check(access)
    if (from === undefined) {
      const statements = this.owner.readyFor(live.tables)
      if (statements !== undefined) this.bringUpToDate(live, statements, this.deadline())
      if (live.result.hasPendingChanges) return undefined
      return this.join(live, listener, access, rowsOf(live, skipsRows))
    }
    const changes = live.result.changesAfter(from)
    if (changes === undefined) return undefined
    const first = changes.length > 0 ? ({ type: 'changes', changes } as const) : undefined
    return this.join(live, listener, access, first)
  }

  onChanges(statements: Statements, changes: readonly RowChange[], keyTable?: string): void {
    const tables = new Set(keyTable === undefined ? changes.map(({ table }) => table) : [keyTable])
    const updated = new Set<Subscription>()
    for (const table of tables) {
      const own = changes.filter((change) => change.table === table)
      for (const query of this.readers.get(table) ?? []) {
        if (query.isIncremental && this.update(statements, query, own, updated)) continue
        for (const live of query.instances) this.due.add(live)
      }
    }
    for (const live of updated) {
      // A subscription that is due publishes only after its full run, when its changes are
      // complete.
      if (!this.due.has(live)) this.attempt(live, () => this.publish(live))
    }
    this.schedule()
  }

  /** Call it when the schema or the view has changed. All queries are compiled and run again. */
  reset(): void {
    for (const query of this.queries.values()) query.free()
    this.queries.clear()
    this.readers.clear()
    for (const live of this.byId.values()) {
      live.query = undefined
      this.due.add(live)
    }
    this.schedule()
  }

  /** Ends all subscriptions. */
  fail(error: unknown): void {
    for (const live of [...this.byId.values()]) this.end(live, error)
    this.next?.timer.cancel()
    this.next = undefined
  }

  private open(
    statements: Statements,
    query: LiveQuery<Subscription>,
    given: Pick<Subscription, 'name' | 'values' | 'tables' | 'keptColumns'>,
    deadline: Deadline,
  ): Subscription {
    const { ports, limits } = this.owner
    const id = ports.random.bytes(16).toString('hex')
    const onEmpty = () => {
      if (!this.byId.has(id)) return
      live.idleTimer = ports.timers.after(IDLE_MS, () => this.end(live, undefined))
    }
    const live: Subscription = {
      ...given,
      sql: query.sql,
      columns: query.compiled.statement.columns,
      isRenewed: false,
      projection: undefined,
      result: new LiveResult(),
      listeners: new Listeners(id, statements.prefixesOf(query.compiled), onEmpty),
      query,
      notBeforeMs: 0,
      bytes: 0,
      idleTimer: undefined,
    }
    query.add(live)
    this.byName.set(live.name, live)
    this.byId.set(id, live)
    try {
      // `live` has already been added to the query, so `endIdle` cannot free the query.
      if (this.size > limits.subscriptionsMax) this.endIdle()
      if (this.size > limits.subscriptionsMax) {
        const advice = 'Close some, or use another node.'
        throw refused(`the view already has ${limits.subscriptionsMax} subscriptions`, advice)
      }
      this.run(live, statements, deadline)
      live.result.begin()
      this.publish(live)
    } catch (error) {
      this.end(live, error)
      throw error
    }
    this.schedule()
    return live
  }

  private join(
    live: Subscription,
    listener: Listener,
    access: SqlAccess | undefined,
    first: SqlEvent | undefined,
  ): SqlSubscription {
    live.listeners.check(access)
    live.idleTimer?.cancel()
    return live.listeners.add(listener, access, first)
  }

  /** Reruns the query if needed, so that a new listener gets current rows in the query's order. */
  private bringUpToDate(live: Subscription, statements: Statements, deadline: Deadline): void {
    if (live.result.isOrdered && !this.due.has(live)) return
    this.run(live, statements, deadline)
    this.attempt(live, () => this.publish(live), true)
    this.schedule()
  }

  /** Updates results row by row. Returns false if that exceeds a limit, or a run fails. */
  private update(
    statements: Statements,
    query: LiveQuery<Subscription>,
    changes: readonly RowChange[],
    updated: Set<Subscription>,
  ): boolean {
    const budget = budgetOf(ROW_RUNS_MAX, this.owner.limits.resultBytesMax)
    let runs = 0
    const updateAll = () =>
      changes.every((change) => {
        const lives = query.affectedBy(change).filter((live) => !this.due.has(live))
        runs += lives.length
        if (runs > ROW_RUNS_MAX) return false
        for (const live of lives) {
          query.update(live, change.key, budget)
          updated.add(live)
        }
        return true
      })
    try {
      return statements.guarded(this.deadline(), updateAll)
    } catch {
      // Fall back to full runs, which end only the subscriptions whose parameters cause the error.
      return false
    }
  }

  /** Runs the whole query. `publish` must follow. */
  private run(live: Subscription, statements: Statements, deadline: Deadline): void {
    const { limits } = this.owner
    const { db } = statements.view
    const query = live.query ?? this.attach(live, statements, deadline)
    const [startMs, clockReads] = [this.nowMs(), db.clockReads]
    statements.check(query.compiled, undefined)
    const budget = budgetOf(limits.resultRowsMax, limits.resultBytesMax)
    statements.guarded(deadline, () => query.refresh(live, budget))
    const hasReadTime = db.clockReads > clockReads
    const pauseMs = Math.max(PAUSE_MS_MIN, (this.nowMs() - startMs) * PAUSE_FACTOR)
    live.notBeforeMs = this.nowMs() + Math.max(pauseMs, hasReadTime ? CLOCK_MS : 0)
    this.due.delete(live)
    if (hasReadTime) this.due.add(live)
  }

  private attach(
    live: Subscription,
    statements: Statements,
    deadline: Deadline,
  ): LiveQuery<Subscription> {
    const query = this.queryFor(statements, live.sql, deadline)
    live.query = query
    query.add(live)
    live.projection = undefined
    if (!hasColumns(live, query)) this.adapt(live, query)
    live.listeners.setPrefixes(statements.prefixesOf(query.compiled))
    return query
  }

  /** Adapts a subscription to a new schema that has changed its query's columns. */
  private adapt(live: Subscription, query: LiveQuery<Subscription>): void {
    if (live.keptColumns === undefined) {
      live.columns = query.compiled.statement.columns
      live.result = live.result.successor()
      live.isRenewed = true
      return
    }
    live.projection = live.keptColumns.map((id) => query.columnIds.indexOf(id))
    if (!live.projection.includes(-1)) return
    this.end(live, columnsChanged())
    throw columnsChanged()
  }

  /** Sends a subscription's pending changes. @throws if its result has become too large. */
  private publish(live: Subscription): void {
    const { limits } = this.owner
    const { result } = live
    if (!this.byId.has(live.listeners.id)) return
    if (live.isRenewed) result.begin()
    const changes = result.take()
    const bytes = result.bytes + 2 * live.name.length
    const hasGrown = bytes > live.bytes
    this.bytes += bytes - live.bytes
    live.bytes = bytes
    if (result.size > limits.resultRowsMax) throw resultTooLarge(`${limits.resultRowsMax} rows`)
    if (result.rowBytes > limits.resultBytesMax) {
      throw resultTooLarge(formatKibOrMib(limits.resultBytesMax))
    }
    if (hasGrown && this.bytes > limits.subscriptionBytesMax) this.endIdle()
    if (hasGrown && this.bytes > limits.subscriptionBytesMax) {
      const limit = formatKibOrMib(limits.subscriptionBytesMax)
      throw refused(`the subscriptions need more than ${limit}`, 'Select fewer rows or columns.')
    }
    if (changes.length > 0) live.listeners.send({ type: 'changes', changes })
    if (live.isRenewed) live.listeners.send(rowsOf(live, false))
    live.isRenewed = false
  }

  private schedule(): void {
    if (this.due.size === 0) return
    const soonestMs = Math.max(this.nowMs(), this.pauseUntilMs)
    if (this.next !== undefined && this.next.atMs <= soonestMs + PAUSE_MS_MIN) return
    let firstMs = Number.POSITIVE_INFINITY
    for (const { notBeforeMs } of this.due) firstMs = Math.min(firstMs, notBeforeMs)
    const atMs = Math.max(soonestMs, firstMs)
    if (this.next !== undefined && this.next.atMs <= atMs) return
    this.next?.timer.cancel()
    const timer = this.owner.ports.timers.after(Math.ceil(atMs - this.nowMs()), () => this.runDue())
    this.next = { timer, atMs }
  }

  private runDue(): void {
    const startMs = this.nowMs()
    this.next = undefined
    for (const live of [...this.due]) {
      if (this.nowMs() - startMs >= SLICE_MS) break
      if (live.notBeforeMs > startMs || !this.due.has(live)) continue
      this.attempt(live, () => {
        const statements = this.owner.readyFor(live.tables)
        if (statements === undefined) live.notBeforeMs = startMs + PAUSE_MS_MIN
        else {
          this.run(live, statements, this.deadline())
          this.publish(live)
        }
      })
    }
    this.pauseUntilMs = 2 * this.nowMs() - startMs
    this.schedule()
  }

  /** Ends the subscription if the step fails. */
  private attempt(live: Subscription, step: () => void, rethrows = false): void {
    try {
      step()
    } catch (error) {
      this.end(live, error)
      if (rethrows) throw error
    }
  }

  /** Returns the shared compiled query. The caller must add a subscription or call `release`. */
  private queryFor(
    statements: Statements,
    sql: string,
    deadline: Deadline,
  ): LiveQuery<Subscription> {
    let query = this.queries.get(sql)
    if (query !== undefined) return query
    query = statements.guarded(deadline, () => new LiveQuery<Subscription>(statements, sql))
    this.queries.set(sql, query)
    for (const table of query.compiled.reads) {
      this.readers.set(
        table,
        (this.readers.get(table) ?? new Set<LiveQuery<Subscription>>()).add(query),
      )
    }
    return query
  }

  private release(query: LiveQuery<Subscription>): void {
    if (query.instances.size > 0 || this.queries.get(query.sql) !== query) return
    this.queries.delete(query.sql)
    query.free()
    for (const table of query.compiled.reads) {
      const readers = this.readers.get(table)!
      readers.delete(query)
      if (readers.size === 0) this.readers.delete(table)
    }
  }

  private endIdle(): void {
    for (const live of [...this.byId.values()]) {
      if (live.idleTimer !== undefined && live.listeners.size === 0) this.end(live, undefined)
    }
  }

  private end(live: Subscription, error: unknown): void {
    if (!this.byId.delete(live.listeners.id)) return
    if (this.byName.get(live.name) === live) this.byName.delete(live.name)
    this.due.delete(live)
    this.bytes -= live.bytes
    live.idleTimer?.cancel()
    live.query?.remove(live)
    if (live.query !== undefined) this.release(live.query)
    live.listeners.fail(error)
  }

  private deadline(): Deadline {
    const { timeoutMs } = this.owner.limits
    return { endMs: this.nowMs() + timeoutMs, timeoutMs }
  }

  private nowMs(): number {
    return this.owner.ports.clock.monotonicMs()
  }
}

function hasColumns({ columns }: Subscription, { compiled }: LiveQuery<Subscription>): boolean {
  return fingerprint(compiled.statement.columns) === fingerprint(columns)
}

function columnsChanged(): Error {
  return invalid('the query has lost a column with the new schema', 'Subscribe again.')
}

function rowsOf(
  { listeners, columns, result }: Subscription,
  skipsRows: boolean | undefined,
): SqlEvent {
  const entries = skipsRows === true ? [] : result.rows
  return {
    type: 'rows',
    id: listeners.id,
    columns: [...columns],
    rows: entries.map(({ values }) => values),
    rowIds: entries.map(({ rowId }) => rowId),
    changeId: result.changeId,
  }
}
