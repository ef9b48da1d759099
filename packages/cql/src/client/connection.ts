import type { Address, DialTls } from '@cassiopeia/env'
import { BoundedMap } from '@cassiopeia/protocol'
import { CqlError, CqlErrorCode } from '../common/errors'
import { CqlLevel } from '../plans/plan'
import { type BatchType, quoteName } from '../syntax'
import type { BoundValue, ColumnSpec, Value } from '../types'
import { type CqlVersion, protocolError } from '../wire/frame'
import type { BatchItem, CqlEventType, CqlRequest, QueryParameters } from '../wire/requests'
import type { CqlEvent } from '../wire/responses'
import type { CqlResponse, CqlResult, PreparedMetadata } from './decode-responses'
import { beforeStatement, type CqlConnectionError, type CqlPorts, Link } from './link'

export interface CqlConnectionOptions {
  readonly username?: string | undefined
  readonly password?: string | undefined
  readonly tls?: DialTls | undefined
  /** 4 by default. */
  readonly version?: Exclude<CqlVersion, 5> | undefined
  readonly keyspace?: string | undefined
  /** For statements that name no level. LOCAL_QUORUM by default. */
  readonly level?: CqlLevel | undefined
  /** For each request. */
  readonly timeoutMs?: number | undefined
  /** For connecting, and for each step of the login. */
  readonly connectTimeoutMs?: number | undefined
  /** Gets the events that `register` has asked for. */
  readonly onEvent?: ((event: CqlEvent) => void) | undefined
  /** Called once, when a socket that was open has closed for any reason. */
  readonly onClose?: ((error: CqlConnectionError) => void) | undefined
}

export interface CqlStatementOptions {
  readonly level?: CqlLevel | undefined
  readonly serialLevel?: CqlLevel | undefined
  /** The most rows of the result. Without it, the node sends all rows at once. */
  readonly pageSize?: number | undefined
  readonly pagingState?: Buffer | undefined
  /** In microseconds. Without it, the node's clock counts. */
  readonly timestamp?: bigint | undefined
  /** Binds the values by these names instead of their order. Not for batches. */
  readonly names?: readonly string[] | undefined
  /** For `execute`: the result has the columns that were known when the statement was prepared. */
  readonly skipsMetadata?: boolean | undefined
  readonly isTraced?: boolean | undefined
  readonly payload?: ReadonlyMap<string, Value> | undefined
  readonly timeoutMs?: number | undefined
}

export interface CqlPrepared extends PreparedMetadata {
  readonly text: string
}

/** Serialized values, or a function that makes them once the markers' types are known. */
export type CqlValues =
  | readonly BoundValue[]
  | ((variables: readonly ColumnSpec[]) => readonly BoundValue[])

export interface CqlBatchItem {
  readonly text: string
  /** A statement with values is prepared. One without is sent as its text. */
  readonly values?: CqlValues | undefined
}

/** Longer than Cassandra's own timeouts, so that its more exact error arrives first. */
const TIMEOUT_MS = 12_000
const CONNECT_TIMEOUT_MS = 5_000
const PREPARED_MAX = 1000
/** A node may forget a statement again before it is executed, for example after an `ALTER`. */
const PREPARES_MAX = 5

/**
 * A logged-in connection to one node. Methods reject with a `CqlError` if the node has answered
 * with one, and with a `CqlConnectionError` if no answer has come. Nothing is repeated, except
 * after UNPREPARED, which means that the statement has not run.
 */
export class CqlConnection {
  private currentKeyspace: string | undefined
  private readonly prepared = new BoundedMap<Promise<CqlPrepared>>({ entriesMax: PREPARED_MAX })

  private constructor(
    readonly address: Address,
    private readonly link: Link,
    private readonly options: CqlConnectionOptions,
  ) {}

