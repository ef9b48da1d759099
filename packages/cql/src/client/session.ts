/**
 * Runs statements on several nodes in turn, with one connection to each.
 *
 * 1. A statement goes to the next node that is connected or has not failed. A node that has failed
 *    is dialled again in the background, after a growing pause. Only if all nodes have failed does
 *    a statement wait for such an attempt.
 * 2. A statement that was certainly not sent moves on to the next node, once for each node.
 * 3. After any other failure that may pass, only an idempotent statement is repeated. It keeps its
 *    timestamp, so a repetition cannot overwrite a later write.
 * 4. After `discover`, the other nodes of the same datacenter take part, and a statement that names
 *    its token goes to that token's owner first.
 */
import {
  type Address,
  type DialTls,
  formatAddress,
  jitteredBackoffMs,
  RetryPolicy,
  sleep,
} from '@cassiopeia/env'
import { CqlError, CqlErrorCode, invalid } from '../common/errors'
import { CqlLevel } from '../plans/plan'
import type { BatchType } from '../syntax'
import { type BoundValue, serialize } from '../types'
import {
  type CqlBatchItem,
  CqlConnection,
  type CqlConnectionOptions,
  type CqlPrepared,
  type CqlStatementOptions,
  type CqlValues,
  pagesOf,
} from './connection'
import { type CqlResult, objectsOf } from './decode-responses'
import { beforeStatement, CqlConnectionError, type CqlPorts } from './link'
import { type CqlCluster, readCluster, TokenRing } from './nodes'

export interface CqlSessionOptions
  extends Omit<CqlConnectionOptions, 'onEvent' | 'onClose' | 'tls'> {
  /** A function lets each node's certificate be checked against that node's own name. */
  readonly tls?: DialTls | ((address: Address) => DialTls) | undefined
  /** For how long an idempotent statement is repeated. A minute by default. */
  readonly retryMs?: number | undefined
  /** Leaves timestamps to the nodes. By default the session sends its own, as drivers do. */
  readonly usesNodeClock?: boolean | undefined
}

export interface CqlRunOptions extends CqlStatementOptions {
  /** Whether the statement may run twice. Not for counters, conditions and additions to lists. */
  readonly isIdempotent?: boolean | undefined
  /** The token of the statement's partition key. */
  readonly token?: bigint | undefined
}

interface Peer {
  readonly address: Address
  connection: CqlConnection | undefined
  dialling: Promise<CqlConnection> | undefined
  /** How many attempts to connect have failed in a row. */
  failures: number
  nextDialMs: number
}

const REDIAL_MIN_MS = 100
const REDIAL_MAX_MS = 5_000
/** How long the nodes may take to learn of a change of the schema, and how often they are asked. */
const AGREEMENT_MS = 5_000
const AGREEMENT_POLL_MS = 200

const PASSING_CODES: ReadonlySet<CqlErrorCode> = new Set([
  CqlErrorCode.unavailable,
  CqlErrorCode.overloaded,
  CqlErrorCode.bootstrapping,
  CqlErrorCode.readTimeout,
  CqlErrorCode.writeTimeout,
])

/** Whether the same request may succeed later, or on another node. */
export function mayPass(error: unknown): boolean {
  if (error instanceof CqlConnectionError) return error.reason !== 'closed'
  return error instanceof CqlError && PASSING_CODES.has(error.code)
}

export class CqlSession {
  private readonly peers: Peer[]
  private ring = new TokenRing<Peer>([])
  private turn = 0
  private currentKeyspace: string | undefined
  private lastTimestamp = 0
  private isClosed = false

  /** Connects only when a statement needs it, or `connect` is called. */
  constructor(
    private readonly ports: CqlPorts,
    addresses: readonly Address[],
    private readonly options: CqlSessionOptions = {},
  ) {
    if (addresses.length === 0) throw invalid('A session needs the address of a node.')
    this.peers = addresses.map((address) => newPeer(address, 0))
    this.currentKeyspace = options.keyspace
  }

  /** The keyspace of the last `USE`. It holds for all nodes. */
  get keyspace(): string | undefined {
    return this.currentKeyspace
  }

