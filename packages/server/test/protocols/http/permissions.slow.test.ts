import { createHash } from 'node:crypto'
import { makeToken } from '@cassiopeia/protocol'
import { needOfRoute, ROUTE_NEEDS } from '../../../../kv/src/cluster/access/needs/http'
import type { NodeContext } from '../../../../kv/src/services/keys/node-context'
import { WireClient } from '../../../../kv/test/node/wire-client'
import type { SimulatedCluster } from '../../../src'
import { allRoutes } from '../../../src/protocols/http/all-routes'
import { nameOf } from '../../../src/protocols/http/exchange/route'
import { HEALTH_PATHS } from '../../../src/protocols/http/health'
import { type Answer, linesOf, parseAnswers } from './http-client'
import {
  basic,
  bearer,
  grantOf,
  type Headers,
  jsonOf,
  ROOT,
  SECRET,
  type Send,
  withUsers,
} from './users-support'

const FOREIGN = 'foreign/key'
const VALUE = 'foreign value'
const FILE = createHash('sha256').update(VALUE).digest('hex')
const RYAN = basic('ryan')
const NAMES = Object.keys(ROUTE_NEEDS)
const CONDITIONS: readonly Headers[] = [{}, { 'If-Match': '*' }, { 'If-None-Match': '*' }]
const BODIES: Readonly<Record<string, unknown>> = {
  'POST /v1/batch': { do: 'get', key: FOREIGN },
  'POST /v1/cql': 'TRUNCATE other',
}

/** A request to a route, about a key or a file of others. */
function lineFor(name: string): string {
  const line = name
    .replace('{key...}', FOREIGN)
    .replace('{key}', FILE)
    .replace('{name}', 'other')
    .replace('{id}', 'f'.repeat(32))
  if (line === 'GET /v1/watch') return `${line}?key=${FOREIGN}&timeout=1s`
  if (line === 'POST /v1/tokens') return `${line}?user=other`
  return /^GET \/v1\/(keys|browse|usage)$/.test(line) ? `${line}?prefix=foreign/` : line
}

/** Sends requests to all routes except the console's page, which needs a build. */
async function sweep(send: Send, headers: Headers): Promise<Record<string, Answer>> {
  const answers: Record<string, Answer> = {}
  for (const name of NAMES.filter((each) => each !== 'GET /')) {
    const body = BODIES[name] ?? ''
    const answer = await send(headers, lineFor(name), body)
    answers[name] = { ...answer, headers: { ...answer.headers, date: '' } }
  }
  return answers
}

async function storeForeign(send: Send): Promise<void> {
  expect((await send(ROOT, `PUT /v1/keys/${FOREIGN}`, VALUE)).status).toBe(204)
  expect(jsonOf(await send(ROOT, 'POST /v1/files', VALUE)).key).toBe(FILE)
}

function namesWith(answers: Record<string, Answer>, status: number): string[] {
  return Object.keys(answers).filter((name) => answers[name]!.status === status)
}

/** Sends the head of a request, and leaves the connection open. */
async function begin(cluster: SimulatedCluster, line: string, headers: Headers) {
  const wire = await WireClient.dial(cluster.simulation, cluster.contactPoints[0]!)
  const all = Object.entries({ Host: 'node', Connection: 'close', ...headers })
  wire.write(
    Buffer.from(`${line} HTTP/1.1\r\n${all.map((each) => `${each.join(': ')}\r\n`).join('')}\r\n`),
  )
  await cluster.simulation.advance(500)
  return wire
}

