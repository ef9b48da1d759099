import { Sleeper } from '@cassiopeia/env'
import {
  decodeCursor,
  parseFilter,
  prefixesOf,
  readableFilter,
  type WatchBatch,
  type WatchEvent,
  type Watcher,
  watchLevelFor,
} from '@cassiopeia/kv'
import {
  CELL_STAMP_AT,
  ConsistencyLevel,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  formatStamp,
  isTombstone,
  keyNotation,
  WATCH_CONSISTENCIES,
  withoutKeyspace,
} from '@cassiopeia/protocol'
import type { CqlLoader } from '@cassiopeia/tables'
import { EVENTS, eventText, HEARTBEAT_MS } from '../exchange/event-stream'
import type { Exchange } from '../exchange/exchange'
import { CallerGone } from '../exchange/http-session'
import { COLLECTION, JSON_FORM, type JsonForm, jsonForm, valueField } from '../exchange/json-forms'
import { INVALID } from '../exchange/parameters'
import { type Headers, HttpProblem, problemDocument, problemOf } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE } from '../exchange/services'
import { JSON_LINES } from './list-routes'
import type { PresentValues } from './present-values'

const BATCH_BYTES_MAX = 1024 * 1024

interface EventFormat {
  readonly json: JsonForm
  line(event: string, data: object, cursor?: string): string
}

/** `GET /v1/watch`: reports changes as they happen. */
export function watchRoutes({ node }: HttpServices, cql: CqlLoader): readonly Route[] {
  const { watches, transport } = node
  const { timers } = transport
  let present: PresentValues | undefined
  const watch = route({
    method: 'GET',
    path: '/v1/watch',
    summary: 'Reports changes as they happen, until the client disconnects',
    parameters: {
      keyspace: KEYSPACE,
      key: { type: 'key', doc: 'Reports only changes of this key.' },
      prefix: {
        type: 'key',
        doc: 'Reports only changes of keys that begin with this. Default: all keys.',
      },
      table: {
        type: 'text',
        doc: 'Reports the changed rows of this CQL table instead of keys, as the events row and partition. It cannot be combined with key, prefix, values or json.',
      },
      from: {
        type: 'text',
        doc: 'Continues after the event with this id, like the header Last-Event-ID.',
      },
      values: {
        type: 'choice',
        choices: ['present'],
        doc: 'present: sends begin, all present values, ready, and then changes without gaps. A key that was not sent between begin and ready does not exist. Expired keys are reported as deleted. It cannot be combined with key or from.',
      },
      consistency: {
        type: 'choice',
        choices: WATCH_CONSISTENCIES,
        doc: "LOCAL_QUORUM follows this node's datacenter instead of the home. Default: QUORUM; with values=present, LOCAL_QUORUM if the level of the keyspace, else that of the node, is a LOCAL one.",
      },
      json: JSON_FORM,
      timeout: { type: 'duration', doc: 'Ends after this time. Default: never.' },
    },
    headers: { 'Last-Event-ID': 'Overrides the parameter from. Browsers send it automatically.' },
    answers: {
      200: {
        doc: 'Server-sent events if the client accepts them, otherwise one line of JSON for each event.',
        content: { [EVENTS]: { type: 'string' }, [JSON_LINES]: EVENT_LINE },
      },
    },
    async run(exchange, parameters) {
      const { key, prefix, timeout } = parameters
      // A browser reconnects with its first URL, so the header is newer than the parameter.
      const from = exchange.header('last-event-id') || parameters.from
      if (parameters.table !== undefined) {
        if ((key ?? prefix ?? parameters.values ?? parameters.json) !== undefined) {
          throw new HttpProblem(
            400,
            'with table, leave out key, prefix, values and json',
            {},
            INVALID,
          )
        }
        const { watchTable } = require('./cql-answers') as typeof import('./cql-answers')
        const { table, consistency = 'QUORUM' } = parameters
        const rows = await watchTable(cql.load(), exchange, table, consistency, from || undefined)
        return stream(exchange, rows, exchange.isHead ? 0 : timeout)
      }
      if (key !== undefined && prefix !== undefined) {
        throw new HttpProblem(400, 'give key or prefix, not both', {}, INVALID)
      }
      if (parameters.values !== undefined && (key ?? parameters.from) !== undefined) {
        const message = 'values=present follows a prefix from its beginning: leave out key and from'
        throw new HttpProblem(400, message, {}, INVALID)
      }
      const { login, what, keyspace } = exchange
      const asked = parseFilter(
        key === undefined
          ? { prefix: keyspace.wholePrefix(prefix ?? NO_BYTES) }
          : { key: keyspace.wholeKey(key) },
      )
      const filter = readableFilter(asked, login, what)
      exchange.guard('read', () => {
        const names = 'key' in filter ? [filter.key] : prefixesOf(filter)
        const forbidden = names.find((name) => !login.permissions.mayRead(name))
        if (forbidden !== undefined) throw login.refuse('read', what, forbidden)
      })
      const type = headersFor(exchange)
      if (exchange.isHead) {
        exchange.begin(200, type)
        exchange.end()
        return
      }
      // Reading `view` throws if the cluster has not formed, so the client does not wait in vain.
      node.view
      const eventFormat = eventFormatFor(exchange.hasEvents, jsonForm(parameters.json))
      const given = parameters.consistency && ConsistencyLevel[parameters.consistency]
      if (parameters.values !== undefined && !('key' in filter)) {
        // The module is loaded on first use, because it imports the mirrors (local copies of keys).
        const loaded = require('./present-values') as typeof import('./present-values')
        present ??= new loaded.PresentValues(node)
        const level = given ?? watchLevelFor(keyspace.level)
        const terms = { ...eventFormat, filter, level, headers: type, timeoutMs: timeout }
        return present.answer(exchange, terms)
      }
      const watcher = await watches.open(filter, {
        from: from ? decodeCursor(from) : undefined,
        level: given,
      })
      const close = () => watcher.close()
      await stream(
        exchange,
        { close, follow: () => follow(exchange, watcher, eventFormat) },
        timeout,
      )
    },
  })

  async function stream(
    exchange: Exchange,
    watcher: { follow(): Promise<never>; close(): void },
    timeout: number | undefined,
  ): Promise<void> {
    let isEnding = false
    const end = () => {
      isEnding = true
      watcher.close()
    }
    exchange.whenOver(end)
    exchange.whenStopped(end)
    if (timeout !== undefined) {
      const timer = timers.after(timeout, end)
      exchange.whenOver(() => timer.cancel())
    }
    exchange.begin(200, headersFor(exchange))
    try {
      await watcher.follow()
    } catch (error) {
      if (error instanceof CallerGone) throw error
      // The error is sent as an event. The client can resume later, or at another node.
      const problem = isEnding ? exchange.stopProblem : problemOf(error)
      const { line } = eventFormatFor(exchange.hasEvents, jsonForm())
      exchange.end(problem && line('error', problemDocument(problem)))
    }
  }

  /** @throws the error that has ended the watch. */
  async function follow(
    exchange: Exchange,
    watcher: Watcher,
    eventFormat: EventFormat,
  ): Promise<never> {
    const format = ({ events, cursor }: WatchBatch) => {
      const text = watches.textOf(cursor)
      if (events.length === 0)
        return eventFormat.line('heartbeat', watches.freshnessOf(watcher), text)
      // Only the last event of a batch has a cursor: continuing after an earlier one would repeat
      // the whole batch.
      const last = events.length - 1
      return events
        .map((event, i) => formatEvent(event, eventFormat, i === last ? text : undefined))
        .join('')
    }
    const sleeper = new Sleeper(timers)
    const wake = () => sleeper.wake()
    for (;;) {
      // While this waits for memory, the events stay in the watcher, shared with other watchers.
      if (watcher.backlogBytes > 0) {
        await exchange.untilMemoryFor(Math.min(watcher.backlogBytes, BATCH_BYTES_MAX))
      }
      await exchange.write(format(watcher.take(BATCH_BYTES_MAX)))
      // A change of permissions wakes the loop. If the watch is now forbidden, `write` ends it.
      exchange.onPermissions = wake
      await watcher.untilReady(sleeper, HEARTBEAT_MS)
    }
  }

  return [watch]
}

