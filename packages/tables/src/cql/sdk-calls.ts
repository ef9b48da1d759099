import { CqlLevel, deserialize, serialize } from '@cassiopeia/cql'
import { type Login, parseWatchParams, SESSION_MS, WaitQueue } from '@cassiopeia/kv'
import {
  type CqlPage,
  type CqlParams,
  invalid,
  isCount,
  isListOf,
  isObject,
  PackedMap,
  pack,
  type TableWatchAnswer,
  unpack,
  type WatchedTable,
} from '@cassiopeia/protocol'
import type { TablePart } from '../table-service'
import { type GivenStatement, runDirect, type ValueForm } from './direct-request'
import { RowWatcher } from './row-watcher'
import type { StatementContext } from './statement-context'

interface WatchSession {
  readonly watcher: RowWatcher<Buffer>
  readonly login: Login
  /** The number of the last answer. NaN while a call is in progress. */
  number: number
  askedMs: number
}

const PACKED: ValueForm<Buffer> = {
  bind: serialize,
  rowOf: (columns, values) =>
    pack(values.map((value, i) => packable(deserialize(columns[i]!.type, value)))),
}

/** Serves the calls of `client.cql`, which `cql-calls.ts` of the protocol describes. */
export class SdkCalls implements TablePart {
  private readonly line = new WaitQueue(false)
  private readonly sessions = new Map<string, WatchSession>()

  constructor(private readonly context: StatementContext) {
    context.tables.add(this)
  }

  run(params: unknown, isRead: boolean, deadlineMs: number, login: Login): Promise<CqlPage> {
    const { statements, batchType, keyspaceName, level, timestamp, pageSize, cursor } = Object(
      params,
    ) as CqlParams
    const isValid =
      Buffer.isBuffer(statements) &&
      [undefined, 'logged', 'unlogged', 'counter'].includes(batchType) &&
      [keyspaceName, level, cursor ?? ''].every((each) => typeof each === 'string') &&
      Object.hasOwn(CqlLevel, level!) &&
      Number.isSafeInteger(timestamp) &&
      isCount(pageSize) &&
      pageSize > 0
    if (!isValid) throw malformed()
    return runDirect(this.context, {
      decode: () => decodeStatements(statements, batchType !== undefined),
      body: statements,
      form: PACKED,
      batchType,
      login,
      keyspace: keyspaceName,
      level: CqlLevel[level as 'ONE'],
      deadlineMs,
      pageSize,
      cursor: cursor ?? undefined,
      timestamp: BigInt(timestamp),
      line: this.line,
      hasPassedGate: true,
      isRead,
    })
  }

  /** A client that has missed an answer begins again at its cursor. */
  async watch(params: unknown, login: Login): Promise<TableWatchAnswer> {
    const { id, filter, level, place, answered, waitMs } = parseWatchParams(params, parseTable)
    const { context, sessions } = this
    const askedMs = context.node.nowMs()
    const known = sessions.get(id)
    const isNew = known?.number !== answered
    const watcher = isNew
      ? new RowWatcher(context, filter, level ?? 'QUORUM', PACKED)
      : known.watcher
    if (isNew) known?.watcher.close()
    const session = { watcher, login, number: Number.NaN, askedMs }
    sessions.set(id, session)
    try {
      if (isNew) await watcher.open(login, place)
      else await watcher.untilReady(Math.min(waitMs, SESSION_MS / 2))
      const batch = await watcher.take(login)
      session.number = answered + 1
      session.askedMs = context.node.nowMs()
      return { ...batch, number: session.number, waitedMs: Math.floor(session.askedMs - askedMs) }
    } catch (error) {
      watcher.close()
      if (sessions.get(id) === session) sessions.delete(id)
      throw error
    }
  }

  /** Keeps a watch whose program is still busy with the last answer. */
  keep(params: unknown): void {
    const session = this.sessions.get(Object(params).id)
    if (session !== undefined) session.askedMs = this.context.node.nowMs()
  }

  /** Serves call 'watch-end'. */
  endWatches(login: Login, id: string | undefined): void {
    for (const each of id === undefined ? this.sessions.keys() : [id]) {
      const session = this.sessions.get(each)
      if (session?.login !== login) continue
      this.sessions.delete(each)
      session.watcher.close()
    }
  }

  tick(nowMs: number): void {
    for (const [id, { watcher, askedMs }] of this.sessions) {
      if (nowMs - askedMs < SESSION_MS) continue
      this.sessions.delete(id)
      watcher.close()
    }
  }

  close(): void {
    this.tick(Number.POSITIVE_INFINITY)
  }
}

function decodeStatements(bytes: Buffer, isBatch: boolean): GivenStatement[] {
  let all: unknown
  try {
    all = unpack(bytes)
  } catch {
    throw malformed()
  }
  if (!isListOf(all, isObject) || (!isBatch && all.length !== 1)) throw malformed()
  return (all as Record<string, unknown>[]).map(({ query, values }) => {
    if (typeof query !== 'string' || typeof values !== 'object' || !values) throw malformed()
    if (ArrayBuffer.isView(values)) throw malformed()
    return { query, values: Array.isArray(values) ? values : new Map(Object.entries(values)) }
  })
}

function parseTable(given: unknown): WatchedTable {
  const { table, keyspaceName } = Object(given)
  if (typeof table !== 'string' || typeof keyspaceName !== 'string') throw malformed()
  return { table, keyspaceName }
}

function packable(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(packable)
  if (value instanceof Map) return new PackedMap([...value].flat().map(packable))
  return Object.is(value, -0) ? undefined : value
}

function malformed(): Error {
  return invalid('the request for CQL is malformed')
}
