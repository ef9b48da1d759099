import { invalid, type SqlValue } from '@cassiopeia/protocol'
import { fingerprint, rowKey } from '../rows'
import type { CompiledStatement } from '../statements/compile'
import { notAQuery, type ResultBudget, type Statements } from '../statements/statements'
import type { RowChange } from '../view/tables'
import { byValues, type LiveResult } from './live-result'
import { planRows, type RowPlan } from './row-plan'

const RANDOM_FUNCTIONS = ['random', 'randomblob']

/** A query with the parameters of one subscription, and its result. */
export interface QueryInstance {
  readonly values: readonly SqlValue[]
  result: LiveResult
  /** The indexes of the query's columns that the result includes. Undefined: all columns. */
  projection: readonly number[] | undefined
}

/**
 * The compiled statements of one SQL text, shared by all subscriptions with this text. Call the
 * constructor, `refresh` and `update` within `Statements.guarded`.
 */
export class LiveQuery<Instance extends QueryInstance> {
  readonly compiled: CompiledStatement
  /** An id for each result column. Ids survive schema changes, and differ even for equal names. */
  readonly columnIds: readonly string[]
  readonly instances = new Set<Instance>()
  private readonly byRows:
    | { plan: RowPlan; all: CompiledStatement; one: CompiledStatement }
    | undefined
  /** A removed and an added result row that agree in these columns count as one updated row. */
  private readonly pairing: readonly number[]
  /** The instances, by their parameter in `WHERE column = ?`. Those under '' see every change. */
  private readonly routes = new Map<string, Set<Instance>>()

  /** @throws CassioError CASSIO_INVALID, DatabaseError. */
  constructor(
    private readonly statements: Statements,
    readonly sql: string,
  ) {
    const compiled = statements.compile(sql)
    this.compiled = compiled
    const { statement, writes, functions } = compiled
    const random = RANDOM_FUNCTIONS.find((name) => functions.has(name))
    if (writes.size > 0 || random !== undefined) {
      statement.free()
      const advice = 'Store the random value in a column, or use a query.'
      throw random ? invalid(`a result with ${random}() would never settle`, advice) : notAQuery()
    }
    const { tables } = statements.view.tables.schema
    const origins = statement.origins()
    const named = statement.columns.map((name, at) => [name, ...(origins[at] ?? [])])
    this.columnIds = byValues(named).map(([id]) => id)
    const keys = [...origins.entries()].filter(([, origin]) => {
      const table = origin && tables.get(origin[0])
      return table?.key.some((at) => table.columns[at]!.name === origin![1])
    })
    this.pairing = keys.length > 0 ? keys.map(([at]) => at) : [0]
    this.byRows = this.compileByRows(planRows(compiled, tables))
  }

  /** Whether the result can be updated row by row, with `update`. */
  get isIncremental(): boolean {
    return this.byRows !== undefined
  }

  add(instance: Instance): void {
    const route = this.routeOf(instance)
    this.instances.add(instance)
    this.routes.set(route, (this.routes.get(route) ?? new Set<Instance>()).add(instance))
  }

  remove(instance: Instance): void {
    const route = this.routeOf(instance)
    this.instances.delete(instance)
    this.routes.get(route)?.delete(instance)
    if (this.routes.get(route)?.size === 0) this.routes.delete(route)
  }

  /** The instances whose results a change may affect. */
  affectedBy({ before, after }: RowChange): Instance[] {
    const column = this.byRows!.plan.route?.column
    const rows = column === undefined ? [] : [before, after].filter((row) => row !== undefined)
    const routes = new Set(['', ...rows.map((row) => fingerprint([row[column!]!]))])
    return [...routes].flatMap((route) => [...(this.routes.get(route) ?? [])])
  }

  /** Runs the whole query for an instance. */
  refresh({ values, result, projection }: QueryInstance, budget: ResultBudget): void {
    const { byRows, statements, compiled } = this
    const rows = statements.collect(byRows?.all ?? compiled, values, budget)
    if (byRows === undefined) {
      const shown = projection ? rows.map((row) => projected(row, projection)) : rows
      const pairing = projection ? this.pairing.map((at) => projection.indexOf(at)) : this.pairing
      result.replace(byValues(shown), rows.length === 1 && result.size === 1 ? [] : pairing)
      return
    }
    const { length } = compiled.statement.columns
    const keyed = rows.map(
      (row) =>
        [
          rowKey(byRows.plan.table, row.slice(length)),
          projected(row.slice(0, length), projection),
        ] as const,
    )
    result.replace(keyed, undefined)
  }

  /** Reruns the query for the one table row with this primary key, and updates the result. */
  update(
    { values, result, projection }: QueryInstance,
    key: readonly SqlValue[],
    budget: ResultBudget,
  ): void {
    const [row] = this.statements.collect(this.byRows!.one, [...values, ...key], budget)
    result.set(
      rowKey(this.byRows!.plan.table, key),
      row && projected(row.slice(0, -key.length), projection),
    )
  }

  free(): void {
    for (const each of [this.compiled, this.byRows?.all, this.byRows?.one]) each?.statement.free()
  }

  private compileByRows(plan: RowPlan | undefined): LiveQuery<Instance>['byRows'] {
    if (plan === undefined) return undefined
    let all: CompiledStatement | undefined
    try {
      all = this.statements.compile(plan.allSql)
      return { plan, all, one: this.statements.compile(plan.oneSql) }
    } catch {
      // The plan adds columns and conditions to the query, which has exceeded a limit of SQLite.
      all?.statement.free()
      return undefined
    }
  }

  /** The instance's key in `routes`. It is '' if SQLite might convert the parameter's value. */
  private routeOf({ values }: QueryInstance): string {
    const plan = this.byRows?.plan
    if (plan?.route === undefined) return ''
    const { affinity } = plan.table.columns[plan.route.column]!
    const value = values[plan.route.parameter]!
    const isExact =
      affinity === 'INTEGER'
        ? Number.isSafeInteger(value)
        : affinity === 'TEXT' && typeof value === 'string'
    return isExact ? fingerprint([value]) : ''
  }
}

function projected(row: SqlValue[], projection: readonly number[] | undefined): SqlValue[] {
  return projection === undefined ? row : projection.map((at) => row[at]!)
}