const NO_BYTES = Buffer.alloc(0)
const EVENT_LINE = Object.freeze({
  type: 'object',
  required: ['event'],
  properties: {
    event: { enum: ['change', 'gap', 'heartbeat', 'error', 'begin', 'ready', 'row', 'partition'] },
    id: {
      type: 'string',
      description: 'With this id as the parameter from, a watch continues after this event.',
    },
    key: { description: 'Text, or {"$bytes": BASE64}. For a table, the columns of the key.' },
    row: { type: ['object', 'null'], description: 'The present row, or null if there is none.' },
    value: {
      description:
        'In the form that the parameter json selects. Absent if the key was deleted, or overwritten in the meantime.',
    },
    collection: COLLECTION,
    deleted: { const: true },
    expired: { const: true, description: 'Only with values=present: why the key was deleted.' },
    overwritten: { const: true },
    staleMs: {
      type: 'integer',
      description:
        'Only for heartbeat, begin and ready: every write that was acknowledged longer ago than this has been reported. Absent if unknown.',
    },
    wallMs: { type: 'integer', description: "The time by the nodes' clocks, for expiresAtMs." },
    elapsedMs: {
      type: 'integer',
      description: 'Only with values=present: how long after the request this event was made.',
    },
    expiresAtMs: { type: 'integer' },
    stamp: { type: 'string' },
    reason: { type: 'string', description: 'Only for gap: why changes may be missing.' },
  },
})

function headersFor(exchange: Exchange): Headers {
  // Without this header, nginx would collect events until they fill a buffer.
  const noBuffering = { 'X-Accel-Buffering': 'no' }
  return {
    'Content-Type': exchange.hasEvents ? EVENTS : JSON_LINES,
    ...noBuffering,
  }
}

function eventFormatFor(hasEvents: boolean, json: JsonForm): EventFormat {
  if (!hasEvents) {
    const line: EventFormat['line'] = (event, data, cursor) =>
      `${json.write({ event, ...(cursor !== undefined && { id: cursor }), ...data })}\n`
    return { json, line }
  }
  return { json, line: (event, data, cursor) => eventText(event, json.write(data), cursor) }
}

function formatEvent(
  event: WatchEvent,
  eventFormat: EventFormat,
  cursor: string | undefined,
): string {
  if (event.type === 'gap') return eventFormat.line('gap', { reason: event.reason }, cursor)
  const { cell, isOverwritten } = event
  const expiresAtMs = cellExpiryMs(cell, 0)
  const keyAndStamp = {
    key: keyNotation(withoutKeyspace(cellKey(cell, 0))),
    stamp: formatStamp(cell, CELL_STAMP_AT),
  }
  if (isTombstone(cell, 0))
    return eventFormat.line('change', { ...keyAndStamp, deleted: true }, cursor)
  const value = isOverwritten
    ? { overwritten: true }
    : valueField(eventFormat.json, cellKind(cell, 0), cellValue(cell, 0))
  const expiry = expiresAtMs > 0 && { expiresAtMs }
  return eventFormat.line('change', { ...keyAndStamp, ...value, ...expiry }, cursor)
}