describe('http: permissions', () => {
  test('http: the table of permissions: a row for each route, and no other', () => {
    const budgets = { meters: { add(_meters: object) {} } }
    const node = { settings: { memory: { limits: {} } }, transport: {}, budgets } as NodeContext
    const routes = [
      ...allRoutes(node, () => null!, null!, null!).map(nameOf),
      ...HEALTH_PATHS.map((path) => `GET ${path}`),
    ]
    expect([...NAMES].sort()).toEqual(routes.sort())
    expect(needOfRoute('GET /v1/new')).toBe('root')
  })

  test('http: all routes, as a user of other keys: refused alike, whether the key exists or not', async () => {
    await withUsers({ ryan: ['write orders/'], other: [] }, async (send) => {
      const sweepAll = async () => {
        const all = []
        for (const each of CONDITIONS) all.push(await sweep(send, { ...RYAN, ...each }))
        return all
      }
      const before = await sweepAll()
      await storeForeign(send)
      expect(await sweepAll()).toEqual(before)
      const open = NAMES.filter((name) => ROUTE_NEEDS[name] === 'anyone')
      const byLogin = ['GET /v1/placement', 'GET /v1/keyspaces', 'GET /v1/leases', 'GET /v1/tables']
      const refused = NAMES.filter((name) => ![...open, ...byLogin].includes(name))
      expect(namesWith(before[0]!, 403)).toEqual(refused)
      for (const name of refused) expect(jsonOf(before[0]![name]!).code).toBe('CASSIO_FORBIDDEN')
      expect(namesWith(await sweep(send, {}), 401)).toEqual(
        NAMES.filter((name) => !open.includes(name)),
      )
      expect((await send(ROOT, `GET /v1/keys/${FOREIGN}`)).body).toBe(VALUE)
    })
  })

  test("http: all routes, with 'metrics': the figures, but not the name of a busy key", async () => {
    await withUsers({ ryan: ['metrics'], other: [] }, async (send, cluster) => {
      await storeForeign(send)
      const reads = `${JSON.stringify({ do: 'get', key: FOREIGN })}\n`.repeat(2_000)
      await send(ROOT, 'POST /v1/batch', reads)
      await cluster.simulation.advance(11_000)
      expect((await send(ROOT, 'GET /v1/hot-keys')).body).toContain(FOREIGN)
      const answers = await sweep(send, RYAN)
      const served = namesWith(answers, 200)
      expect(served).toEqual(
        expect.arrayContaining(NAMES.filter((name) => ROUTE_NEEDS[name] === 'metrics')),
      )
      expect(served.filter((name) => answers[name]!.body.includes('foreign'))).toEqual([])
    })
  })

  test('http: all routes, with cassio1 tokens: keep their old rights, and get none over users', async () => {
    await withUsers({ other: [] }, async (send, cluster) => {
      const untilMs = cluster.machine(0).ports.clock.wallMs() + 3_600_000
      const isNew = (name: string) =>
        /users|tokens|refusals|cql|rows$|^(?!GET).*(members|repair|keyspaces)/.test(name)
      const writer = await sweep(send, bearer(makeToken(SECRET, 'write', untilMs)))
      expect(namesWith(writer, 403)).toEqual(NAMES.filter(isNew))
      const reader = await sweep(send, bearer(makeToken(SECRET, 'read', untilMs)))
      const writes = NAMES.filter(
        (name) =>
          !/^(GET|OPTIONS)|session|batch|queries|subscriptions|updates/.test(name) && !isNew(name),
      )
      expect(namesWith(reader, 403).filter((name) => !isNew(name))).toEqual(writes)
      for (const name of writes) expect(jsonOf(reader[name]!).code).toBe('CASSIO_UNAUTHORIZED')
    })
  })

  test('http: write-only: sets and deletes, but learns nothing by conditions, HEAD or counters', async () => {
    await withUsers({ ryan: ['write-only in/'] }, async (send) => {
      const statuses = async () => {
        const all = [
          await send(RYAN, 'HEAD /v1/keys/in/a'),
          await send(RYAN, 'POST /v1/counters/in/a'),
        ]
        for (const each of CONDITIONS.slice(1)) {
          all.push(await send({ ...RYAN, ...each }, 'PUT /v1/keys/in/a', '2'))
          all.push(await send({ ...RYAN, ...each }, 'DELETE /v1/keys/in/a'))
        }
        return new Set(all.map(({ status }) => status))
      }
      expect(await statuses()).toEqual(new Set([403]))
      expect((await send(RYAN, 'PUT /v1/keys/in/a', '1')).status).toBe(204)
      expect(await statuses()).toEqual(new Set([403]))
      const del = (key: string) => send(RYAN, 'POST /v1/batch?atomic', { do: 'delete', key })
      expect([(await del('in/a')).body, (await del('in/b')).body]).toEqual(['{}\n', '{}\n'])
    })
  })

  test.each(['', '?atomic'])(
    'http: a batch%s with one forbidden line: nothing is done',
    async (query) => {
      await withUsers({ ryan: ['write a/', 'read b/'] }, async (send) => {
        const batch = (...lines: object[]) =>
          send(RYAN, `POST /v1/batch${query}`, lines.map((each) => JSON.stringify(each)).join('\n'))
        const set = { do: 'set', key: 'a/1', value: 1 }
        expect((await batch(set, { do: 'delete', key: 'b/1' })).status).toBe(403)
        expect((await send(RYAN, 'GET /v1/keys/a/1')).status).toBe(404)
        expect((await batch(set, { do: 'get', key: 'b/1' })).status).toBe(200)
      })
    },
  )

  test('http: lists and watches: only the prefixes that the user may read', async () => {
    await withUsers({ ryan: ['read a/', 'write c/', 'write-only b/'] }, async (send, cluster) => {
      const wire = await begin(cluster, 'GET /v1/watch?timeout=10s', RYAN)
      for (const key of ['a/1', 'b/1', 'c/1', 'd/1']) await send(ROOT, `PUT /v1/keys/${key}`, '1')
      await wire.untilClosed(30_000)
      const keysOf = (answer: Answer) =>
        linesOf(answer)
          .flatMap((line) => (line as { key?: string }).key ?? [])
          .sort()
      expect(keysOf(parseAnswers(wire.text)[0]!)).toEqual(['a/1', 'c/1'])
      for (const query of ['', '?order=key', '?from=a&to=z']) {
        expect(keysOf(await send(RYAN, `GET /v1/keys${query}`))).toEqual(['a/1', 'c/1'])
      }
    })
  })

  test.each([
    ['its user is removed', 'DELETE /v1/users/ryan', '', 'CASSIO_UNAUTHORIZED'],
    ['its token is revoked', 'DELETE /v1/users/ryan/tokens', '', 'CASSIO_UNAUTHORIZED'],
    ['its token expires', 'GET /v1/users', '', 'CASSIO_UNAUTHORIZED'],
    [
      'a grant is revoked',
      'PATCH /v1/users/ryan',
      { revoke: [grantOf('read a/')] },
      'CASSIO_FORBIDDEN',
    ],
  ])('http: a watch: ends when %s', async (_why, line, body, code) => {
    await withUsers({ ryan: ['read a/', 'read b/'], other: [] }, async (send, cluster) => {
      const { token } = jsonOf(await send(RYAN, 'POST /v1/tokens?ttl=20s'))
      const wire = await begin(cluster, 'GET /v1/watch', bearer(token))
      await send(ROOT, 'DELETE /v1/users/other')
      await send(ROOT, 'PUT /v1/keys/a/before', '1')
      await cluster.simulation.advance(1_000)
      expect((await send(ROOT, line, body)).status).toBe(200)
      if (line.startsWith('GET')) await cluster.simulation.advance(21_000)
      await send(ROOT, 'PUT /v1/keys/a/after', '1')
      await wire.untilClosed(1_000)
      expect(wire.text).toContain('a/before')
      expect(wire.text).not.toContain('a/after')
      expect(linesOf(parseAnswers(wire.text)[0]!).at(-1)).toMatchObject({ event: 'error', code })
    })
  })

  test.each(['PUT /v1/keys/a', 'POST /v1/files'])(
    'http: %s, whose user is removed before the body arrives: nothing is stored',
    async (line) => {
      await withUsers({ ryan: ['write a', 'files'] }, async (send, cluster) => {
        const wire = await begin(cluster, line, { ...RYAN, 'Content-Length': '1' })
        await send(ROOT, 'DELETE /v1/users/ryan')
        wire.write(Buffer.from('1'))
        await wire.untilClosed(30_000)
        expect(parseAnswers(wire.text)[0]!.status).toBe(401)
        expect(
          (await send(ROOT, 'GET /v1/keys')).body + (await send(ROOT, 'GET /v1/files')).body,
        ).toBe('')
      })
    },
  )

  test("http: the grant 'files': files, and no keys", async () => {
    await withUsers({ ryan: ['files'] }, async (send) => {
      expect((await send(RYAN, 'POST /v1/files', VALUE)).status).toBe(201)
      expect((await send(RYAN, `GET /file/${FILE}`)).body).toBe(VALUE)
      expect(linesOf(await send(RYAN, 'GET /v1/files'))).toHaveLength(1)
      expect((await send(RYAN, 'GET /v1/keys')).status).toBe(403)
    })
  })
})
