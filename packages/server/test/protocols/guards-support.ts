import type { CqlConnection } from '@cassiopeia/cql'
import {
  type ControlMethod,
  encodeCall,
  inKeyspace,
  MessageType,
  ValueKind,
} from '@cassiopeia/protocol'
import { cellOf, type WireClient } from '../../../kv/test/node/wire-client'
import type { RespClient } from '../../../redis/test/resp-client'
import { type SimulatedCluster, storedList } from '../../src'
import { ask } from './http/http-client'

/** One user's ways to node 0. Each outcome is an error's code, or 'served'. */
export interface Callers {
  readonly cluster: SimulatedCluster
  readonly wire: WireClient
  readonly redis: RespClient
  readonly cql: () => Promise<CqlConnection>
  readonly headers: Readonly<Record<string, string>>
  /** The keyspace as the clients have found it, in the map of `epoch`. */
  readonly keyspace: { readonly name: string; readonly id: number; readonly epoch: number }
}

/**
 * - keyspace: the request is in the callers' keyspace;
 * - waits: it waits for its turn on a busy node;
 * - writes, grows: it changes keys; it adds bytes to them;
 * - onlyRefused: it needs a table or a stream, so it is sent only where a guard refuses it.
 */
export type Trait = 'keyspace' | 'waits' | 'writes' | 'grows' | 'onlyRefused'

/** @param key Each request has a key of its own. */
type Send = (callers: Callers, key: string) => Promise<string>
export type GuardedRequest = readonly [name: string, traits: readonly Trait[], send: Send]

export const TIMEOUT_MS = 300
const READ: Trait[] = ['keyspace', 'waits']
const DELETE: Trait[] = [...READ, 'writes']
const WRITE: Trait[] = [...DELETE, 'grows']
const SCAN: Trait[] = ['keyspace']

const codeIn = (text: string) => /CASSIO_[A-Z_]+/.exec(text)?.[0]
const wholeKey = ({ keyspace }: Callers, key: string) => inKeyspace(keyspace.id, Buffer.from(key))
const optionsOf = ({ wire, keyspace }: Callers) => ({
  epoch: keyspace.epoch,
  deadline: wire.deadline(TIMEOUT_MS),
})

async function answerOf({ wire }: Callers): Promise<string> {
  const answer = await wire.answer(1)
  return codeIn(answer) ?? (answer.startsWith('closed') ? answer : 'served')
}

const get: Send = (callers, key) => {
  callers.wire.get(1, wholeKey(callers, key), optionsOf(callers))
  return answerOf(callers)
}

function put(value: string | null): Send {
  return (callers, key) => {
    callers.wire.put(1, cellOf(wholeKey(callers, key), value), optionsOf(callers))
    return answerOf(callers)
  }
}

function call(method: ControlMethod, paramsOf: (key: Buffer, callers: Callers) => object): Send {
  return (callers, key) => {
    const { epoch, deadline } = optionsOf(callers)
    const params = paramsOf(wholeKey(callers, key), callers)
    callers.wire.send(MessageType.CALL, encodeCall(1, deadline, method, params, epoch))
    return answerOf(callers)
  }
}

function serial(command: object): Send {
  return call('serial', (key) => ({ key, command, token: '1'.padStart(32, '0') }))
}

/** Redis' own texts have no code. */
const WORDS: Readonly<Record<string, string>> = {
  NOPERM: 'CASSIO_FORBIDDEN',
  READONLY: 'CASSIO_UNAVAILABLE',
}

/** Sends the lines as a pipeline. The first error counts. */
function redis(...lines: string[]): Send {
  return async ({ cluster, redis: client }, key) => {
    const asked = lines.map((line) => client.ask(...line.replaceAll('KEY', key).split(' ')))
    const error = (await cluster.run(Promise.all(asked))).find((each) => each instanceof Error)
    if (error === undefined) return 'served'
    return codeIn(error.message) ?? WORDS[error.message.split(' ')[0]!] ?? error.message
  }
}

function http(line: string, body = '', more: Callers['headers'] = {}): Send {
  return async ({ cluster, headers, keyspace }, key) => {
    const [method, path] = line.replace('KEY', key).replace('SPACE', keyspace.name).split(' ')
    const question = { headers: { ...headers, ...more }, body: body.replace('KEY', key) }
    const { status, body: text } = await ask(cluster, method!, path!, question)
    return codeIn(text) ?? (status < 300 || status === 404 ? 'served' : `${status} ${text}`)
  }
}

/** The keyspace's error has Cassandra's text. */
function cql(line: string): Send {
  return async ({ cluster, cql: connect, keyspace }, key) => {
    const text = line.replace('SPACE', keyspace.name).replace('KEY', `'${key}'`)
    const asking = connect().then((connection) => connection.query(text))
    const refusal = await cluster.run(asking.then(() => '').catch(({ message }: Error) => message))
    if (/keyspace .* does not exist/i.test(refusal)) return 'CASSIO_NO_KEYSPACE'
    return codeIn(refusal) ?? (refusal || 'served')
  }
}

const level = 'QUORUM'
const value = { kind: ValueKind.bytes, bytes: Buffer.from('v'), expiryMs: 0 }
const args = [Buffer.from('f'), Buffer.from('v')]
const page = storedList(args)
const BATCH = '{"do":"set","key":"KEY","value":1}\n'
const STATEMENTS = [{ sql: 'DELETE FROM items' }]
const JSON_BODY = { 'Content-Type': 'application/json' }

