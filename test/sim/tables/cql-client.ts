import {
  type CqlConnection,
  CqlError,
  CqlErrorCode,
  CqlLevel,
  type CqlResult,
  loadClient,
} from '@cassiopeia/cql'
import { parseAddress } from '@cassiopeia/protocol'
import type { Level } from '../plan'
import type { Outcome } from '../protocols/scene'
import type { Stage } from './stage'

export interface Span {
  readonly invokeMs: number
  readonly completeMs: number
}

/** A statement with all its pages. */
export interface Call extends Span {
  readonly text: string
  /** Later than `completeMs` if the call has read a restored table. */
  readonly answeredMs: number
  readonly level: Level | 'SERIAL'
  /** The coordinator's, to which local levels refer. */
  readonly datacenter: string | undefined
  readonly outcome: Outcome
  readonly rows: readonly Record<string, unknown>[]
  /** How many of the rows each page has had. */
  readonly pageSizes: readonly number[]
  readonly warnings: readonly string[]
  readonly error: string | undefined
  /** Whether a timeout has said that the batch will be finished. */
  readonly isLogged?: boolean
}

export interface CallOptions {
  readonly level?: Call['level']
  /** With values, the statement is prepared. */
  readonly values?: readonly unknown[]
  /** Whether the statement is prepared with a marker in place of each literal. */
  readonly bindsLiterals?: boolean
  readonly pageSize?: number
  /** Default: the client's clock. */
  readonly timestamp?: bigint
  /** Whether the statement may name a table or column that does not exist. */
  readonly mayBeInvalid?: boolean
  /** Whether it may be refused even without faults, as a view is until it is built. */
  readonly mayBeUnavailable?: boolean
}

/** After these errors a statement has had no effect, so drivers repeat it. */
const NOT_APPLIED: readonly CqlErrorCode[] = [
  CqlErrorCode.unavailable,
  CqlErrorCode.overloaded,
  CqlErrorCode.bootstrapping,
  CqlErrorCode.readTimeout,
]
const IN_DOUBT: readonly CqlErrorCode[] = [CqlErrorCode.writeTimeout, CqlErrorCode.truncate]
/** The share of calls before which a client changes to another node. */
const CHANGE_SHARE = 0.3
/** An impatient client goes on while its statement is still under way. */
const TIMEOUTS_MS = [600, 1_500, 6_000]
const PATIENT_MS = 25_000
const FAILURE_PAUSE_MS = 50
const PERSIST_MS = 60_000
const PERSIST_PAUSE_MS = 500
/** No table of a run has so many rows and hidden cells. */
const PAGES_MAX = 5_000

/** A worker's client. It repeats nothing, so that each statement has an outcome of its own. */
export class CqlClient {
  /** After a restore, a read counts as a read at QUORUM during the backup. */
  restored: Span | undefined
  private readonly connections = new Map<string, CqlConnection>()
  private address: string | undefined
  private readonly chaosTimeoutMs: number

  constructor(
    private readonly stage: Stage,
    readonly worker: number,
  ) {
    const { scene } = stage
    this.chaosTimeoutMs = scene.pick(TIMEOUTS_MS) + 8 * (scene.plan.sites?.latencyMs ?? 0)
  }

  /** The time on this client's clock, which may be wrong. */
  get wallMs(): number {
    return this.stage.wallMs + this.stage.tables.clockOffsetsMs[this.worker]!
  }

  async run(text: string, options: CallOptions = {}): Promise<Call> {
    const { stage } = this
    const { scene } = stage
    const { level = 'QUORUM' } = options
    const address = this.chooseAddress()
    const invokeMs = scene.nowMs
    const pages: CqlResult[] = []
    let outcome: Outcome = 'ok'
    let error: string | undefined
    let isLogged = false
    let connection: CqlConnection | undefined
    try {
      connection = await this.connect(address)
      await this.readPages(connection, text, options, pages)
    } catch (caught) {
      error = (caught as Error).message
      isLogged = caught instanceof CqlError && caught.details?.writeType === 'BATCH'
      outcome = connection === undefined ? 'fail' : this.outcomeOf(caught, text, options)
      if (!(caught instanceof CqlError)) connection?.close()
      this.address = undefined
    }
    const rows = outcome === 'ok' ? pages.flatMap(loadClient().objectsOf) : []
    const pageSizes = pages.map((page) => page.rows.length)
    const warnings = pages.flatMap((page) => page.warnings)
    const span = { invokeMs, completeMs: scene.nowMs }
    const datacenter = stage.datacenterAt(address)
    const what = `${address} ${level} ${text} ${options.values ?? ''}`
    const detail = error ?? rows.map((row) => Object.values(row).map(show).join()).join('; ')
    scene.history.calls.push({ workload: scene.name, ...span, what, outcome, detail })
    stage.count(`cql ${outcome}`)
    if (pages.length > 1) stage.count('cql pagedReads')
    if (outcome !== 'ok') await scene.sleep(FAILURE_PAUSE_MS)
    const call = { text, level, datacenter, ...span, answeredMs: span.completeMs }
    const past = this.restored && ({ ...this.restored, level: 'QUORUM' } as const)
    return { ...call, ...past, outcome, rows, pageSizes, warnings, error, isLogged }
  }

