import { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '../../../src'
import { parseStatements } from '../../../src/protocols/http/routes/sql-bodies'
import { linesOf } from '../../protocols/http/http-client'
import { jsonOf, ROOT, withUsers } from '../../protocols/http/users-support'
import { SCHEMA, stream } from './support'

type Root = (
  line: string,
  body?: unknown,
) => ReturnType<Parameters<Parameters<typeof withUsers>[1]>[0]>

function withSchema(body: (send: Root, cluster: SimulatedCluster) => Promise<void>) {
  return withUsers({}, async (send, cluster) => {
    expect((await send(ROOT, 'PUT /v1/schema', `\ufeff${SCHEMA}`)).status).toBe(200)
    await body((line, given) => send(ROOT, line, given), cluster)
  })
}

const TIME = { time: expect.any(Number) }

describe('sql: by HTTP', () => {
  test("sql: each of Corrosion's forms of a statement: the same lines", () =>
    withSchema(async (send) => {
      const body = '[["INSERT INTO items VALUES (?, ?, ?)", [9007199254740993, {"a":1}, [0,255]]]]'
      const written = jsonOf(await send('POST /v1/transactions?timeout=5', body))
      expect(written).toMatchObject({ results: [{ rows_affected: 1, ...TIME }], ...TIME })
      const sql = 'SELECT * FROM items WHERE id >'
      const forms = [
        `${sql} 1`,
        JSON.stringify(`${sql} 1`),
        [`${sql} ?`, [1]],
        [`${sql} :id`, { ':id': 1 }],
        { query: `${sql} ?`, params: [true] },
        { query: `${sql} :id`, params: null, named_params: { ':id': 1 } },
      ]
      for (const form of forms) {
        const answer = await send(
          `POST /v1/queries?after=${encodeURIComponent(written.seen)}`,
          form,
        )
        expect(answer.body.split('\n').slice(0, 2)).toEqual([
          '{"columns":["id","name","data"]}',
          '{"row":[1,[9007199254740993,"{\\"a\\":1}",[0,255]]]}',
        ])
        expect(linesOf(answer).slice(2)).toEqual([{ eoq: TIME }])
      }
    }))

  test('sql: a statement of a transaction fails: nothing is written, and the error says why', () =>
    withSchema(async (send) => {
      const sql = 'INSERT INTO wages VALUES (1, 1)'
      const answer = await send('POST /v1/transactions', [sql, sql])
      expect(answer.status).toBe(400)
      expect(jsonOf(answer).results).toEqual([{ error: expect.stringContaining('UNIQUE') }])
      expect(linesOf(await send('POST /v1/queries', 'SELECT * FROM wages'))).toHaveLength(2)
      expect(jsonOf(await send('POST /v1/queries', 'SELECT * FROM no')).error).toContain('no such')
      expect((await send('POST /v1/queries', sql)).status).toBe(400)
    }))

  test('sql: a subscription: rows, changes with rising ids, and resuming within 500 of them', () =>
    withSchema(async (send, cluster) => {
      const write = (sql: string) => send('POST /v1/transactions', sql)
      await write('INSERT INTO wages VALUES (1, 10)')
      const first = await stream(cluster, 'POST /v1/subscriptions', '"SELECT * FROM wages"', ROOT)
      const updates = await stream(cluster, 'POST /v1/updates/wages', '', ROOT)
      expect(first.id).toMatch(/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/)
      const path = `GET /v1/subscriptions/${first.id}`
      const bare = await stream(cluster, `${path}?skip_rows=true`, '', ROOT)
      // Streams have no heartbeat, and must outlast the limit for idle connections.
      await cluster.advance(400_000)
      await write('UPDATE wages SET amount = 11')
      await write('DELETE FROM wages')
      await cluster.advance(1_000)
      const changes = [{ change: ['update', 1, [1, 11], 1] }, { change: ['delete', 1, [1, 11], 2] }]
      expect(first.lines()).toEqual([
        { columns: ['id', 'amount'] },
        { row: [1, [1, 10]] },
        { eoq: { ...TIME, change_id: 0 } },
        ...changes,
      ])
      expect(bare.lines()).toEqual(changes)
      expect(updates.lines()).toEqual([{ notify: ['update', [1]] }, { notify: ['delete', [1]] }])
      first.wire.destroy()
      bare.wire.destroy()
      expect((await stream(cluster, `${path}?from=1`, '', ROOT)).lines()).toEqual([changes[1]])
      await write(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)
        INSERT INTO wages SELECT i, i FROM n`)
      await cluster.advance(1_000)
      expect((await stream(cluster, `${path}?from=2`, '', ROOT)).lines()).toHaveLength(500)
      expect((await send(`${path}?from=1`)).status).toBe(404)
      expect((await send('GET /v1/subscriptions/unknown')).status).toBe(404)
    }))

  test('sql: a new column: a subscription to SELECT * goes on with its first columns', () =>
    withSchema(async (send, cluster) => {
      const all = await stream(cluster, 'POST /v1/subscriptions', 'SELECT * FROM wages', ROOT)
      await send('PUT /v1/schema', SCHEMA.replace('amount', 'month TEXT, amount'))
      await send('POST /v1/transactions', "INSERT INTO wages VALUES (1, 'May', 10)")
      await cluster.advance(1_000)
      expect(all.lines().slice(2)).toEqual([{ change: ['insert', 1, [1, 10], 1] }])
    }))

  test('sql: the schema: a plan changes nothing, and dropping needs drop', () =>
    withSchema(async (send) => {
      const less = SCHEMA.split('\n')[0]
      expect(jsonOf(await send('PUT /v1/schema?plan', less)).needsDrop).toBe(true)
      expect((await send('PUT /v1/schema', less)).status).toBeGreaterThanOrEqual(400)
      expect(jsonOf(await send('GET /v1/schema')).tables).toHaveLength(2)
      expect((await send('PUT /v1/schema?drop', [less])).status).toBe(200)
      expect(jsonOf(await send('GET /v1/schema')).tables).toHaveLength(1)
    }))

  test('sql: damaged bodies, by seed: statements or CASSIO_INVALID', () => {
    const sound = '["a",["b",[1,null,[1,2],{"c":1e3}]],{"query":"d","named_params":{":e":"f"}}]'
    for (let seed = 0; seed < 2_000; seed += 1) {
      const random = new KeyedRandom(seed, 'bodies')
      const body = Buffer.from(sound)
      for (let i = 0; i <= seed % 3; i += 1) {
        body[random.u32() % body.length] = sound.charCodeAt(random.u32() % sound.length)
      }
      let outcome: unknown
      try {
        outcome = parseStatements(body).every(({ sql }) => typeof sql === 'string')
      } catch (error) {
        outcome = (error as { code?: string }).code === 'CASSIO_INVALID'
      }
      expect({ seed, outcome }).toEqual({ seed, outcome: true })
    }
    expect(() => parseStatements(Buffer.from('SELECT 1', 'utf16le'))).toThrow('UTF-16')
  })
})
