import { bindContext } from '@cassiopeia/env'
import { CassioError, type PackedSql, type SqlStatement, unpackSql } from '@cassiopeia/protocol'
import { signalOf } from '../call-options'
import { abortedError } from '../failures'
import { SqlResult } from './sql-result'
import { rowMaker } from './sql-rows'
import type { SqlRow, SqlSubscribeOptions } from './sql-types'

/**
 * An event of a subscription: the whole result, or a change of one row. Changes have no position,
 * so sort the rows yourself if their order matters.
 */
export type SqlSubscriptionEvent<Row = SqlRow> =
  | {
      /** The whole result. It comes first, and again when a schema change alters the columns. */
      readonly type: 'rows'
      /** The names of the columns. */
      readonly columns: readonly string[]
      /** All rows of the result. */
      readonly rows: Row[]
      /** The `id` of each row, which later events refer to. */
      readonly ids: number[]
      /** Always true: these rows are a complete result. */
      readonly isLast: true
    }
  | {
      /** A row has entered the result, has changed, or has left it. */
      readonly type: 'insert' | 'update' | 'delete'
      /** Identifies a row of the result. */
      readonly id: number
      /** The new values, or the last ones of a deleted row. */
      readonly row: Row
      /** The values before an update. */
      readonly before?: Row
      /** Whether this event ends a batch, after which the rows are a consistent result. */
      readonly isLast: boolean
    }

/**
 * A query and the changes of its result. It has one reader; a slow reader gets only each row's
 * latest values. It ends at `close` or `disconnect`, and with an error when the user loses
 * permission or the query fails.
 */
export interface SqlSubscription<Row = SqlRow>
  extends AsyncIterableIterator<SqlSubscriptionEvent<Row>> {
  /** Ends the subscription, as leaving its loop does. May be called twice. */
  close(): void
}

/** The source of a subscription's events: a `SqlFeed`, or a local view. */
export interface SubscriptionOwner {
  add(subscription: LiveQuery<unknown>): void
  remove(subscription: LiveQuery<unknown>): void
}

export class LiveQuery<Row> implements SqlSubscription<Row> {
  /** The error of the last attempt to start the subscription. */
  problem: Error | undefined
  readonly onProblem: SqlSubscribeOptions['onProblem']
  private result = new SqlResult()
  private columns: readonly string[] | undefined
  private rowOf: (values: readonly unknown[]) => Row = () => undefined as Row
  /** Whether the reader's next event is the whole result, because the columns are new. */
  private isNew = false
  private isOver = false
  private error: Error | undefined
  private wake = () => {}
  private readonly events = this.read()

  constructor(
    private readonly owner: SubscriptionOwner,
    readonly statement: SqlStatement,
    readonly options: SqlSubscribeOptions,
  ) {
    signalOf(options)
    this.onProblem = bindContext(options.onProblem)
  }

  /** Whether the first rows have arrived. */
  get hasBegun(): boolean {
    return this.columns !== undefined
  }

  [Symbol.asyncIterator](): this {
    return this
  }

  next(): Promise<IteratorResult<SqlSubscriptionEvent<Row>>> {
    return this.events.next()
  }

  return(): Promise<IteratorResult<SqlSubscriptionEvent<Row>>> {
    this.close()
    return this.events.return(undefined)
  }

  close(): void {
    this.end(undefined)
  }

  /** @param error Thrown to the reader; undefined for a normal end. */
  end(error: Error | undefined): void {
    if (this.isOver) return
    this.isOver = true
    this.error = error
    this.owner.remove(this)
    this.wake()
  }

  /** Applies an event from a node. */
  take(event: PackedSql): void {
    try {
      const { head, rows } = unpackSql<{ readonly columns?: readonly string[] }>(event)
      this.takeRows(head.columns, rows)
    } catch (error) {
      this.end(error as Error)
    }
  }

  /** Applies a whole result, or, without `columns`, a batch of changes. See `SqlResult`. */
  takeRows(columns: readonly string[] | undefined, rows: readonly unknown[][]): void {
    try {
      if (columns === undefined) this.result.change(rows)
      else this.replace(columns, rows)
      this.wake()
    } catch (error) {
      this.end(error as Error)
    }
  }

  private replace(columns: readonly string[], rows: readonly unknown[][]): void {
    const key = [this.options.key ?? []].flat().map((name) => {
      if (columns.includes(name)) return columns.indexOf(name)
      throw new CassioError('CASSIO_INVALID', `key: the result has no column ${name}`)
    })
    if (JSON.stringify(columns) !== JSON.stringify(this.columns)) {
      this.rowOf = rowMaker(columns)
      this.columns = columns
      this.result = new SqlResult()
      this.isNew = true
    }
    this.result.replace(rows, key)
  }

  private async *read(): AsyncGenerator<SqlSubscriptionEvent<Row>, undefined> {
    const { signal } = this.options
    const abort = () => this.end(abortedError('none', signal!))
    signal?.addEventListener('abort', abort)
    try {
      if (signal?.aborted) abort()
      if (!this.isOver) this.owner.add(this)
      while (!this.isOver) {
        if (this.isNew || this.result.hasChanges) yield* this.batch()
        else await new Promise<void>((resolve) => (this.wake = resolve))
      }
      if (this.error !== undefined) throw this.error
      return undefined
    } finally {
      signal?.removeEventListener('abort', abort)
      this.close()
    }
  }

  private *batch(): Generator<SqlSubscriptionEvent<Row>> {
    const { rowOf, isNew } = this
    const changes = this.result.take()
    this.isNew = false
    if (isNew) {
      const rows = changes.map(({ values }) => rowOf(values!))
      const ids = changes.map(({ id }) => id)
      yield { type: 'rows', columns: this.columns!, rows, ids, isLast: true }
      return
    }
    for (const [i, { id, before, values }] of changes.entries()) {
      const isLast = i === changes.length - 1
      if (values === undefined) yield { type: 'delete', id, row: rowOf(before!), isLast }
      else if (before === undefined) yield { type: 'insert', id, row: rowOf(values), isLast }
      else yield { type: 'update', id, row: rowOf(values), before: rowOf(before), isLast }
    }
  }
}
