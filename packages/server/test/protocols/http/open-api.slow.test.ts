import { openapi } from '@apidevtools/openapi-schemas'
import Ajv2020 from 'ajv/dist/2020'
import { withCluster } from '../../../../kv/test/node/support'
import { RespClient } from '../../../../redis/test/resp-client'
import type { SimulatedCluster } from '../../../src'
import { ask, linesOf } from './http-client'

interface Described {
  readonly parameters: readonly {
    readonly name: string
    readonly in: string
    readonly schema: { readonly pattern?: string }
  }[]
  readonly responses: Readonly<
    Record<string, { content?: Record<string, { schema: object }>; headers?: object }>
  >
}
type Paths = Readonly<Record<string, Readonly<Record<string, Described>>>>

const PART = { 'Content-Type': 'application/offset+octet-stream' }

/** One request for each thing that the API describes, and the status that it is to have. */
const QUESTIONS: readonly (readonly [string, string, number, string?, object?])[] = [
  ['post', '/v1/counters/{key}', 200],
  ['put', '/v1/keys/{key}', 204, '{"n":1}'],
  ['get', '/v1/keys/{key}', 200],
  ['get', '/v1/keys', 200],
  ['get', '/v1/items/{key}', 200],
  ['post', '/v1/items/{key}', 200, '{"commands":[{"run":["RPUSH","b"]}]}'],
  ['post', '/v1/items/{key}', 409, '{"commands":[{"run":["LINDEX",0],"expect":"b"}]}'],
  ['get', '/v1/groups/{key}', 200],
  ['get', '/v1/browse', 200],
  ['get', '/v1/usage', 200],
  ['get', '/v1/leases', 200],
  ['get', '/v1/slow-requests', 200],
  ['get', '/v1/watch', 200, '', { 'Cassio-Timeout': '1s' }],
  ['post', '/v1/batch', 200, '{"do":"get","key":"k"}'],
  ['put', '/v1/schema', 200, 'CREATE TABLE t (id INTEGER PRIMARY KEY) STRICT'],
  ['get', '/v1/schema', 200],
  ['post', '/v1/transactions', 200, '["INSERT INTO t VALUES (1)"]'],
  ['post', '/v1/queries', 200, '"SELECT * FROM t"'],
  // The successful answers of these three never end. `test/sql` checks their lines.
  ['post', '/v1/subscriptions', 400, '"SELECT * FROM missing"'],
  ['get', '/v1/subscriptions/{id}', 404],
  ['post', '/v1/updates/{table}', 400],
  // `test/tables/browsing.slow.test.ts` checks the answers for tables that exist.
  ['get', '/v1/tables', 200],
  ['get', '/v1/tables/{table}/rows', 404],
  ['post', '/v1/cql', 200, '{"query": "SELECT key FROM system.local"}'],
  ['get', '/v1/status', 200],
  ['patch', '/v1/members', 200, '{"removeDeadAfterMs":1800000}'],
  ['get', '/v1/members', 200],
  ['get', '/v1/where/{key}', 200],
  ['get', '/v1/placement', 200],
  ['get', '/v1/repair', 200],
  ['post', '/v1/repair', 202, '', { 'Cassio-Full': 'true' }],
  ['delete', '/v1/repair', 200],
  ['get', '/v1/explain/{key}', 200],
  ['post', '/v1/keyspaces', 201, '{"name":"ryan","ttlMs":60000}'],
  ['patch', '/v1/keyspaces/{name}', 200, '{"ttlMs":null,"level":"ONE"}'],
  ['get', '/v1/keyspaces', 200, '', { 'Cassio-Sizes': 'true' }],
  ['delete', '/v1/keyspaces/{name}', 200],
  ['post', '/v1/keyspaces/{name}/undrop', 200],
  ['post', '/v1/keyspaces/{name}/purge', 409],
  ['delete', '/v1/keyspaces/{name}', 200],
  ['post', '/v1/keyspaces/{name}/purge', 200],
  ['get', '/v1/traffic', 200],
  ['get', '/v1/hot-keys', 200],
  ['get', '/v1/session', 200],
  ['post', '/v1/session', 200, '{"secret":"x"}'],
  ['post', '/v1/users', 201, '{"name":"ryan","grants":[{"kind":"read","prefix":"a"}]}'],
  ['patch', '/v1/users/{name}', 200, '{"grant":[{"kind":"files"}]}'],
  ['get', '/v1/users', 200],
  ['post', '/v1/tokens', 201, '', { 'Cassio-User': 'ryan' }],
  ['delete', '/v1/tokens/{id}', 200],
  ['delete', '/v1/users/{name}/tokens', 200],
  ['delete', '/v1/users/{name}', 200],
  ['post', '/v1/session', 401, '{"user":"ryan","password":"x"}'],
  ['get', '/v1/refusals', 200],
  ['delete', '/v1/session', 204],
  ['get', '/v1/openapi.json', 200],
  ['post', '/v1/files', 201, 'one'],
  ['post', '/v1/files', 200, 'one'],
  ['get', '/v1/files', 200],
  ['get', '/v1/files/{key}', 200],
  ['get', '/v1/files/{key}', 206, '', { Range: 'bytes=1-' }],
  ['delete', '/v1/files/{key}', 200],
  ['post', '/v1/uploads', 201, '', { 'Upload-Length': '5' }],
  ['patch', '/v1/uploads/{key}', 204, 'two', { 'Upload-Offset': '0', ...PART }],
  ['get', '/v1/uploads/{key}', 200],
  ['patch', '/v1/uploads/{key}', 409, 'two', { 'Upload-Offset': '0', ...PART }],
  ['delete', '/v1/uploads/{key}', 204],
  ['delete', '/v1/keys/{key}', 204],
  ['get', '/v1/keys/{key}', 404],
]