  static async open(
    ports: CqlPorts,
    address: Address,
    options: CqlConnectionOptions = {},
  ): Promise<CqlConnection> {
    const connectTimeoutMs = options.connectTimeoutMs ?? CONNECT_TIMEOUT_MS
    const link = new Link(ports, address, {
      version: options.version ?? 4,
      tls: options.tls,
      connectTimeoutMs,
      onEvent: (event) => options.onEvent?.(event),
      onClose: (error) => options.onClose?.(error),
    })
    const connection = new CqlConnection(address, link, options)
    try {
      await link.opened
      await connection.logIn({ timeoutMs: connectTimeoutMs })
      if (options.keyspace !== undefined) await connection.use(options.keyspace)
      return connection
    } catch (error) {
      link.close()
      throw beforeStatement(error)
    }
  }

  get isClosed(): boolean {
    return this.link.isClosed
  }

  /** The keyspace of the last `USE`. */
  get keyspace(): string | undefined {
    return this.currentKeyspace
  }

  async use(keyspace: string): Promise<void> {
    await this.query(`USE ${quoteName(keyspace)}`)
  }

  /** Runs a statement without preparing it. */
  async query(
    text: string,
    values: readonly BoundValue[] = [],
    options: CqlStatementOptions = {},
  ): Promise<CqlResult> {
    const parameters = this.parameters(values, options, false)
    return this.resultOf(await this.send({ kind: 'query', text, parameters }, options))
  }

  /** Asks the node only if this connection does not remember the statement. */
  prepare(text: string): Promise<CqlPrepared> {
    const known = this.prepared.get(text)
    if (known !== undefined) return known
    const preparing = this.send({ kind: 'prepare', text }, {}).then(
      (response) => ({ ...expected(response, 'prepared').prepared, text }),
      (error: unknown) => Promise.reject(beforeStatement(error)),
    )
    this.prepared.set(text, preparing)
    preparing.catch(() => this.forget(text, preparing))
    return preparing
  }

  /** Runs a statement as a prepared one, and prepares it whenever that is needed. */
  async execute(
    text: string,
    values: CqlValues = [],
    options: CqlStatementOptions = {},
  ): Promise<CqlResult> {
    for (let attempt = 1; ; attempt++) {
      const preparing = this.prepare(text)
      const { id, variables, resultColumns } = await preparing
      const skipsMetadata = options.skipsMetadata === true && resultColumns.length > 0
      const parameters = this.parameters(bind(values, variables), options, skipsMetadata)
      try {
        const request: CqlRequest = { kind: 'execute', id, parameters }
        return this.resultOf(await this.send(request, options, resultColumns))
      } catch (error) {
        if (!isUnprepared(error) || attempt === PREPARES_MAX) throw error
        this.forget(text, preparing)
      }
    }
  }

  async batch(
    type: BatchType,
    statements: readonly CqlBatchItem[],
    options: CqlStatementOptions = {},
  ): Promise<CqlResult> {
    const parameters = this.parameters([], options, false)
    for (let attempt = 1; ; attempt++) {
      const used = new Map<string, Promise<CqlPrepared>>()
      const itemOf = async ({ text, values }: CqlBatchItem): Promise<BatchItem> => {
        if (values === undefined) return { statement: text, values: [] }
        const preparing = used.get(text) ?? this.prepare(text)
        used.set(text, preparing)
        const { id, variables } = await preparing
        return { statement: id, values: bind(values, variables) }
      }
      const items = await Promise.all(statements.map(itemOf))
      try {
        return this.resultOf(await this.send({ kind: 'batch', type, items, parameters }, options))
      } catch (error) {
        if (!isUnprepared(error) || attempt === PREPARES_MAX) throw error
        // The error names only the first statement that the node lacks.
        for (const [text, preparing] of used) this.forget(text, preparing)
      }
    }
  }

  /** Executes a statement page by page. A page may be empty though more pages follow. */
  pages(
    text: string,
    values: CqlValues = [],
    options: CqlStatementOptions = {},
  ): AsyncGenerator<CqlResult> {
    return pagesOf(options, (page) => this.execute(text, values, page))
  }