  /** Returns a connection to any node, and so reports a wrong address or password early. */
  connect(): Promise<CqlConnection> {
    return this.onAnyNode(async (connection) => connection)
  }

  /** Asks any node for the nodes of its cluster, and from then on uses those of its datacenter. */
  async discover(): Promise<CqlCluster> {
    const cluster = await this.repeating({ isIdempotent: true }, readCluster)
    const local = cluster.nodes.filter((node) => node.datacenter === cluster.nodes[0]!.datacenter)
    const owners = local.flatMap(({ address, tokens }) => {
      const known = this.peers.find(
        (each) => formatAddress(each.address) === formatAddress(address),
      )
      // Behind a tunnel, a node's own address may be unreachable. So a new node counts as failed
      // until it is connected, and no statement waits for it.
      const peer = known ?? newPeer(address, 1)
      if (known === undefined) this.peers.push(peer)
      return tokens.map((token) => [token, peer] as const)
    })
    this.ring = new TokenRing(owners)
    return cluster
  }

  /**
   * Waits until all nodes that answer have the same schema.
   * @returns false if they still differ after some seconds, as when a node is cut off.
   */
  async awaitSchemaAgreement(): Promise<boolean> {
    const { clock, timers } = this.ports
    const endMs = clock.monotonicMs() + AGREEMENT_MS
    const versionOf = async (peer: Peer) => {
      const connection = await this.connectionTo(peer)
      const text = 'SELECT schema_version FROM system.local'
      const result = await connection.query(text, [], { level: CqlLevel.ONE })
      return [String(objectsOf(result)[0]?.schema_version)]
    }
    for (;;) {
      // A silent node makes a poll last for seconds, and the other answers are old by then.
      const isLast = clock.monotonicMs() >= endMs
      const versions = await Promise.all(this.peers.map((peer) => versionOf(peer).catch(() => [])))
      if (new Set(versions.flat()).size <= 1) return true
      if (isLast) return false
      await sleep(timers, AGREEMENT_POLL_MS)
    }
  }

  query(
    text: string,
    values: readonly BoundValue[] = [],
    options: CqlRunOptions = {},
  ): Promise<CqlResult> {
    return this.statement(options, (connection, all) => connection.query(text, values, all))
  }

  /** Returns the types of a statement's markers and results. `execute` does not need this. */
  prepare(text: string, options: CqlRunOptions = {}): Promise<CqlPrepared> {
    return this.repeating(options, (connection) => connection.prepare(text))
  }

  execute(text: string, values: CqlValues = [], options: CqlRunOptions = {}): Promise<CqlResult> {
    return this.statement(options, (connection, all) => connection.execute(text, values, all))
  }

  batch(
    type: BatchType,
    statements: readonly CqlBatchItem[],
    options: CqlRunOptions = {},
  ): Promise<CqlResult> {
    return this.statement(options, (connection, all) => connection.batch(type, statements, all))
  }

  /** Executes a statement page by page. Each page may come from another node. */
  pages(
    text: string,
    values: CqlValues = [],
    options: CqlRunOptions = {},
  ): AsyncGenerator<CqlResult> {
    return pagesOf(options, (page) => this.execute(text, values, page))
  }

  /**
   * Runs a statement with values as `serialize` takes them, and returns the rows of all its pages.
   * A statement with values is prepared. An undefined value is "not set".
   */
  async run(
    text: string,
    values: readonly unknown[] = [],
    options: Omit<CqlRunOptions, 'names'> = {},
  ): Promise<Record<string, unknown>[]> {
    const pages =
      values.length > 0
        ? this.pages(text, serialized(values), options)
        : pagesOf(options, (page) => this.query(text, [], page))
    const objects: Record<string, unknown>[] = []
    for await (const page of pages) for (const object of objectsOf(page)) objects.push(object)
    return objects
  }

  /** Fails all requests in flight. May be called twice. */
  close(): void {
    this.isClosed = true
    for (const peer of this.peers) peer.connection?.close()
  }

  private async statement(
    options: CqlRunOptions,
    send: (connection: CqlConnection, options: CqlStatementOptions) => Promise<CqlResult>,
  ): Promise<CqlResult> {
    const all = { ...options, timestamp: options.timestamp ?? this.nextTimestamp() }
    const result = await this.repeating(options, (connection) => send(connection, all))
    if (result.kind === 'keyspace') this.currentKeyspace = result.keyspace
    return result
  }

