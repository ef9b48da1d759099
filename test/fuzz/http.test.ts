/** Sends HTTP requests whose body, query or header is changed, and some with changed bytes. */
import { pack } from '@cassiopeia/protocol'
import { WireClient } from '../../packages/kv/test/node/wire-client'
import { testSeeds } from '../seed'
import { fuzzNode, SECRET } from './fuzzed-node'
import type { Mutator } from './mutator'

const MUTANTS_PER_REQUEST = 12

interface Sample {
  readonly target: string
  readonly headers?: Record<string, string>
  readonly json?: unknown
  readonly lines?: unknown[]
  readonly body?: Buffer | string
}

const JSON_TYPE = { 'Content-Type': 'application/json' }
const TUS = { 'Tus-Resumable': '1.0.0' }
const TYPED = [{ $date: '2020-01-01T00:00:00Z' }, { $bigint: '7' }, { $bytes: 'AAE=' }, { a: [1] }]
const FORM =
  '--b\r\nContent-Disposition: form-data; name="f"; filename="a"\r\n\r\ntext\r\n--b--\r\n'
const OPERATIONS = [
  { do: 'set', key: 'a', value: TYPED, ttl: '1h' },
  { do: 'get', key: 'a' },
  { do: 'delete', key: 'b' },
]

/** Each is valid, if they are sent in this order. */
const SAMPLES: Sample[] = [
  { target: 'PUT /v1/keys/a?ttl=1h&consistency=ONE', json: TYPED },
  { target: 'PUT /v1/keys/b?json=plain', headers: { 'If-None-Match': '*' }, json: { a: 'b' } },
  { target: 'PUT /v1/keys/c', headers: { 'Content-Type': 'application/msgpack' }, body: pack([1]) },
  { target: 'PUT /v1/keys/d', headers: { 'Content-Type': 'text/plain; charset=utf-8' }, body: 'é' },
  { target: 'GET /v1/keys/a?timeout=1s', headers: { Accept: 'application/json;q=0.5, */*' } },
  { target: 'GET /v1/keys?from=a&to=z&limit=3&order=key' },
  { target: 'POST /v1/counters/n?by=2&min=0&max=9&ttl=1h' },
  { target: 'POST /v1/batch?timeout=1s', lines: OPERATIONS },
  { target: 'POST /v1/batch?atomic', lines: OPERATIONS },
  { target: 'GET /v1/watch?prefix=a&timeout=1ms' },
  { target: 'POST /v1/files?name=a.txt', body: 'a file' },
  {
    target: 'POST /v1/files',
    headers: { 'Content-Type': 'multipart/form-data; boundary=b' },
    body: FORM,
  },
  {
    target: 'POST /v1/uploads',
    headers: { ...TUS, 'Upload-Length': '9', 'Upload-Metadata': 'filename YQ==' },
  },
  { target: 'POST /v1/keyspaces', json: { name: 'shop', ttlMs: 9_000, replicationFactor: 1 } },
  { target: 'PATCH /v1/keyspaces/shop', json: { quotaBytes: 2 ** 30, level: 'ONE', ttlMs: null } },
  {
    target: 'POST /v1/users',
    json: { name: 'ryan', byCertificate: true, grants: [{ kind: 'write', prefix: 'a/' }] },
  },
  {
    target: 'PATCH /v1/users/ryan',
    json: { grant: [{ kind: 'read', prefix: '', keyspace: 'shop' }], limits: { connections: 2 } },
  },
  { target: 'POST /v1/tokens?ttl=1d&user=ryan' },
  { target: 'GET /v1/tables?sizes=true' },
  {
    target: 'POST /v1/cql?limit=5',
    json: { query: 'SELECT * FROM system.local WHERE key = ?', values: ['local'] },
  },
  { target: 'PUT /v1/schema', body: 'CREATE TABLE t (id INTEGER PRIMARY KEY, name TEXT UNIQUE)' },
  { target: 'POST /v1/transactions', json: [['INSERT INTO t VALUES (?, ?)', [7, 'lamp']]] },
  { target: 'POST /v1/queries?timeout=1', json: { query: 'SELECT :a', named_params: { ':a': 1 } } },
]

