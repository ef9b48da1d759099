import type {
  SqlParameters,
  SqlQueryAnswer,
  SqlSchemaAnswer,
  SqlSchemaPlan,
  SqlState,
  SqlValue,
  SqlWriteAnswer,
} from '@cassiopeia/protocol'
import { type CallOptions, checkNames, OptionNames } from '../call-options'
import type { Caller } from '../dispatch/caller'
import type { SqlFeed } from './sql-feed'
import { SqlRequests } from './sql-requests'
import { rowMaker, statementOf, writeOf } from './sql-rows'
import type { SqlSubscription } from './sql-subscription'
import type { Sqlite, SqlOptions, SqlRow, SqlSubscribeOptions, SqlWrite } from './sql-types'
import type { SqlView, SqlViewOptions, ViewCallers } from './sql-view'
import type { SqlBatchTotals } from './write-in-batches'

/** Options of `sql.writeInBatches`. `timeoutMs` applies to each batch. */
export interface SqlBatchOptions extends SqlOptions {
  /** Called after each batch. */
  readonly onProgress?: ((totals: SqlBatchTotals) => void) | undefined
}

/** Options of `planSchema` and `applySchema`. */
export interface SqlSchemaOptions extends CallOptions {
  /** Allows the removal of tables and columns. Default false. */
  readonly drop?: boolean | undefined
}

const NAMES = new Set([...OptionNames.call, 'after', 'tables'])
const SUBSCRIBE_NAMES = new Set([...NAMES, 'key', 'onProblem'])
const BATCH_NAMES = new Set([...NAMES, 'onProgress'])
const SCHEMA_NAMES = new Set([...OptionNames.call, 'drop'])

/**
 * SQL over the cluster's tables: `client.sql`. A node runs the statements, so these calls load no
 * SQLite. A client uses one node, preferably a contact point, and moves to another when that node
 * fails.
 *
 * All calls throw CASSIO_INVALID for wrong SQL, a violated constraint, or nodes without SQL, and
 * CASSIO_REFUSED for a request above 1 MiB or a result above 15 MiB.
 */
export class ClientSql {
  private readonly requests: SqlRequests
  private feed: SqlFeed | undefined

  /** @internal */
  constructor(
    caller: Caller,
    timeoutMs: number,
    private readonly viewCallers: () => ViewCallers,
  ) {
    this.requests = new SqlRequests(caller, timeoutMs)
  }

  /**
   * Runs a SELECT, and returns its rows as objects. It sees the earlier writes of this client.
   * @throws CassioError CASSIO_INVALID if two columns have the same name.
   * @example
   * const [row] = await client.sql.query<{ sum: number }>('SELECT :a + :b AS sum', { a: 1, b: 2 })
   * console.log(row?.sum) // 3
   */
  async query<Row = SqlRow>(
    sql: string,
    params?: SqlParameters,
    options: SqlOptions = {},
  ): Promise<Row[]> {
    const { columns, rows } = await this.queryValues(sql, params, options)
    return rows.map(rowMaker<Row>(columns))
  }

  /** Like `query`, but returns the names of the columns, and each row as a list. */
  async queryValues(
    sql: string,
    params?: SqlParameters,
    options: SqlOptions = {},
  ): Promise<SqlQueryAnswer> {
    checkNames(options, NAMES)
    const statement = statementOf(sql, params)
    const { head, rows } = await this.requests.ask<SqlQueryAnswer>('sql-query', statement, options)
    return { ...head, rows: rows as SqlValue[][] }
  }

  /**
   * Runs statements that change rows: all take effect, or none. Options may follow the last one.
   * @throws CassioError with `applied: 'unknown'` if they may have taken effect. They are not
   *   repeated then.
   * @example
   * await client.sql.write(
   *   ['INSERT INTO dishes VALUES (?, ?)', [1, 'soup']],
   *   ['DELETE FROM dishes WHERE id = ?', [2]],
   * )
   */
  async write(...given: SqlWrite[] | [...SqlWrite[], SqlOptions]): Promise<SqlWriteAnswer> {
    const { statements, options } = writeOf<SqlOptions>(given)
    checkNames(options, NAMES)
    return (await this.requests.ask<SqlWriteAnswer>('sql-write', { statements }, options)).head
  }

