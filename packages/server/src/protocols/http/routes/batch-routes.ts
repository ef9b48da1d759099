import { type AtomicKeys, type FoundValue, READ_BYTES_MAX, tooManyBytes } from '@cassiopeia/kv'
import {
  CassioError,
  type ConsistencyCode,
  type EncodedValue,
  encodeText,
  errorToWire,
  type CassioError as Failure,
  formatStamp,
  HEADER_KIND,
  KeySet,
  parseDuration,
  readJson,
  readKeyNotation,
  type StoredValue,
} from '@cassiopeia/protocol'
import { checkNotReadOnlyToken } from '../exchange/access'
import { BODY_BYTES_MAX } from '../exchange/body-budget'
import type { Exchange } from '../exchange/exchange'
import { bodyText } from '../exchange/json-body'
import { COLLECTION, JSON_FORM, type JsonForm, jsonForm, valueField } from '../exchange/json-forms'
import { expiryAfter } from '../exchange/parameters'
import { type Route, route } from '../exchange/route'
import { type HttpServices, KEYSPACE, LEVEL, levelOf, TIMEOUT } from '../exchange/services'
import { JSON_LINES } from './list-routes'

const LINES_MAX = 10_000
/** The maximum number of lines in an atomic batch. SDK transactions allow as many keys. */
const ATOMIC_MAX = 1_024
/**
 * How many operations run at the same time, and how many of them may be reads. The limit for reads
 * is lower, because their results are all in memory and may be large.
 */
const AT_ONCE = 128
const READS_AT_ONCE = 16

interface Operation {
  readonly do: 'get' | 'set' | 'delete'
  /** The keyspace's internal prefix is added once all lines are parsed. */
  key: Buffer
  /** The new value, for 'set' and 'delete'. */
  readonly next?: EncodedValue | null
  readonly ttlMs?: number | undefined
}

/** `POST /v1/batch`: operations on many keys in one request. */
export function batchRoutes(services: HttpServices): readonly Route[] {
  const { node } = services
  const { keyService, collections } = node
  const batch = route({
    method: 'POST',
    path: '/v1/batch',
    summary: 'Reads, sets and deletes many keys',
    parameters: {
      keyspace: KEYSPACE,
      atomic: {
        type: 'flag',
        doc: `Executes all lines atomically, or none; at most ${ATOMIC_MAX} lines.`,
      },
      json: JSON_FORM,
      consistency: LEVEL,
      timeout: TIMEOUT,
    },
    body: { [JSON_LINES]: OPERATION_LINE },
    answers: {
      200: {
        doc: 'One line for each line of the request, in the same order. If an operation has failed, its line has an error.',
        content: { [JSON_LINES]: RESULT_LINE },
      },
    },
    async run(exchange, parameters) {
      const { atomic = false, consistency, timeout } = parameters
      const json = jsonForm(parameters.json)
      const lineOf = (result: object) => `${json.write(result)}\n`
      let { body, deadlineMs } = await services.receive(exchange, BODY_BYTES_MAX, timeout)
      const operations = parseOperations(body, json)
      for (const each of operations) each.key = exchange.keyspace.wholeKey(each.key)
      if (exchange.span !== undefined) for (const { key } of operations) exchange.span.carry(key)
      const changes = operations.some((each) => each.do !== 'get')
      if (changes) checkNotReadOnlyToken(exchange)
      exchange.guard(changes ? 'write' : 'read', () => {
        for (const { key, next } of operations) {
          exchange.login.checkKey(next === undefined ? 'read' : 'write', exchange.what, key)
        }
      })
      if (atomic) {
        const results = await runAtomic(exchange, operations, deadlineMs, json)
        exchange.send(200, { 'Content-Type': JSON_LINES }, results.map(lineOf).join(''))
        return
      }
      exchange.begin(200, { 'Content-Type': JSON_LINES })
      const level = levelOf(exchange, consistency)
      // A separate function, so that the values can be freed while the client reads the answer.
      const runSome = async (some: readonly Operation[]): Promise<void> => {
        exchange.checkAgain()
        const results = await Promise.all(
          some.map((each) => runOne(exchange, each, level, deadlineMs, json).catch(failureOf)),
        )
        // The time that the client takes to read does not count towards the timeout.
        const leftMs = deadlineMs - node.transport.time.refresh()
        return exchange.write(results.map(lineOf).join('')).then(() => {
          deadlineMs = node.transport.time.refresh() + leftMs
        })
      }
      for (const some of inGroups(operations)) await runSome(some)
      exchange.end()
    },
  })

  /** Call this when the line runs, so that its time to live does not pass while it waits. */
  function toStore(next: EncodedValue | null, ttlMs: number | undefined): StoredValue | null {
    return next && { ...next, expiryMs: expiryAfter(ttlMs, node.wallMs()) }
  }

  async function runOne(
    exchange: Exchange,
    { key, next, ttlMs }: Operation,
    level: ConsistencyCode,
    deadlineMs: number,
    json: JsonForm,
  ): Promise<object> {
    if (next === undefined) return shown(await collections.read(key, level, deadlineMs), json)
    const value = toStore(next, ttlMs)
    const { stamp } = await keyService.write(key, value, level, deadlineMs, exchange.session)
    return { stamp: formatStamp(stamp, 0) }
  }

  function runAtomic(
    exchange: Exchange,
    operations: readonly Operation[],
    deadlineMs: number,
    json: JsonForm,
  ): Promise<object[]> {
    if (operations.length > ATOMIC_MAX) {
      throw new CassioError(
        'CASSIO_INVALID',
        `an atomic batch may have at most ${ATOMIC_MAX} lines`,
      )
    }
    const batchKeys = operations.map(({ key }) => key)
    const program = (keys: AtomicKeys): object[] => {
      let bytes = 0
      return operations.map(({ key, next, ttlMs }) => {
        if (next !== undefined) {
          return keys.update(key, () => ({ next: toStore(next, ttlMs), reply: {} }))
        }
        const stored = keys.find(key)
        const found = stored?.kind === HEADER_KIND ? collections.valueOf(stored) : stored
        bytes += found?.bytes.length ?? 0
        checkAnswer(exchange, bytes)
        return shown(found, json)
      })
    }
    return keyService.transact(program, batchKeys, { deadlineMs, client: exchange.session })
  }

  return [batch]
}

