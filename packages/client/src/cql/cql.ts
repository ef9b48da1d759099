import {
  type ConsistencyCode,
  type CqlPage,
  type CqlParams,
  consistencyName,
  DEFAULT_KEYSPACE,
} from '@cassiopeia/protocol'
import {
  checkNames,
  isSerial,
  KEYSPACE_LEVEL,
  levelOf,
  OptionNames,
  scanSizesOf,
} from '../call-options'
import type { Session } from '../connection/session'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { abortedError } from '../failures'
import type {
  CqlBatchOptions,
  CqlPageOptions,
  CqlResult,
  CqlRow,
  CqlStatement,
  CqlValues,
} from './cql-types'
import { packStatements, unpackRow } from './packed-values'
import { TableWatch, type TableWatchOptions } from './table-watch'

const PAGE_NAMES = new Set([...OptionNames.read, 'isIdempotent', 'pageSize', 'cursor'])
const BATCH_NAMES = new Set([...OptionNames.read, 'isIdempotent', 'type'])
const LEADING_COMMENTS = /^(?:\s+|(?:--|\/\/)[^\r\n]*|\/\*.*?\*\/)*/s
const READ = /^(?:select|desc|describe|list)\b/i
const SCHEMA = /^(?:create|alter|drop|truncate)\b/i
/** A change of the schema waits for all live nodes, which a node allows 20 s for. */
const SCHEMA_MS = 25_000
/** Timestamps follow a clock that is set back by more than this. */
const AHEAD_MICROS_MAX = 5_000_000
/** The last timestamp of each clock. Its clients share it, since a millisecond fits many writes. */
const lastTimestamps = new WeakMap<object, number>()

type Fetch = (cursor: string | undefined, pageSize: number) => Promise<CqlPage>

/**
 * CQL tables, through the client's own connections. A table's name without a keyspace means the
 * client's keyspace. Nodes prepare the statements that have markers by themselves.
 *
 * A mistake in a statement or its values fails with CASSIO_INVALID. A write that may have been
 * applied is repeated only with `isIdempotent`. `Row` is your claim, and is not checked.
 */
export class ClientCql {
  /** @internal */
  constructor(private readonly caller: Caller) {}

  /**
   * Runs any statement except `USE`, and returns all its rows, or one page with `pageSize`.
   * @example
   * await client.cql.execute('CREATE TABLE IF NOT EXISTS cats (id int PRIMARY KEY, name text)')
   * await client.cql.execute('INSERT INTO cats (id, name) VALUES (?, ?)', [1, 'Nala'])
   * const { rows } = await client.cql.execute<{ name: string }>('SELECT name FROM cats')
   */
  async execute<Row = CqlRow>(
    query: string,
    values: CqlValues = [],
    options: CqlPageOptions = {},
  ): Promise<CqlResult<Row>> {
    checkNames(options, PAGE_NAMES)
    const fetch = this.prepare([{ query, values }], options)
    const pageRows = scanSizesOf(options).later
    const pages: CqlPage[] = []
    // Nodes end a page early when it is large or slow, so one page may take several requests.
    let { cursor, pageSize: wanted = Number.POSITIVE_INFINITY } = options
    const { calls } = this.caller.session
    return calls.run('other', async () => {
      do {
        const page = await calls.resume(() => fetch(cursor, Math.min(wanted, pageRows)))
        pages.push(page)
        cursor = page.cursor
        wanted -= page.rows.length
      } while (cursor !== undefined && wanted > 0)
      return resultOf<Row>(pages)
    })
  }

  /** Iterates over the rows of a read of any size. It holds one page at a time. */
  rows<Row = CqlRow>(
    query: string,
    values: CqlValues = [],
    options: CqlPageOptions = {},
  ): AsyncGenerator<Row, void> {
    checkNames(options, PAGE_NAMES)
    return iterate(this.prepare([{ query, values }], options), scanSizesOf(options).first, options)
  }