async function describedBy(
  cluster: SimulatedCluster,
): Promise<{ paths: Paths; components: object }> {
  return JSON.parse((await ask(cluster, 'GET', '/v1/openapi.json')).body)
}

describe('http: description', () => {
  test('http: the description: has the conditional headers and the format of durations', async () => {
    await withCluster({ nodes: 1, seed: 'open api' }, async (cluster) => {
      const { put } = (await describedBy(cluster)).paths['/v1/keys/{key}']!
      const namesIn = (place: string) =>
        put!.parameters.filter((each) => each.in === place).map(({ name }) => name)
      expect(namesIn('header')).toEqual(['If-Match', 'If-None-Match'])
      expect(namesIn('query')).toEqual(['keyspace', 'consistency', 'timeout', 'ttl', 'json'])
      const { pattern } = put!.parameters.find(({ name }) => name === 'ttl')!.schema
      for (const ttl of ['30s', '1h30m', '0.5s', 'never', '0s', '5', '', 's', '1 s']) {
        const { status } = await ask(cluster, 'PUT', `/v1/keys/k?ttl=${encodeURIComponent(ttl)}`)
        expect([ttl, new RegExp(pattern!).test(ttl)]).toEqual([ttl, status === 204])
      }
    })
  })

  test('http: the description: is valid OpenAPI, and each answer matches it', async () => {
    await withCluster({ nodes: 1, seed: 'open api', node: { secret: 'x' } }, async (cluster) => {
      const api = await describedBy(cluster)
      const ajv = new Ajv2020({ strict: false, validateFormats: false })
      // The validator takes what "#meta" leads to for another place of the schema.
      const meta = JSON.stringify(openapi.v31).replaceAll(
        '"$dynamicRef":"#meta"',
        '"$ref":"#/$defs/schema"',
      )
      const isSound = ajv.validate(JSON.parse(meta), api)
      expect(isSound ? null : ajv.errorsText()).toBeNull()
      const described = Object.entries(api.paths).flatMap(([path, methods]) =>
        Object.keys(methods).map((method) => `${method} ${path}`),
      )
      const asked = new Set(QUESTIONS.map(([method, path]) => `${method} ${path}`))
      expect(described.sort()).toEqual([...asked].sort())

      ajv.addSchema({ $id: 'api', components: api.components })
      // What was made last is asked for by the place that the answer gave it.
      const places = new Map([
        ['/v1/items', '/v1/items/list'],
        ['/v1/groups', '/v1/groups/stream'],
      ])
      const redis = await RespClient.dial(cluster)
      await cluster.run(redis.ask('AUTH', 'x'))
      await cluster.run(redis.ask('RPUSH', 'list', 'a'))
      await cluster.run(redis.ask('XGROUP', 'CREATE', 'stream', 'g', '0', 'MKSTREAM'))
      for (const [method, path, status, body = '', headers = {}] of QUESTIONS) {
        const place = places.get(path.replace('/{key}', '')) ?? path.replace('{key}', 'k')
        const url = (path.endsWith('{key}') ? place : path)
          .replace('{name}', 'ryan')
          .replace('{table}', 'missing')
          .replace('{id}', 'f'.repeat(32))
        const answer = await ask(cluster, method.toUpperCase(), url, {
          body,
          headers: { ...headers, Authorization: 'Bearer x' },
        })
        // Generated clients can send no others, and name the media type by themselves.
        const sendable = api.paths[path]![method]!.parameters.map(({ name }) => name)
        const sent = Object.keys(headers).filter((name) => !/^(Content-Type|Cassio-.*)$/.test(name))
        expect(sendable).toEqual(expect.arrayContaining(sent))
        const { location } = answer.headers
        if (location !== undefined) places.set(path, location)
        const responses = api.paths[path]![method]!.responses
        const response = responses[status] ?? responses.default!
        expect([method, path, answer.status]).toEqual([method, path, status])
        const type = answer.headers['content-type']?.split(';')[0]
        if (type === undefined) continue
        expect(Object.keys(response.content ?? {})).toContain(type)
        const text = JSON.stringify(response.content![type]!.schema)
        const schema = JSON.parse(text.replaceAll('"#/', '"api#/')) as object
        for (const each of type.includes('json') ? linesOf(answer) : [answer.body]) {
          const isValid = ajv.validate(schema, each)
          expect([method, path, isValid ? null : ajv.errorsText()]).toEqual([method, path, null])
        }
      }
    })
  })
})
