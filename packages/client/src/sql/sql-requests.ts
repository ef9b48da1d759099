import { sleep } from '@cassiopeia/env'
import {
  BoundedMap,
  CassioError,
  type ErrorCode,
  mayPass,
  type PackedSql,
  pack,
  type SqlMethod,
  type SqlTerms,
  unpackSql,
} from '@cassiopeia/protocol'
import { type CallOptions, signalOf, timeoutOf } from '../call-options'
import type { PoolNode } from '../connection/pool-node'
import type { Caller } from '../dispatch/caller'
import { ANY_NODE } from '../dispatch/routing-policy'
import { abortedError } from '../failures'
import { TIMEOUT_MS_MAX } from '../options'
import { checkText } from './sql-rows'

/** The default timeout is at least this long, as a node may first have to load all tables. */
const TIMEOUT_MS_DEFAULT = 10_000
/** The client waits this much longer than the node, to get the node's more telling error. */
const GRACE_MS = 1_000
const PAUSE_MS = 100
/** How many recent writes are remembered. A node that may lack them is told to wait for them. */
const WRITES_MAX = 64
/** The limit of one request. A node closes the connection if a request is much larger. */
const REQUEST_BYTES_MAX = 1024 * 1024 + 64 * 1024

/**
 * Whether the error concerns only one node, so that another node may serve the SQL. A timeout does
 * not count: the node may have almost finished loading the tables, so the client stays with it.
 */
export function isOfNode(code: ErrorCode): boolean {
  return (mayPass(code) && code !== 'CASSIO_TIMEOUT') || code === 'CASSIO_STAMP_AHEAD'
}

/**
 * Sends the SQL of one client to one node, and to another node when that fails. Each node that gets
 * SQL must load a view, a SQLite copy of all tables. The client prefers its contact points, so that
 * users can choose which nodes bear that cost.
 */
export class SqlRequests {
  private node: PoolNode | undefined
  /** Nodes that have failed. Cleared once all connected nodes are in it. */
  private readonly failed = new Set<PoolNode>()
  /** Maps each recent write, identified by its `seen` token, to a node whose view has the write. */
  private readonly writes = new BoundedMap<PoolNode>({ entriesMax: WRITES_MAX })

  constructor(
    readonly caller: Caller,
    private readonly clientTimeoutMs: number,
  ) {}

  timeoutOf(options: CallOptions): number {
    return timeoutOf(options, Math.max(this.clientTimeoutMs, TIMEOUT_MS_DEFAULT))
  }

  /** Tries nodes until one answers. A write is repeated only if it certainly had no effect. */
  ask<Head>(
    method: SqlMethod,
    params: object,
    options: CallOptions & SqlTerms,
  ): Promise<{ head: Head; rows: unknown[][] }> {
    const isWrite = method === 'sql-write' || method === 'sql-apply-schema'
    return this.caller.session.calls.run(isWrite ? 'write' : 'other', () =>
      this.askNodes<Head>(method, params, options, isWrite),
    )
  }

  private async askNodes<Head>(
    method: SqlMethod,
    params: object,
    options: CallOptions & SqlTerms,
    isWrite: boolean,
  ): Promise<{ head: Head; rows: unknown[][] }> {
    const { session } = this.caller
    const { clock, timers } = session.ports
    const signal = signalOf(options)
    const untilMs = clock.monotonicMs() + this.timeoutOf(options)
    for (;;) {
      if (signal?.aborted) throw abortedError('none', signal)
      const node = await session.calls.resume(() => this.choose(isWrite))
      const connection = node?.connection
      try {
        const timeoutMs = Math.max(1, Math.ceil(untilMs - clock.monotonicMs()))
        const terms = { ...options, timeoutMs }
        const packed = await session.calls.resume(() =>
          this.call<PackedSql>(node, method, params, terms, isWrite),
        )
        const answer = unpackSql<Head & { readonly seen?: string }>(packed)
        if (answer.head.seen) this.writes.set(answer.head.seen, node!)
        return answer
      } catch (given) {
        const error = given as CassioError
        const isRenewed = error.code === 'CASSIO_UNAUTHORIZED' && session.isRenewed(connection)
        const isTransient =
          (isOfNode(error.code) || isRenewed) && !(isWrite && error.applied !== 'none')
        if (isOfNode(error.code)) this.avoid(node)
        if (session.isClosed || clock.monotonicMs() + PAUSE_MS >= untilMs) throw error
        const { ready } = session.dispatcher().pool
        const isUnusable = (each: PoolNode) => isWrite && each.isReadOnly
        // Just after connecting, other nodes are not ready yet.
        const hasNoCandidate =
          ready.length > 0 && ready.every(isUnusable) && !this.mayFindOthers(untilMs, options)
        if (hasNoCandidate || !isTransient) throw error
        await sleep(timers, PAUSE_MS)
      }
    }
  }