  /**
   * Runs an UPDATE or DELETE of any number of rows, as one write for each thousand. Others see it
   * half done. Each row is changed at most once, and only if it still matches when its turn comes.
   * @throws CassioError CASSIO_INVALID if the statement reads its own table in a subquery, or
   *   changes a primary key. After the first batch, errors have `applied: 'unknown'`.
   * @example
   * await client.sql.writeInBatches('DELETE FROM dishes WHERE id > ?', [9])
   */
  async writeInBatches(
    sql: string,
    params?: SqlParameters,
    options: SqlBatchOptions = {},
  ): Promise<SqlBatchTotals> {
    checkNames(options, BATCH_NAMES)
    const statement = statementOf(sql, params)
    const { onProgress, ...terms } = options
    const { writeInBatches } = require('./write-in-batches') as typeof import('./write-in-batches')
    const { calls } = this.requests.caller.session
    return calls.run('write', async () => {
      const schema = await this.requests.ask<SqlSchemaAnswer>('sql-schema', {}, terms)
      const sql = calls.admit<ClientSql>(this)
      return writeInBatches(statement, schema.head, (each) => sql.write(each, terms), onProgress)
    })
  }

  /**
   * Runs a SELECT and follows its result. When its node fails, it continues through another one
   * and reports only the differences. It begins with the first `next`.
   * @example
   * for await (const event of client.sql.subscribe('SELECT * FROM dishes', [], { key: 'id' })) {
   *   if (event.type === 'rows') console.log(event.rows)
   *   else console.log(event.type, event.row)
   * }
   */
  subscribe<Row = SqlRow>(
    sql: string,
    params?: SqlParameters,
    options: SqlSubscribeOptions = {},
  ): SqlSubscription<Row> {
    checkNames(options, SUBSCRIBE_NAMES)
    const statement = statementOf(sql, params)
    // Programs without a subscription do not load its code.
    const feeds = require('./sql-feed') as typeof import('./sql-feed')
    this.feed ??= new feeds.SqlFeed(this.requests)
    return this.feed.subscribe<Row>(statement, options)
  }

  /**
   * Makes a copy of all tables in this process, and resolves when it has all rows. Its queries are
   * answered without waiting, and no node needs a view for it.
   * @param sqlite An export of `@cassiopeia/sql`, so that other programs do not load SQLite.
   * @example
   * import { sqlite } from '@cassiopeia/sql'
   *
   * const view = await client.sql.view(sqlite, { tables: { prices: 'price/' } })
   * const rows = view.query('SELECT * FROM prices')
   * await view.close()
   */
  view(sqlite: Sqlite, options: SqlViewOptions = {}): Promise<SqlView> {
    const views = require('./sql-view') as typeof import('./sql-view')
    return views.SqlView.open(sqlite, this.viewCallers(), options)
  }

  /** Returns the tables that this user may read. */
  async schema(options: CallOptions = {}): Promise<SqlSchemaAnswer> {
    checkNames(options, OptionNames.call)
    return (await this.requests.ask<SqlSchemaAnswer>('sql-schema', {}, options)).head
  }

  /** Returns the steps that `applySchema` would take, and changes nothing. */
  planSchema(sql: string, options: SqlSchemaOptions = {}): Promise<SqlSchemaPlan> {
    return this.changeSchema('sql-plan-schema', sql, options)
  }

  /**
   * Changes the tables and indexes so that they match a schema.
   * @param sql The whole schema: all its CREATE TABLE, CREATE INDEX and CREATE VIEW statements.
   * @returns the steps that it took, and notices such as that foreign keys are not enforced.
   * @example
   * await client.sql.applySchema('CREATE TABLE dishes (id INTEGER PRIMARY KEY, name TEXT) STRICT')
   */
  applySchema(sql: string, options: SqlSchemaOptions = {}): Promise<SqlSchemaPlan> {
    return this.changeSchema('sql-apply-schema', sql, options)
  }

  /** Returns the state of a node's SQLite copy, such as the sizes of its tables. */
  async state(options: CallOptions = {}): Promise<SqlState> {
    checkNames(options, OptionNames.call)
    return (await this.requests.ask<SqlState>('sql-state', {}, options)).head
  }

  private async changeSchema(
    method: 'sql-plan-schema' | 'sql-apply-schema',
    sql: string,
    options: SqlSchemaOptions,
  ): Promise<SqlSchemaPlan> {
    checkNames(options, SCHEMA_NAMES)
    const params = { ...statementOf(sql, undefined), drop: options.drop === true }
    return (await this.requests.ask<SqlSchemaPlan>(method, params, options)).head
  }
}
