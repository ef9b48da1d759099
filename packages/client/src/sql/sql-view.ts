import { bindContext } from '@cassiopeia/env'
import {
  errorFromWire,
  type PackedScanPage,
  type SqlEvent,
  type SqlParameters,
  type SqlQueryAnswer,
  type SqlState,
  type SqlTerms,
  type SqlWriteAnswer,
  type TransactionAnswer,
} from '@cassiopeia/protocol'
import type { Sqlite as SqliteEngine, SqlLimits, SqlStore, ViewEngine } from '@cassiopeia/sql'
import type { AtomicCalls } from '../atomic/atomic-calls'
import { checkNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import type { ScanCaller } from '../keys/scan'
import { clusterSource } from '../mirror/cluster-source'
import { TIMEOUT_MS_MAX } from '../options'
import { rowMaker, statementOf, writeOf } from './sql-rows'
import { LiveQuery, type SqlSubscription } from './sql-subscription'
import type { Sqlite, SqlRow, SqlWrite } from './sql-types'

/** Options of `sql.view`. */
export interface SqlViewOptions extends Partial<SqlLimits> {
  /** Shows existing keys as read-only tables, by table name and prefix: `{ users: 'user/' }`. */
  readonly tables?: Readonly<Record<string, string>> | undefined
  /** How long to wait for all rows. Default: 10 minutes. */
  readonly readyTimeoutMs?: number | undefined
  /** Called with each failure after which the view tries again. */
  readonly onProblem?: ((error: Error) => void) | undefined
}

/** Options of a view's calls. */
export interface SqlViewCallOptions {
  /** The time limit in milliseconds, including any wait. Default: the view's `timeoutMs`. */
  readonly timeoutMs?: number | undefined
  /** The `seen` tokens of earlier writes. The call waits until the view has these writes. */
  readonly after?: string | readonly string[] | undefined
}

const READY_MS = 600_000
const LIMITS: readonly (keyof SqlLimits)[] = [
  'bytesMax',
  'queryBytesMax',
  'resultRowsMax',
  'resultBytesMax',
  'timeoutMs',
  'subscriptionsMax',
  'subscriptionBytesMax',
]
const VIEW_OPTION_NAMES = new Set([...LIMITS, 'tables', 'readyTimeoutMs', 'onProblem'])
const QUERY_OPTION_NAMES = new Set(['timeoutMs'])
const CALL_OPTION_NAMES = new Set(['timeoutMs', 'after'])

/**
 * A local copy of the cluster's tables. The copy keeps itself current, and its statements run on
 * this thread. It ends with `close`, or when its client disconnects.
 */
export class SqlView {
  private readonly engine: ViewEngine
  private readonly tables: SqlTerms['tables']

  /** @internal */
  static async open(
    sqlite: Sqlite,
    callers: ViewCallers,
    options: SqlViewOptions,
  ): Promise<SqlView> {
    if (typeof sqlite?.open !== 'function') {
      throw new TypeError('a view needs SQLite: pass `sqlite` of the module cassiopeia/sql')
    }
    checkNames(options, VIEW_OPTION_NAMES)
    for (const name of LIMITS) {
      const limit = options[name] ?? 1
      if (typeof limit !== 'number' || !(limit > 0)) throw new RangeError(`${name} must be above 0`)
    }
    await callers.caller.session.connect()
    const view = new SqlView(sqlite as SqliteEngine, callers, options)
    try {
      await view.ready({ timeoutMs: options.readyTimeoutMs ?? READY_MS })
      return view
    } catch (error) {
      await view.close()
      throw error
    }
  }

  private constructor(
    sqlite: SqliteEngine,
    private readonly callers: ViewCallers,
    options: SqlViewOptions,
  ) {
    const { session } = callers.caller
    if (session.isClosed) session.dispatcher()
    this.tables = { ...options.tables }
    this.engine = sqlite.open(clientSqlStore(callers), session.ports, {
      ...options,
      onProblem: bindContext(options.onProblem),
      keptTables: this.tables,
    })
    session.mirrors.add(this)
  }

  /** The view has every write acknowledged over this many milliseconds ago. May be Infinity. */
  get staleMs(): number {
    return this.engine.staleMs
  }

  /** Resolves when the view has all rows, and the writes that `after` names. */
  async ready(options: SqlViewCallOptions = {}): Promise<void> {
    checkNames(options, CALL_OPTION_NAMES)
    await this.engine.query({ ...options, sql: 'SELECT 1', tables: this.tables })
  }

  /**
   * Runs a SELECT synchronously, and returns its rows.
   * @throws CassioError CASSIO_UNAVAILABLE while the view reloads its rows, for example after a
   * table has grown too large. Wait for `ready` then.
   */
  query<Row = SqlRow>(
    sql: string,
    params?: SqlParameters,
    options: Pick<SqlViewCallOptions, 'timeoutMs'> = {},
  ): Row[] {
    const { columns, rows } = this.queryValues(sql, params, options)
    return rows.map(rowMaker<Row>(columns))
  }

  /** Like `query`, but returns the names of the columns, and each row as a list. */
  queryValues(
    sql: string,
    params?: SqlParameters,
    options: Pick<SqlViewCallOptions, 'timeoutMs'> = {},
  ): SqlQueryAnswer {
    checkNames(options, QUERY_OPTION_NAMES)
    return this.engine.queryNow({ ...options, sql, params, tables: this.tables })
  }

  /** Changes rows like `client.sql.write`. It resolves when this view has the write. */
  async write(...given: SqlWrite[] | [...SqlWrite[], SqlViewCallOptions]): Promise<SqlWriteAnswer> {
    const { statements, options } = writeOf<SqlViewCallOptions>(given)
    checkNames(options, CALL_OPTION_NAMES)
    return this.engine.write({ ...options, statements, tables: this.tables })
  }

  /** Follows a query like `client.sql.subscribe`. Closing the view ends it with an error. */
  subscribe<Row = SqlRow>(
    sql: string,
    params?: SqlParameters,
    options: SqlViewCallOptions = {},
  ): SqlSubscription<Row> {
    checkNames(options, CALL_OPTION_NAMES)
    const statement = statementOf(sql, params)
    let held: Promise<{ close(): void } | undefined> | undefined
    const { session } = this.callers.caller
    const add = (live: LiveQuery<unknown>) => {
      held = this.engine
        .subscribe({ ...options, ...statement, tables: this.tables }, (event) =>
          session.isClosed ? live.close() : pass(event, live),
        )
        .catch((error: Error) => void live.end(error))
    }
    const remove = () => void held?.then((subscription) => subscription?.close())
    return new LiveQuery<Row>({ add, remove }, statement, {})
  }

  /** Returns the tables' sizes, and how many values were skipped because they are not rows. */
  state(): SqlState {
    return this.engine.state()
  }

  /** Stops following the cluster, and frees the tables. May be called twice. */
  async close(): Promise<void> {
    this.engine.close()
    this.callers.caller.session.mirrors.delete(this)
  }
}

function pass(event: SqlEvent, live: LiveQuery<unknown>): void {
  if (event.type === 'error') live.end(errorFromWire(event.error))
  else if (event.type === 'rows') {
    live.takeRows(
      event.columns,
      event.rows.map((values, i) => [event.rowIds[i], ...values]),
    )
  } else
    live.takeRows(
      undefined,
      event.changes.map(({ rowId, type, values }) => [rowId, type, ...values]),
    )
}

export interface ViewCallers {
  readonly caller: Caller
  readonly scans: ScanCaller
  readonly atomic: AtomicCalls
}

/** Lets a view read and write the keys of the cluster through a client. */
function clientSqlStore({ caller, scans, atomic }: ViewCallers): SqlStore {
  const within = (ms: number) => ({ timeoutMs: Math.min(ms, TIMEOUT_MS_MAX) })
  return {
    // A view that writes must follow the home datacenters (QUORUM), because unique indexes rely on
    // the view being up to date.
    source: (prefix) => clusterSource(caller, scans, prefix, 'QUORUM', true),
    async awaitLocks(params) {
      return ((await scans.call('scan', params, {})) as PackedScanPage).next ?? undefined
    },
    async read(key, timeoutMs) {
      const { stamp, found } = await atomic.find(key, within(timeoutMs))
      return { stamp: stamp!, value: found }
    },
    async commit(params, timeoutMs) {
      const options = within(timeoutMs)
      const answer = await caller.call<TransactionAnswer>(
        'transaction',
        params,
        ANY_NODE,
        options,
        {
          isOnce: true,
        },
      )
      return answer.applied
    },
  }
}
