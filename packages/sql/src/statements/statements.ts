import {
  asciiUpper,
  BoundedMap,
  CassioError,
  formatDuration,
  invalid,
  type SqlAccess,
  type SqlRows,
  type SqlStatement,
  type SqlValue,
} from '@cassiopeia/protocol'
import { requireAccess } from '../access'
import { DatabaseError, type Guard } from '../database'
import { formatKibOrMib, refused } from '../errors'
import { VALUE_BYTES_MAX } from '../options'
import { memoryOfValues, prefixOf } from '../rows'
import type { View, ViewOwner } from '../view/view'
import { Authorizer, type CompiledStatement, compile, SEQUENCES, statementIn } from './compile'
import { constraintOf, violation } from './constraints'
import { HiddenNames } from './hidden-names'
import { bindValues, type KeyTableNames } from './requests'

/** When a request must end, by the monotonic clock, and how much time it had in all. */
export interface Deadline {
  readonly endMs: number
  readonly timeoutMs: number
}

/** The limits for a result, and the rows and bytes that have been collected so far. */
export interface ResultBudget {
  readonly rowsMax: number
  readonly bytesMax: number
  rows: number
  bytes: number
}

export interface RunTerms {
  /** The read-only tables that the request defines over existing keys. */
  readonly tables: KeyTableNames
  readonly access: SqlAccess | undefined
  readonly mayWrite: boolean
  /** Called after the permission check. If it throws, the statement does not run. */
  beforeRun?(compiled: CompiledStatement): void
}

/** The cache holds this many compiled statements, each up to `CACHED_LENGTH_MAX` long. */
const CACHED_MAX = 200
const CACHED_LENGTH_MAX = 8_192
/** SQLite's memory use as a multiple of the size of its pages. */
const PAGE_FACTOR = 1.1
const BASE_BYTES = 8 * 1024 * 1024
/**
 * The time that a statement past its deadline gets to stop by itself, for example to finish a sort.
 * After a forced stop, the view (the SQLite copy of the tables) must be reloaded. So this time
 * grows with the view's size, and `bytesPerMs` is about the speed of loading.
 */
const GRACE = { minMs: 500, maxMs: 10_000, bytesPerMs: 2_000 }

export function budgetOf(rowsMax: number, bytesMax: number): ResultBudget {
  return { rowsMax, bytesMax, rows: 0, bytes: 0 }
}

/** Runs users' statements on a view (the SQLite copy), within their permissions and limits. */
export class Statements {
  private readonly authorizer: Authorizer
  private readonly cache = new BoundedMap<CompiledStatement>({
    entriesMax: CACHED_MAX,
    onEvict: ({ statement }) => statement.free(),
  })
  private readonly hidden: HiddenNames
  private guard: Guard | undefined
  /** The table that each b-tree of the database belongs to, by the b-tree's root page. */
  private roots = new Map<number, string>()
  /** The size of `view.keyTables` when `roots` was built. -1 if `roots` is outdated. */
  private rootsKeyTables = -1

  constructor(
    readonly view: View,
    private readonly owner: Pick<ViewOwner, 'ports' | 'limits' | 'oversized' | 'openDatabase'>,
  ) {
    const isWritable = (table: string) => view.tables.schema.tables.has(table)
    // An SQL view has no rows of its own: permissions are checked on the tables that it reads.
    const isReadable = (table: string) =>
      this.prefixOf(table) !== undefined || view.tables.schema.views.has(table)
    this.authorizer = new Authorizer({ isReadable, isWritable })
    this.hidden = new HiddenNames(view, () => owner.openDatabase())
  }

  /** Drops the cached statements. Call it when tables have changed. */
  forget(): void {
    for (const { statement } of this.cache.values()) statement.free()
    this.cache.clear()
    this.rootsKeyTables = -1
  }

