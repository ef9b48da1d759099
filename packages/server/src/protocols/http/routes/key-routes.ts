import type { FoundValue, WriteReceipt } from '@cassiopeia/kv'
import {
  checkNotOmitted,
  formatStamp,
  type SerialAnswer,
  type SerialCondition,
  ValueKind,
} from '@cassiopeia/protocol'
import { checkIfMatch, conditionOf, etagOf, etagsOf, isNotModified } from '../exchange/conditions'
import { type Exchange, preconditionFailed } from '../exchange/exchange'
import { JSON_FORM, type JsonForm, jsonForm } from '../exchange/json-forms'
import { bodyOf, VALUE_CONTENT, valueIn } from '../exchange/media-types'
import { expiryAfter } from '../exchange/parameters'
import { type Headers, HttpProblem } from '../exchange/problem'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, keyIn, LEVEL, levelOf, TIMEOUT } from '../exchange/services'

const SERIAL = 'SERIAL'
const READ_LEVEL = {
  ...LEVEL,
  choices: [...LEVEL.choices, SERIAL],
  doc: `${LEVEL.doc} SERIAL also sees atomic operations that are in progress.`,
} as const
const CONDITIONS = {
  'If-Match': 'An ETag: changes only this version. *: changes only an existing value.',
  'If-None-Match': '*: changes only a key without a value.',
} as const
const ETAG = {
  ETag: 'The stamp of this version. Leading zeros distinguish the forms of a value.',
} as const
const EXPIRES = {
  'Cassio-Expires-At-Ms':
    'When the value expires, in milliseconds since 1970. Absent if it never does.',
} as const
const KIND = {
  'Cassio-Kind': `What is stored: ${Object.keys(ValueKind).join(', ')}. The media type does not distinguish all of them.`,
} as const
const ACKNOWLEDGED = {
  ...ETAG,
  'Cassio-Acknowledged':
    'How many replicas have acknowledged the write, and how many were required, such as 2/2. Absent for writes with a condition.',
} as const
const UNCHANGED = { doc: 'The condition is not met. ETag is the current version.' } as const