/**
 * Checks the total size of the values that an atomic batch reads, before the batch commits. The
 * total can be huge, because many lines may read the same key.
 * @throws CassioError
 */
function checkAnswer(exchange: Exchange, bytes: number): void {
  if (bytes > READ_BYTES_MAX) throw tooManyBytes()
  exchange.checkMemory(bytes)
}

const KEY_FIELD = { description: 'Text, or {"$bytes": BASE64}.' }
const OPERATION_LINE = Object.freeze({
  type: 'object',
  required: ['do', 'key'],
  properties: {
    do: { enum: ['get', 'set', 'delete'] },
    key: KEY_FIELD,
    value: { description: 'Only for set, in the form that the parameter json selects.' },
    ttl: { type: 'string', description: 'Only for set: how long the value lives: 30s, or never.' },
  },
})
const RESULT_LINE = Object.freeze({
  type: 'object',
  properties: {
    found: { type: 'boolean', description: 'Only for get: whether the key has a value.' },
    value: { description: 'In the form that the parameter json selects.' },
    collection: COLLECTION,
    expiresAtMs: { type: 'integer' },
    stamp: { type: 'string' },
    error: { type: 'object' },
  },
})

/** Splits a batch into groups. The operations of a group run concurrently, on distinct keys. */
function* inGroups(operations: readonly Operation[]): Generator<readonly Operation[], void> {
  let some: Operation[] = []
  let reads = 0
  const keys = new KeySet()
  for (const operation of operations) {
    const name = operation.key.toString('latin1')
    if (some.length === AT_ONCE || reads === READS_AT_ONCE || keys.has(name)) {
      yield some
      some = []
      reads = 0
      keys.clear()
    }
    some.push(operation)
    if (operation.do === 'get') reads += 1
    keys.add(name)
  }
  if (some.length > 0) yield some
}

function shown(found: FoundValue | undefined, json: JsonForm): object {
  if (found === undefined) return { found: false }
  const { kind, bytes, expiryMs, stamp } = found
  return {
    found: true,
    ...valueField(json, kind, bytes),
    ...(expiryMs !== 0 && { expiresAtMs: expiryMs }),
    // A value that the atomic batch itself has set gets its stamp only when the batch is committed.
    ...(stamp.length > 0 && { stamp: formatStamp(stamp, 0) }),
  }
}

function failureOf(error: Failure): object {
  return { error: errorToWire(error) }
}

/** @throws CassioError CASSIO_INVALID with the number of the line. */
function parseOperations(body: Buffer, json: JsonForm): readonly Operation[] {
  const text = bodyText(body)
  const operations: Operation[] = []
  let number = 0
  // The lines are read one by one, because a body may have millions of them.
  for (let at = 0, end = 0; at < text.length; at = end + 1) {
    end = text.indexOf('\n', at)
    if (end < 0) end = text.length
    number += 1
    if (number > LINES_MAX) {
      throw new CassioError('CASSIO_INVALID', `a batch may have at most ${LINES_MAX} lines`)
    }
    const line = text.slice(at, end)
    if (line.trim() === '') continue
    try {
      operations.push(parseOperation(readJson(line), json))
    } catch (error) {
      throw new CassioError('CASSIO_INVALID', `line ${number}: ${(error as Error).message}`)
    }
  }
  return operations
}

function parseOperation(line: unknown, json: JsonForm): Operation {
  if (typeof line !== 'object' || line === null || Array.isArray(line)) {
    throw new RangeError('a line must be one operation, such as {"do":"get","key":"a"}')
  }
  const { do: what, key: name, ...rest } = line as Readonly<Record<string, unknown>>
  const { value, ttl, ...others } = rest
  if (what !== 'get' && what !== 'set' && what !== 'delete') {
    throw new RangeError('"do" must be get, set or delete')
  }
  const [other] = Object.keys(what === 'set' ? others : rest)
  if (other !== undefined) throw new RangeError(`unknown field ${JSON.stringify(other)}`)
  if (name === undefined) throw new RangeError('the line has no key')
  const notation = readKeyNotation(name)
  const key = typeof notation === 'string' ? encodeText(notation, 'key') : notation
  if (what === 'get') return { do: what, key }
  if (what === 'delete') return { do: what, key, next: null }
  if (value === undefined) throw new RangeError('the line has no value')
  const { kind, bytes } = json.read(value)
  const ttlMs =
    ttl === undefined
      ? ttl
      : ttl === 'never'
        ? Number.POSITIVE_INFINITY
        : parseDuration(String(ttl))
  return { do: what, key, next: { kind, bytes }, ttlMs }
}