function bodyOf({ json, lines, body }: Sample): Buffer {
  const values = lines ?? (json === undefined ? undefined : [json])
  return Buffer.from(values?.map((value) => JSON.stringify(value)).join('\n') ?? body ?? '')
}

function encode(sample: Sample, isChunked = false): Buffer {
  const body = bodyOf(sample)
  const headers = {
    ...{ Host: 'localhost', Connection: 'close', Authorization: `Bearer ${SECRET}` },
    ...(isChunked ? { 'Transfer-Encoding': 'chunked' } : { 'Content-Length': body.length }),
    ...(sample.json !== undefined && JSON_TYPE),
    ...sample.headers,
  }
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`)
  const head = `${sample.target} HTTP/1.1\r\n${lines.join('')}\r\n`
  const parts = isChunked ? [`${body.length.toString(16)}\r\n`, body, '\r\n0\r\n\r\n'] : [body]
  return Buffer.concat([head, ...parts].map((part) => Buffer.from(part)))
}

function mutantOf(sample: Sample, mutator: Mutator): Buffer {
  const { target, headers, json, lines } = sample
  const changeOne = (values: string[]) => {
    const chosen = mutator.pick(values)
    return (value: string) => (value === chosen ? mutator.text(value) : value)
  }
  const changes: (() => Sample)[] = []
  if (json !== undefined) changes.push(() => ({ ...sample, json: mutator.value(json) }))
  if (lines !== undefined) changes.push(() => ({ ...sample, lines: [mutator.value(lines)].flat() }))
  if (bodyOf(sample).length > 0) {
    const typed = { ...(json !== undefined && JSON_TYPE), ...headers }
    changes.push(() => ({ target, headers: typed, body: mutator.bytes(bodyOf(sample)) }))
  }
  if (target.includes('=')) {
    const change = changeOne(target.match(/(?<==)[^&]*/g)!)
    const encoded = (value: string) => encodeURIComponent(`${Buffer.from(change(value))}`)
    changes.push(() => ({ ...sample, target: target.replace(/(?<==)[^&]*/g, encoded) }))
  }
  if (headers !== undefined) {
    const change = changeOne(Object.values(headers))
    const entries = () => Object.entries(headers).map(([name, value]) => [name, change(value)])
    changes.push(() => ({ ...sample, headers: Object.fromEntries(entries()) }))
  }
  const isChunked = mutator.random.chance(0.2)
  if (mutator.random.chance(0.15)) return mutator.bytes(encode(sample, isChunked))
  return encode(mutator.pick(changes)(), isChunked)
}

testSeeds('fuzz: HTTP: no accident, and the node goes on', 1, (seed) =>
  fuzzNode(seed, { secret: SECRET }, async ({ cluster, address, mutator, judge }) => {
    const exchange = async (request: Buffer, limitMs: number) => {
      const wire = await WireClient.dial(cluster.simulation, address)
      wire.write(request)
      // A watch may last, and a changed length may leave the request incomplete.
      await wire.untilClosed(limitMs).catch(() => wire.destroy())
      return wire.text
    }
    for (const sample of SAMPLES) {
      expect(await exchange(encode(sample), 30_000)).toMatch(/^HTTP\/1.1 20/)
    }
    for (const sample of SAMPLES) {
      for (let i = 0; i < MUTANTS_PER_REQUEST; i += 1) {
        const request = mutantOf(sample, mutator)
        const shown = () => `${request}`.replace(/Host.*node\r\n/s, '').replace(/x{99,}/g, 'x…')
        judge(() => JSON.stringify(shown()), await exchange(request, 1_000))
      }
    }
  }),
)