/** `/v1/keys/{key}`: reads and writes of a single key. */
export function keyRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const { keyService, collections } = node

  const get = route({
    method: 'GET',
    path: '/v1/keys/{key...}',
    summary: 'Returns the value of a key, with its own media type',
    parameters: { keyspace: KEYSPACE, consistency: READ_LEVEL, timeout: TIMEOUT, json: JSON_FORM },
    headers: {
      'If-None-Match': 'ETags of versions that the client already has. They are not sent again.',
      'If-Match': 'ETags of the versions that the client wants. Other versions are not sent.',
    },
    answers: {
      200: { doc: 'The value.', content: VALUE_CONTENT, headers: { ...ETAG, ...EXPIRES, ...KIND } },
      304: { doc: 'The client already has this version: If-None-Match.' },
      404: { doc: 'The key has no value.' },
      412: { doc: "The key's version is not in If-Match." },
      413: { doc: 'The value is a collection above 4 MiB. /v1/items has its items.' },
    },
    async run(exchange, { consistency, timeout, json }) {
      const key = keyIn(exchange)
      const deadlineMs = services.deadlineMs(timeout)
      // Reads and sends the value, or returns false if memory is short. This is a separate function
      // so that the value is freed while the request waits for memory: a suspended function keeps
      // its variables.
      const sendIfItFits = async () => {
        const level = consistency === SERIAL ? SERIAL : levelOf(exchange, consistency)
        const found = await collections.read(key, level, deadlineMs)
        if (found === undefined) throw new HttpProblem(404, 'the key has no value')
        checkNotOmitted(found.kind, found.bytes, 'GET /v1/items/{key}')
        if (!exchange.session.hasBudgetFor(found.bytes.length)) return false
        sendValue(exchange, found, jsonForm(json))
        return true
      }
      while (!(await sendIfItFits())) {
        await exchange.session.untilBudgetFrees()
        if (exchange.isOver) return
        exchange.checkAgain()
      }
    },
  })

  const put = route({
    method: 'PUT',
    path: '/v1/keys/{key...}',
    summary: 'Sets the value of a key',
    parameters: {
      keyspace: KEYSPACE,
      consistency: LEVEL,
      timeout: TIMEOUT,
      ttl: {
        type: 'duration',
        mayBeNever: true,
        doc: "How long the value lives: 30s, 7d or never. Default: the keyspace's time to live.",
      },
      json: JSON_FORM,
    },
    headers: CONDITIONS,
    body: VALUE_CONTENT,
    answers: {
      204: { doc: 'The value was set.', headers: ACKNOWLEDGED },
      412: UNCHANGED,
      413: { doc: "The value exceeds the node's limit." },
    },
    async run(exchange, { consistency, timeout, ttl, json }) {
      const key = keyIn(exchange)
      const when = writeCondition(exchange, key)
      const { body, deadlineMs } = await services.receiveValue(exchange, timeout)
      const { kind, bytes } = valueIn(exchange.header('content-type'), body, jsonForm(json))
      if (when === undefined) {
        const value = { kind, bytes, expiryMs: expiryAfter(ttl, node.wallMs()) }
        const level = levelOf(exchange, consistency)
        confirm(exchange, await keyService.write(key, value, level, deadlineMs, exchange.session))
        return
      }
      const value = { kind, bytes, expiryMs: 0, ...(ttl !== undefined && { ttlMs: ttl }) }
      answerConditional(
        exchange,
        await keyService.perform(
          key,
          { do: 'set', value, when },
          deadlineMs,
          levelOf(exchange, consistency),
          exchange.session,
        ),
        when,
      )
    },
  })

  const del = route({
    method: 'DELETE',
    path: '/v1/keys/{key...}',
    summary: 'Deletes a key',
    parameters: { keyspace: KEYSPACE, consistency: LEVEL, timeout: TIMEOUT },
    headers: CONDITIONS,
    answers: {
      204: {
        doc: 'The key has no value now, whether it had one before or not.',
        headers: ACKNOWLEDGED,
      },
      412: UNCHANGED,
    },
    async run(exchange, { consistency, timeout }) {
      const key = keyIn(exchange)
      const when = writeCondition(exchange, key)
      const deadlineMs = services.deadlineMs(timeout)
      if (when === undefined) {
        const level = levelOf(exchange, consistency)
        confirm(exchange, await keyService.write(key, null, level, deadlineMs, exchange.session))
        return
      }
      const answer = await keyService.perform(
        key,
        { do: 'del', when },
        deadlineMs,
        levelOf(exchange, consistency),
        exchange.session,
      )
      // The key had no value and still has none, which is what the client wants.
      if (when.isThere === false && answer.found === undefined) exchange.send(204)
      else answerConditional(exchange, answer, when)
    },
  })

  function writeCondition(exchange: Exchange, key: Buffer) {
    const when = conditionOf(exchange.header('if-match'), exchange.header('if-none-match'))
    // A conditional write needs the right to read, as its outcome reveals the key's state.
    if (when !== undefined) {
      exchange.guard('write', () =>
        exchange.login.checkKey('read', `${exchange.what} with a condition`, key),
      )
    }
    return when
  }

  return [get, put, del]
}

const KIND_NAMES: Readonly<Record<number, string>> = Object.fromEntries(
  Object.entries(ValueKind).map(([name, kind]) => [kind, name]),
)

function sendValue(exchange: Exchange, found: FoundValue, json: JsonForm): void {
  const { kind, bytes, stamp, expiryMs } = found
  const text = formatStamp(stamp, 0)
  checkIfMatch(exchange.header('if-match'), etagsOf(text), OTHER_VERSION)
  const body = bodyOf(kind, bytes, exchange.header('accept') ?? '', json)
  const headers: Headers = {
    ETag: etagOf(text, body.form),
    'Cassio-Kind': KIND_NAMES[kind]!,
    ...(expiryMs !== 0 && { 'Cassio-Expires-At-Ms': expiryMs }),
    Vary: 'Accept',
  }
  if (isNotModified(exchange.header('if-none-match'), etagOf(text, body.form))) {
    exchange.send(304, headers)
    return
  }
  exchange.send(200, { 'Content-Type': body.type, ...headers }, body.bytes)
}

function confirm(exchange: Exchange, { stamp, acknowledged, required }: WriteReceipt): void {
  exchange.send(204, {
    ETag: etagOf(formatStamp(stamp, 0)),
    'Cassio-Acknowledged': `${acknowledged}/${required}`,
  })
}

const OTHER_VERSION = 'the key has another version'

function answerConditional(
  exchange: Exchange,
  { applied, stamp, found }: SerialAnswer,
  { isThere }: SerialCondition,
): void {
  const hasVersion = stamp !== undefined && (applied || found !== undefined)
  const headers: Headers = hasVersion
    ? { ETag: etagOf(formatStamp(Buffer.from(stamp, 'hex'), 0)) }
    : {}
  if (applied) exchange.send(204, headers)
  else {
    const isOther = isThere === false ? 'the key has a value' : OTHER_VERSION
    throw preconditionFailed(found === undefined ? 'the key has no value' : isOther, headers)
  }
}