  /** Makes one call. The node first waits for this client's writes, and for those in `after`. */
  async call<Answer>(
    node: PoolNode | undefined,
    method: SqlMethod,
    params: object,
    { timeoutMs, signal, after = [], tables }: CallOptions & SqlTerms & { timeoutMs: number },
    isWrite = false,
  ): Promise<Answer> {
    if (node === undefined) throw this.caller.session.dispatcher().pool.login.noNodeError()
    const isStatement =
      method === 'sql-query' || method === 'sql-write' || method === 'sql-subscribe'
    const own = [...this.writes].flatMap(([seen, at]) => (at !== node && isStatement ? [seen] : []))
    const awaited = own.concat(after)
    const whole = {
      ...params,
      timeoutMs,
      ...(awaited.length > 0 && { after: awaited }),
      ...(tables !== undefined && { tables: wireTables(tables) }),
    }
    checkSize(whole)
    const limits = { timeoutMs: Math.min(timeoutMs + GRACE_MS, TIMEOUT_MS_MAX), signal }
    try {
      const terms = { target: node, isOnce: true }
      const answer = await this.caller.call<Answer>(method, whole, ANY_NODE, limits, terms)
      for (const seen of own) if (this.writes.has(seen)) this.writes.set(seen, node)
      return answer
    } catch (error) {
      if (!(error instanceof CassioError)) throw error
      const { code, message, advice, constraint, rowsMax, userLimit } = error
      // With `isOnce` the dispatcher treats any call as a write, but a read has applied nothing.
      const applied = isWrite ? error.applied : 'none'
      // A mistake in SQL does not depend on the node that has found it.
      const causes = code === 'CASSIO_INVALID' ? [] : error.causes
      const known = { ...(constraint && { constraint }), ...(rowsMax !== undefined && { rowsMax }) }
      const details = { applied, causes, advice, ...known, ...(userLimit && { userLimit }) }
      throw new CassioError(code, message, details, { cause: error.cause })
    }
  }

  /** @returns undefined if no node is connected. */
  async choose(isWrite: boolean): Promise<PoolNode | undefined> {
    const { session } = this.caller
    const { pool } = session.dispatcher()
    if (pool.ready.length === 0) await session.connect()
    if (pool.near.length === 0 && !pool.isDiallingNear) pool.locality?.reachOut()
    const { clock, random } = session.ports
    const nowMs = clock.monotonicMs()
    if (pool.ready.every((node) => this.failed.has(node))) this.failed.clear()
    const preferences = [
      (node: PoolNode) => !(isWrite && node.isReadOnly),
      (node: PoolNode) => !this.failed.has(node),
      (node: PoolNode) => node.isResponsive(nowMs),
      (node: PoolNode) => pool.near.includes(node),
      (node: PoolNode) => node === this.node,
      (node: PoolNode) => node.isContactPoint,
    ]
    let nodes = pool.ready
    for (const isPreferred of preferences)
      nodes = nodes.some(isPreferred) ? nodes.filter(isPreferred) : nodes
    this.node = nodes[Math.floor(random.unit() * nodes.length)]
    return this.node
  }

  avoid(node: PoolNode | undefined): void {
    if (node !== undefined) this.failed.add(node)
  }

  /** Whether to wait for more nodes: some are not connected yet, and the call has just begun. */
  private mayFindOthers(untilMs: number, options: CallOptions): boolean {
    const { session } = this.caller
    const { pool } = session.dispatcher()
    const waitedMs = session.ports.clock.monotonicMs() - untilMs + this.timeoutOf(options)
    return pool.ready.length < pool.addresses.length && waitedMs < GRACE_MS
  }
}

/** Sends the table name `__proto__` in upper case, or the node's decoder would rename it. */
function wireTables(tables: SqlTerms['tables']): SqlTerms['tables'] {
  for (const prefix of Object.values(Object(tables))) checkText(prefix, "a table's prefix")
  if (!Object.hasOwn(Object(tables), '__proto__')) return tables
  const entries = Object.entries(tables!)
  return Object.fromEntries(
    entries.map(([name, prefix]) => [name === '__proto__' ? '__PROTO__' : name, prefix]),
  )
}

function checkSize(params: object): void {
  const { length } = pack(params)
  if (length <= REQUEST_BYTES_MAX) return
  const message = `the statements and parameters have ${length} bytes; the limit is 1 MiB`
  throw new CassioError('CASSIO_REFUSED', message, { advice: 'Split them into several writes.' })
}