  /** Asks for events, which go to the option `onEvent`. */
  async register(events: readonly CqlEventType[]): Promise<void> {
    expected(await this.send({ kind: 'register', events }, {}), 'ready')
  }

  /** Returns the options that STARTUP may have. This also serves as a heartbeat. */
  async supported(): Promise<ReadonlyMap<string, readonly string[]>> {
    return expected(await this.send({ kind: 'options' }, {}), 'supported').options
  }

  /** Fails all requests in flight. May be called twice. */
  close(): void {
    this.link.close()
  }

  private async logIn(limit: CqlStatementOptions): Promise<void> {
    const options = new Map([
      ['CQL_VERSION', '3.0.0'],
      ['DRIVER_NAME', 'Cassiopeia'],
    ])
    const greeting = await this.send({ kind: 'startup', options }, limit)
    if (greeting.kind === 'ready') return
    expected(greeting, 'authenticate')
    const { username, password } = this.options
    if (password === undefined) {
      throw new CqlError(CqlErrorCode.badCredentials, 'The node asks for a user and a password.')
    }
    // This is SASL's mechanism PLAIN.
    const token = Buffer.from(`\0${username ?? ''}\0${password}`)
    expected(await this.send({ kind: 'authResponse', token }, limit), 'authSuccess')
  }

  private send(
    request: CqlRequest,
    { timeoutMs = this.options.timeoutMs ?? TIMEOUT_MS, isTraced, payload }: CqlStatementOptions,
    knownColumns?: readonly ColumnSpec[],
  ): Promise<CqlResponse> {
    return this.link.send(request, { timeoutMs, isTraced, payload, knownColumns })
  }

  private parameters(
    values: readonly BoundValue[],
    options: CqlStatementOptions,
    skipsMetadata: boolean,
  ): QueryParameters {
    return {
      level: options.level ?? this.options.level ?? CqlLevel.LOCAL_QUORUM,
      serialLevel: options.serialLevel ?? CqlLevel.SERIAL,
      values,
      names: options.names,
      skipsMetadata,
      pageSize: options.pageSize ?? 0,
      pagingState: options.pagingState,
      timestamp: options.timestamp,
    }
  }

  private resultOf(response: CqlResponse): CqlResult {
    if (!('rows' in response)) throw protocolError(`Expected a result, not ${response.kind}`)
    if (response.kind === 'keyspace') this.currentKeyspace = response.keyspace
    // From now on, a text may mean another table, or have markers of other types.
    if (response.kind === 'keyspace' || response.kind === 'schemaChange') this.prepared.clear()
    return response
  }

  /** Requests that fail together prepare their statement again only once. */
  private forget(text: string, preparing: Promise<CqlPrepared>): void {
    if (this.prepared.get(text) === preparing) this.prepared.delete(text)
  }
}

/** The default of Cassandra's drivers. */
const PAGE_ROWS = 5000

/** Calls `fetch` for one page after the other, beginning at `options.pagingState`. */
export async function* pagesOf<Options extends CqlStatementOptions>(
  options: Options,
  fetch: (options: Options) => Promise<CqlResult>,
): AsyncGenerator<CqlResult> {
  let { pagingState } = options
  do {
    const page = await fetch({ ...options, pageSize: options.pageSize ?? PAGE_ROWS, pagingState })
    pagingState = page.pagingState
    yield page
  } while (pagingState !== undefined)
}

function bind(values: CqlValues, variables: readonly ColumnSpec[]): readonly BoundValue[] {
  return typeof values === 'function' ? values(variables) : values
}

function isUnprepared(error: unknown): boolean {
  return error instanceof CqlError && error.code === CqlErrorCode.unprepared
}

function expected<Kind extends CqlResponse['kind']>(
  response: CqlResponse,
  kind: Kind,
): CqlResponse & { kind: Kind } {
  if (response.kind !== kind) throw protocolError(`Expected ${kind}, not ${response.kind}`)
  return response as CqlResponse & { kind: Kind }
}