  /** Runs several writes as one batch. */
  async batch<Row = CqlRow>(
    statements: readonly (string | CqlStatement)[],
    options: CqlBatchOptions = {},
  ): Promise<CqlResult<Row>> {
    checkNames(options, BATCH_NAMES)
    if (!Array.isArray(statements)) throw new TypeError('statements must be an array')
    const { type = 'logged' } = options
    if (!['logged', 'unlogged', 'counter'].includes(type)) {
      throw new RangeError(`type must be 'logged', 'unlogged' or 'counter', not ${String(type)}`)
    }
    const all = statements.map((each) => (typeof each === 'string' ? { query: each } : each))
    return resultOf([await this.prepare(all, options, type)(undefined, 1)])
  }

  /**
   * Follows the changes of a table. It needs the grant `read-table`. The watch fails with
   * CASSIO_INVALID when the table is dropped.
   * @param table Its name as in a statement, such as `orders` or `shop.orders`.
   */
  watch<Row = CqlRow>(table: string, options: TableWatchOptions = {}): TableWatch<Row> {
    return new TableWatch(this.caller, table, options)
  }

  private prepare(
    statements: readonly CqlStatement[],
    options: CqlPageOptions,
    batchType?: CqlParams['batchType'],
  ): Fetch {
    const caller = this.caller.pinned()
    const { session, settings } = caller
    const { signal, isIdempotent = false, cursor = '' } = options
    if (typeof isIdempotent !== 'boolean') throw new TypeError('isIdempotent must be a boolean')
    if (typeof cursor !== 'string') throw new TypeError('cursor must be text')
    const packed = packStatements(statements)
    const text = batchType ? '' : statements[0]!.query.replace(LEADING_COMMENTS, '')
    const isRead = READ.test(text)
    const { timeoutMs = Math.max(settings.timeoutMs, SCHEMA.test(text) ? SCHEMA_MS : 0) } = options
    const level = levelNameOf(options, isRead ? settings.readLevel : settings.writeLevel)
    const timestamp = isRead ? 0 : nextTimestamp(session)
    const keyspaceName = caller.keyspaceName ?? DEFAULT_KEYSPACE
    const shared = { statements: packed, batchType, keyspaceName, level, timestamp }
    const method = isRead ? 'cql-read' : 'cql-write'
    const routing = { isOnce: !isRead && !isIdempotent }
    return async (cursor, pageSize) => {
      const params: CqlParams = { ...shared, cursor, pageSize }
      return await session.calls.run(isRead ? 'other' : 'write', () =>
        caller.call<CqlPage>(method, params, ANY_NODE, { timeoutMs, signal }, routing),
      )
    }
  }
}

function nextTimestamp(session: Session): number {
  const micros = Math.floor(session.ports.clock.wallMs() * 1_000)
  // All clients without ports of their own read the real clock.
  const clock = session.settings.ports?.clock ?? ClientCql
  const last = lastTimestamps.get(clock) ?? 0
  const next = last >= micros && last < micros + AHEAD_MICROS_MAX ? last + 1 : micros
  lastTimestamps.set(clock, next)
  return next
}

/** @returns undefined for the keyspace's level, which is filled in when the request is sent. */
function levelNameOf(options: CqlPageOptions, fallback: number): string | undefined {
  if (isSerial(options)) return 'SERIAL'
  const code = levelOf(options, fallback)
  return code === KEYSPACE_LEVEL ? undefined : consistencyName(code as ConsistencyCode)
}

async function* iterate<Row>(
  fetch: Fetch,
  pageSize: number,
  { cursor, signal }: CqlPageOptions,
): AsyncGenerator<Row, void> {
  do {
    const page = await fetch(cursor, pageSize)
    for (const row of rowsOf<Row>(page)) {
      if (signal?.aborted) throw abortedError('none', signal)
      yield row
    }
    cursor = page.cursor
  } while (cursor !== undefined)
}

function rowsOf<Row>({ columns, rows }: CqlPage): Row[] {
  const names = columns.map(({ name }) => name)
  return rows.map((row) => unpackRow<Row>(names, row))
}

function resultOf<Row>(pages: readonly CqlPage[]): CqlResult<Row> {
  const { columns, cursor } = pages.at(-1)!
  const rows = pages.flatMap(rowsOf<Row>)
  const applied = (rows[0] as CqlRow | undefined)?.['[applied]'] !== false
  const warnings = [...new Set(pages.flatMap((page) => page.warnings))]
  return { rows, columns, applied, cursor, warnings }
}