  /** Repeats a statement until it succeeds. Without faults it must do so within a minute. */
  async persist(text: string, options: CallOptions = {}): Promise<Call> {
    const { scene } = this.stage
    const limitMs = scene.nowMs + PERSIST_MS
    for (;;) {
      const call = await this.run(text, options)
      if (call.outcome === 'ok') return call
      if (scene.nowMs > limitMs) {
        scene.wrong('liveness', `${text}: ${call.error}`)
        return call
      }
      await scene.sleep(PERSIST_PAUSE_MS)
    }
  }

  /** Reads at ALL, or at QUORUM where a replica is lost. */
  async readAll(text: string): Promise<Call> {
    const call = await this.run(text, { level: 'ALL' })
    return call.outcome === 'ok' ? call : this.persist(text)
  }

  close(): void {
    for (const connection of this.connections.values()) connection.close()
  }

  private get timeoutMs(): number {
    const { scene, isChaotic } = this.stage
    return isChaotic && !scene.isCalm ? this.chaosTimeoutMs : PATIENT_MS
  }

  private chooseAddress(): string {
    const { scene } = this.stage
    const { cluster, lives } = scene.world
    const isAlive = (each: string) => lives.alive.includes(cluster.contactPoints.indexOf(each))
    const all = scene.addressesFor(this.worker).filter(isAlive)
    const stays = all.includes(this.address!) && !scene.random.chance(CHANGE_SHARE)
    if (!stays) this.address = scene.pick(all)
    return this.address!
  }

  private async connect(address: string): Promise<CqlConnection> {
    const known = this.connections.get(address)
    if (known !== undefined && !known.isClosed) return known
    const { scene, keyspace } = this.stage
    const ports = scene.portsOf(this.worker)
    const { timeoutMs } = this
    const options = { keyspace, timeoutMs, connectTimeoutMs: timeoutMs }
    const connection = await loadClient().CqlConnection.open(ports, parseAddress(address), options)
    this.connections.set(address, connection)
    return connection
  }

  private async readPages(
    connection: CqlConnection,
    written: string,
    { level = 'QUORUM', values: given, bindsLiterals, pageSize, timestamp }: CallOptions,
    pages: CqlResult[],
  ): Promise<void> {
    const [text, values] = bindsLiterals ? withMarkers(written) : [written, given]
    const options = {
      level: CqlLevel[level],
      pageSize,
      timestamp: timestamp ?? BigInt(Math.floor(this.wallMs * 1_000)),
      timeoutMs: this.timeoutMs,
    }
    do {
      if (pages.length === PAGES_MAX) throw new Error(`the pages of ${text} do not end`)
      const page = { ...options, pagingState: pages.at(-1)?.pagingState }
      pages.push(
        await (values === undefined
          ? connection.query(text, [], page)
          : connection.execute(text, loadClient().serialized(values), page)),
      )
    } while (pages.at(-1)!.pagingState !== undefined)
  }

  private outcomeOf(
    error: unknown,
    text: string,
    { mayBeInvalid, mayBeUnavailable }: CallOptions,
  ): Outcome {
    const { scene } = this.stage
    const isAnswer = error instanceof CqlError
    if (!isAnswer && !(error instanceof loadClient().CqlConnectionError)) throw error
    if (isAnswer && error.code === CqlErrorCode.invalid && mayBeInvalid) return 'fail'
    if (isAnswer && error.code === CqlErrorCode.unavailable && mayBeUnavailable) return 'fail'
    if (scene.isCalm) scene.wrong('calm', `${text}: ${error.message}`)
    if (!isAnswer) return error.wasSent ? 'unknown' : 'fail'
    if (NOT_APPLIED.includes(error.code)) return 'fail'
    if (!IN_DOUBT.includes(error.code)) {
      scene.wrong('cql-error', `${text}: code ${error.code}: ${error.message}`)
    }
    return 'unknown'
  }
}

/** Replaces each text, null and small number by a marker, and returns them as values. */
function withMarkers(statement: string): [text: string, values: unknown[]] {
  const values: unknown[] = []
  const text = statement.replace(/'(\w*)'|\bnull\b|\b\d+\b/g, (literal, quoted) => {
    values.push(quoted ?? JSON.parse(literal))
    return '?'
  })
  return [text, values]
}

function show(value: unknown): string {
  return value instanceof Map ? `{${[...value].map((pair) => pair.join(':'))}}` : String(value)
}

/** Names a call in the message of a violation. */
export function inWords({ text, level, outcome, invokeMs, completeMs }: Call): string {
  return `[${invokeMs.toFixed(1)} to ${completeMs.toFixed(1)} ${level} ${outcome}] ${text}`
}