  /**
   * Calls `run` under the limits for users' statements. Call the other methods only inside it.
   * @throws CassioError for each failure of a statement.
   */
  guarded<Result>(deadline: Deadline, run: () => Result, onChange?: Guard['onChange']): Result {
    const { authorizer, view } = this
    const { ports, limits } = this.owner
    if (this.rootsKeyTables !== view.keyTables.size) this.findRoots()
    authorizer.refusal = undefined
    const graceMs = Math.min(GRACE.maxMs, GRACE.minMs + view.databaseBytes / GRACE.bytesPerMs)
    const guard: Guard = {
      allows: (action, first, second) => authorizer.allows(action, first, second),
      isLate: () => ports.clock.monotonicMs() >= deadline.endMs,
      isOverdue: () => ports.clock.monotonicMs() >= deadline.endMs + graceMs,
      heapBytesMax: BASE_BYTES + view.databaseBytes * PAGE_FACTOR + limits.queryBytesMax,
      ...(onChange && { onChange }),
    }
    this.guard = guard
    try {
      return view.db.guarded(guard, run)
    } catch (error) {
      throw error instanceof DatabaseError ? this.explain(error, deadline) : error
    }
  }

  /** Returns the text to compile: the statement, with a WITH clause that defines `tables`. */
  expand(sql: string, tables: KeyTableNames): string {
    const { keyTables } = this.view
    return statementIn(
      sql,
      tables.map(([name, prefix]) => [name, keyTables.get(prefix)!.select]),
    )
  }

  /** Call it before `compile`, whose errors could reveal tables that the caller may not see. */
  checkNames(expanded: string, tables: KeyTableNames, access: SqlAccess | undefined): void {
    this.hidden.check(expanded, tables, access, this.guard!)
  }

  /** The caller must free the statement. */
  compile(expanded: string): CompiledStatement {
    return compile(this.view.db, expanded, this.authorizer, this.roots)
  }

  /** The prefixes of the keys that a statement reads. */
  prefixesOf({ reads }: CompiledStatement): string[] {
    return [...reads].map((table) => this.prefixOf(table)!)
  }

  /** @throws CassioError if the caller may not run the statement, or its tables are not loaded. */
  check(compiled: CompiledStatement, access: SqlAccess | undefined): void {
    if (access !== undefined) {
      // A write needs read access too: RETURNING, conflicts and the change count reveal rows.
      requireAccess(access, 'read', this.prefixesOf(compiled))
      requireAccess(access, 'write', [...compiled.writes].map(prefixOf))
    }
    for (const table of compiled.reads) this.owner.oversized.check(table)
    for (const { name, error, state } of this.view.keyTables.values()) {
      if (!compiled.reads.has(name)) continue
      if (error !== undefined) throw error
      if (!state.isComplete) throw invalid(`no such table: ${name}`)
    }
  }

  /** Compiles a statement unless it is cached, checks it, and runs it. */
  run(
    { sql, params }: SqlStatement,
    terms: RunTerms,
    budget: ResultBudget,
  ): SqlRows & { readonly isWrite: boolean } {
    const text = terms.tables.length === 0 ? sql : this.expand(sql, terms.tables)
    const cached = this.cache.get(text)
    const expanded = cached?.sql ?? this.expand(text, [])
    this.checkNames(expanded, terms.tables, terms.access)
    const compiled = cached ?? this.compile(expanded)
    try {
      const { statement, writes } = compiled
      const isWrite = writes.size > 0
      if (isWrite && !terms.mayWrite) throw notAQuery()
      if (isWrite) checkTargets(writes, terms.tables)
      this.check(compiled, terms.access)
      terms.beforeRun?.(compiled)
      const rows = this.collect(compiled, bindValues(statement.parameters, params), budget)
      return { columns: [...statement.columns], rows, isWrite }
    } catch (error) {
      throw error instanceof DatabaseError ? (this.violationIn(error, compiled) ?? error) : error
    } finally {
      this.cacheOrFree(text, compiled)
    }
  }