  private nextTimestamp(): bigint | undefined {
    if (this.options.usesNodeClock) return undefined
    const micros = Math.floor(this.ports.clock.wallMs() * 1000)
    this.lastTimestamp = Math.max(this.lastTimestamp + 1, micros)
    return BigInt(this.lastTimestamp)
  }

  private repeating<T>(
    { isIdempotent, token }: CqlRunOptions,
    send: (connection: CqlConnection) => Promise<T>,
  ): Promise<T> {
    if (!isIdempotent) return this.onAnyNode(send, token)
    const { clock, timers } = this.ports
    const retryClock = { nowMs: () => clock.monotonicMs(), pause: sleep.bind(undefined, timers) }
    const policy = new RetryPolicy(retryClock, mayPass, this.options.retryMs)
    return policy.run(() => this.onAnyNode(send, token))
  }

  private async onAnyNode<T>(
    send: (connection: CqlConnection) => Promise<T>,
    token?: bigint,
  ): Promise<T> {
    let lastError: unknown
    for (const peer of this.peersInOrder(token)) {
      let isReady = false
      try {
        const connection = await this.connectionTo(peer)
        const keyspace = this.currentKeyspace
        if (keyspace !== undefined && connection.keyspace !== keyspace) {
          await connection.use(keyspace)
        }
        isReady = true
        return await send(connection)
      } catch (error) {
        lastError = isReady ? error : beforeStatement(error)
        const isUnsent = !isReady || (error instanceof CqlConnectionError && !error.wasSent)
        if (!isUnsent || !mayPass(error)) break
      }
    }
    throw lastError
  }

  /** The nodes that have failed come last. Those among them whose pause is over are dialled. */
  private peersInOrder(token: bigint | undefined): Peer[] {
    const healthy = this.peers.filter((peer) => peer.failures === 0)
    const failed = this.peers.filter((peer) => peer.failures > 0)
    for (const peer of failed) {
      // The peer records the outcome.
      if (this.ports.clock.monotonicMs() >= peer.nextDialMs) this.connectionTo(peer).catch(() => {})
    }
    const owner = token === undefined ? -1 : healthy.indexOf(this.ring.ownerOf(token)!)
    const first = owner >= 0 ? owner : this.turn++ % Math.max(1, healthy.length)
    return [...healthy.slice(first), ...healthy.slice(0, first), ...failed]
  }

  private async connectionTo(peer: Peer): Promise<CqlConnection> {
    if (this.isClosed) throw new CqlConnectionError('closed', false, 'The session is closed')
    if (peer.connection !== undefined && !peer.connection.isClosed) return peer.connection
    peer.dialling ??= this.dial(peer).finally(() => {
      peer.dialling = undefined
    })
    return peer.dialling
  }

  private async dial(peer: Peer): Promise<CqlConnection> {
    const { ports } = this
    try {
      const { tls: given } = this.options
      const tls = typeof given === 'function' ? given(peer.address) : given
      const options = { ...this.options, tls, keyspace: undefined }
      peer.connection = await CqlConnection.open(ports, peer.address, options)
    } catch (error) {
      const unit = ports.random.unit()
      const pauseMs = jitteredBackoffMs(peer.failures++, REDIAL_MIN_MS, REDIAL_MAX_MS, unit)
      peer.nextDialMs = ports.clock.monotonicMs() + pauseMs
      throw error
    }
    peer.failures = 0
    if (this.isClosed) peer.connection.close()
    return peer.connection
  }
}

function newPeer(address: Address, failures: number): Peer {
  return { address, connection: undefined, dialling: undefined, failures, nextDialMs: 0 }
}

/** Binds values as `serialize` takes them, for `execute` and `batch`. Undefined is "not set". */
export function serialized(values: readonly unknown[]): CqlValues {
  return (variables) => {
    if (variables.length !== values.length) {
      throw invalid(`The statement has ${variables.length} markers, but ${values.length} values.`)
    }
    return variables.map(({ type }, i) =>
      values[i] === undefined ? undefined : serialize(type, values[i]),
    )
  }
}