export const REQUESTS: readonly GuardedRequest[] = [
  ['SDK get', READ, get],
  ['SDK set', WRITE, put('v')],
  ['SDK delete', DELETE, put(null)],
  ['SDK atomic get', READ, serial({ do: 'get' })],
  ['SDK atomic set', WRITE, serial({ do: 'set', value })],
  ['SDK touch', DELETE, call('touch', (key) => ({ key, level, ttlMs: 1_000 }))],
  [
    'SDK transaction',
    WRITE,
    call('transaction', (key) => ({ reads: [], writes: [{ key, value }] })),
  ],
  ['SDK hlen', READ, call('collection-read', (key) => ({ key, level, name: 'hlen', args: [] }))],
  ['SDK hset', WRITE, serial({ do: 'collection', name: 'hset', args })],
  ['SDK items', READ, call('items', (key) => ({ key, level, limit: 1 }))],
  ['SDK stage', WRITE, call('stage', (key) => ({ key, id: key, do: 'append', number: 0, page }))],
  [
    'SDK scan',
    SCAN,
    call('scan-by-key', (prefix) => ({ prefix, partition: 0, level, limit: 1, keysOnly: true })),
  ],
  [
    'SDK lease',
    ['keyspace', 'writes'],
    call('lease-take', (_, { keyspace }) => {
      return { keyspace: keyspace.id, name: 'lease', id: '1'.repeat(32), ttlMs: 60_000 }
    }),
  ],
  ['SDK SQL', ['onlyRefused', 'writes'], call('sql-write', () => ({ statements: STATEMENTS }))],

  ['Redis GET', READ, redis('GET KEY')],
  ['Redis SET', WRITE, redis('SET KEY v')],
  ['Redis SETEX', WRITE, redis('SETEX KEY 60 v')],
  ['Redis MSET', WRITE, redis('MSET KEY v KEY2 v')],
  ['Redis SET NX', WRITE, redis('SET KEY v NX')],
  ['Redis DEL', DELETE, redis('DEL KEY')],
  ['Redis HLEN', READ, redis('HLEN KEY')],
  ['Redis HSET', WRITE, redis('HSET KEY f v')],
  ['Redis SCAN', READ, redis('SCAN 0')],
  ['Redis script', WRITE, redis("EVAL redis.call('set','KEY','v') 1 KEY")],
  // EXEC waits, but is never refused for that.
  ['Redis MULTI', ['keyspace', 'writes', 'grows'], redis('MULTI', 'SET KEY v', 'EXEC')],

  ['HTTP GET', READ, http('GET /v1/keys/KEY?keyspace=SPACE')],
  ['HTTP PUT', WRITE, http('PUT /v1/keys/KEY?keyspace=SPACE', 'v')],
  [
    'HTTP PUT if absent',
    WRITE,
    http('PUT /v1/keys/KEY?keyspace=SPACE', 'v', { 'If-None-Match': '*' }),
  ],
  ['HTTP DELETE', DELETE, http('DELETE /v1/keys/KEY?keyspace=SPACE')],
  ['HTTP counter', WRITE, http('POST /v1/counters/KEY?keyspace=SPACE')],
  ['HTTP batch', WRITE, http('POST /v1/batch?keyspace=SPACE', BATCH)],
  ['HTTP atomic batch', WRITE, http('POST /v1/batch?atomic&keyspace=SPACE', BATCH)],
  ['HTTP items', READ, http('GET /v1/items/KEY?keyspace=SPACE')],
  ['HTTP groups', [...READ, 'onlyRefused'], http('GET /v1/groups/KEY?keyspace=SPACE')],
  [
    'HTTP HGET',
    READ,
    http('POST /v1/items/KEY?keyspace=SPACE', '{"commands":[{"run":["HGET","f"]}]}'),
  ],
  [
    'HTTP SADD',
    WRITE,
    http('POST /v1/items/KEY?keyspace=SPACE', '{"commands":[{"run":["SADD","m"]}]}'),
  ],
  ['HTTP scan', SCAN, http('GET /v1/keys?keyspace=SPACE')],
  ['HTTP file', ['writes'], http('POST /v1/files', 'KEY')],
  [
    'HTTP SQL',
    ['onlyRefused', 'writes'],
    http('POST /v1/transactions', '["DELETE FROM items"]', JSON_BODY),
  ],

  ['CQL SELECT', READ, cql('SELECT * FROM SPACE.t WHERE k = KEY')],
  ['CQL scan', READ, cql('SELECT * FROM SPACE.t')],
  ['CQL INSERT', WRITE, cql('INSERT INTO SPACE.t (k) VALUES (KEY)')],
  ['CQL IF NOT EXISTS', WRITE, cql('INSERT INTO SPACE.t (k) VALUES (KEY) IF NOT EXISTS')],
  ['CQL batch', WRITE, cql('BEGIN BATCH INSERT INTO SPACE.t (k) VALUES (KEY) APPLY BATCH')],
  ['CQL DELETE', DELETE, cql('DELETE FROM SPACE.t WHERE k = KEY')],
]