  collect(
    { statement }: CompiledStatement,
    values: readonly SqlValue[],
    budget: ResultBudget,
  ): SqlValue[][] {
    const rows: SqlValue[][] = []
    statement.each(values, (row) => {
      budget.rows += 1
      budget.bytes += memoryOfValues(row)
      if (budget.rows > budget.rowsMax) throw resultTooLarge(`${budget.rowsMax} rows`)
      if (budget.bytes > budget.bytesMax) throw resultTooLarge(formatKibOrMib(budget.bytesMax))
      rows.push(row)
    })
    return rows
  }

  private violationIn(
    { code, message }: DatabaseError,
    { writes: [target = ''] }: CompiledStatement,
  ): CassioError | undefined {
    const table = this.view.tables.schema.tables.get(target)
    const constraint = table && constraintOf(code, message, table)
    return constraint && violation(message, constraint)
  }

  private cacheOrFree(text: string, compiled: CompiledStatement): void {
    if (this.cache.has(text)) return
    if (text.length > CACHED_LENGTH_MAX) compiled.statement.free()
    else this.cache.set(text, compiled)
  }

  private prefixOf(table: string): string | undefined {
    const { tables, keyTables } = this.view
    if (tables.schema.tables.has(table)) return prefixOf(table)
    return [...keyTables.values()].find(({ name }) => name === table)?.prefix
  }

  private findRoots(): void {
    const rows = this.view.db.run('SELECT rootpage, tbl_name FROM sqlite_schema')
    const known = rows.filter(
      ([, table]) => table === SEQUENCES || this.prefixOf(table as string) !== undefined,
    )
    this.roots = new Map(known as [number, string][])
    this.rootsKeyTables = this.view.keyTables.size
    this.hidden.forget()
  }

  private explain({ failure, message }: DatabaseError, { timeoutMs }: Deadline): CassioError {
    const { view, authorizer, owner } = this
    if (view.db.isBroken && failure !== 'late') return invalid(message, 'Use a simpler statement.')
    if (authorizer.refusal !== undefined) return authorizer.refusal
    if (failure === 'late') {
      const advice = 'Add an index or a LIMIT, or allow more time.'
      const text = `the statement was stopped after ${formatDuration(timeoutMs)}`
      return new CassioError('CASSIO_TIMEOUT', text, { advice })
    }
    if (failure === 'memory') {
      const limit = formatKibOrMib(owner.limits.queryBytesMax)
      const advice = 'Sort or group fewer rows, or add an index that has them in order.'
      return refused(`the statement needs more than ${limit} of memory`, advice)
    }
    if (failure === 'size') {
      const limit = formatKibOrMib(VALUE_BYTES_MAX)
      return refused(`a value or row is larger than ${limit}`, 'Store large values as files.')
    }
    if (!message.startsWith('no such table')) return invalid(message)
    const advice =
      'SQL does not see CQL tables: query those with `cassio cql`. Declare SQL tables with ' +
      '`cassio sql --schema FILE`. Tables over existing keys are read-only.'
    return invalid(message, view.schemaProblem ?? advice)
  }
}

/** Refuses a write to one of `tables`: SQLite would change the schema's table of that name. */
function checkTargets(writes: ReadonlySet<string>, tables: KeyTableNames): void {
  for (const [name] of tables) {
    if (![...writes].some((table) => asciiUpper(table) === asciiUpper(name))) continue
    const advice = 'To change the declared table of this name, give the keys another name.'
    throw invalid(`${name} is a table over existing keys, and read-only`, advice)
  }
}

export function notAQuery(): CassioError {
  const advice = 'Send it as a write: `sql.write`, or POST /v1/transactions.'
  return invalid('the statement changes rows, which a query cannot do', advice)
}

export function resultTooLarge(limit: string): CassioError {
  const advice = 'Select fewer rows or columns, or read them in parts with WHERE and LIMIT.'
  return refused(`the result has more than ${limit}`, advice)
}
