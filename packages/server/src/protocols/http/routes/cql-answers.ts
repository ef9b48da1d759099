/** Statements and watches of CQL tables by HTTP. Values have the forms of `SELECT JSON`. */

import {
  CqlLevel,
  FRAME_BODY_BYTES_MAX,
  fromParsedJson,
  type Json,
  parseJson,
  toJson,
  Work,
} from '@cassiopeia/cql'
import { PAGE_BYTES_MAX, type WaitQueue } from '@cassiopeia/kv'
import {
  type ConsistencyLevel,
  consistencyName,
  invalid,
  type RowChange,
  type WatchConsistency,
} from '@cassiopeia/protocol'
import {
  type GivenStatement,
  loadClientErrors,
  loadDirectRequest,
  loadRowWatcher,
  type StatementContext,
  type ValueForm,
} from '@cassiopeia/tables'
import { eventText, HEARTBEAT_MS } from '../exchange/event-stream'
import type { Exchange } from '../exchange/exchange'
import { bodyText } from '../exchange/json-body'
import type { HttpServices } from '../exchange/services'

const { ownErrorOf } = loadClientErrors()
const { runDirect } = loadDirectRequest()
const { RowWatcher } = loadRowWatcher()

const DEFAULT_ROWS = 1_000
const FIELDS: readonly string[] = ['query', 'values', 'cursor']

const JSON_VALUES: ValueForm<string> = {
  bind: (type, json, work) => fromParsedJson(type, json as Json, work),
  rowOf(columns, values) {
    const members = values.map((value, i) => {
      const { name, type } = columns[i]!
      return `${JSON.stringify(name)}:${toJson(type, value)}`
    })
    return `{${members.join()}}`
  },
}

export interface StatementTerms {
  readonly consistency?: ConsistencyLevel | 'SERIAL'
  readonly timeout?: number
  readonly limit?: number
  readonly line: WaitQueue
}

export async function answerStatement(
  services: HttpServices,
  context: StatementContext,
  exchange: Exchange,
  { consistency, timeout, limit = DEFAULT_ROWS, line }: StatementTerms,
): Promise<void> {
  const { login, keyspace, session } = exchange
  const { body, deadlineMs } = await services.receive(exchange, FRAME_BODY_BYTES_MAX, timeout)
  const call = {
    decode: () => [parseBody(body)],
    body,
    form: JSON_VALUES,
    login,
    keyspace: keyspace.name,
    level: CqlLevel[consistency ?? consistencyName(keyspace.level)],
    deadlineMs,
    pageSize: limit,
    cursor: parseBody(body).cursor,
    line,
  }
  await exchange.untilMemoryFor(PAGE_BYTES_MAX)
  const { rows, ...rest } = await session.holding(PAGE_BYTES_MAX, () => runDirect(context, call))
  const text = `{"rows":[${rows.join()}],${JSON.stringify(rest).slice(1)}\n`
  exchange.send(200, { 'Content-Type': 'application/json' }, text)
}

/** Begins a watch. `follow` then writes its events, and throws the error that has ended it. */
export async function watchTable(
  context: StatementContext,
  exchange: Exchange,
  table: string,
  level: WatchConsistency,
  from: string | undefined,
): Promise<{ follow(): Promise<never>; close(): void }> {
  const { login, keyspace, session } = exchange
  const watched = { table, keyspaceName: keyspace.name }
  const watcher = new RowWatcher(context, watched, level, JSON_VALUES)
  await watcher.open(login, from)
  const lineOf = ([event, data]: readonly [string, string], id: string | undefined) =>
    exchange.hasEvents
      ? eventText(event, data, id)
      : `${JSON.stringify({ event, id }).slice(0, -1)},${data.slice(1)}\n`
  const nextLines = async () => {
    const { gap, changes, place, staleMs } = await watcher.take(login)
    const events = changes.map(eventOf)
    if (gap !== undefined) events.unshift(['gap', JSON.stringify({ reason: gap })])
    const wallMs = Math.floor(context.node.wallMs())
    if (events.length === 0) events.push(['heartbeat', JSON.stringify({ staleMs, wallMs })])
    return events
      .map((event, i) => lineOf(event, i + 1 < events.length ? undefined : place))
      .join('')
  }
  return {
    close: () => watcher.close(),
    async follow() {
      for (;;) {
        await exchange.untilMemoryFor(PAGE_BYTES_MAX)
        await exchange.write(await session.holding(PAGE_BYTES_MAX, nextLines))
        await watcher.untilReady(HEARTBEAT_MS)
      }
    },
  }
}

function eventOf({ key, row }: RowChange<string>): readonly [event: string, data: string] {
  return row === undefined
    ? ['partition', `{"key":${key}}`]
    : ['row', `{"key":${key},"row":${row}}`]
}

/** No statement begins like JSON. The errors never quote the body, which may have a password. */
function parseBody(body: Buffer): GivenStatement & { readonly cursor?: string } {
  const text = bodyText(body)
  if (!/^\s*["[{]/.test(text)) return { query: text, values: [] }
  let json: Json
  try {
    json = parseJson(text, new Work(), true)
  } catch (error) {
    throw ownErrorOf(error)
  }
  if (json instanceof Map && [...json.keys()].every((name) => FIELDS.includes(name))) {
    const [query, values = [], cursor = ''] = FIELDS.map((name) => json.get(name) ?? undefined)
    const areValues = Array.isArray(values) || values instanceof Map
    if (typeof query === 'string' && typeof cursor === 'string' && areValues) {
      return { query, values, ...(cursor !== '' && { cursor }) }
    }
  }
  throw invalid('the body must be a statement, or {"query": "…", "values": […], "cursor": "…"}')
}
