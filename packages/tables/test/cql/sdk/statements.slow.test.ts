import { CassioError } from '@cassiopeia/protocol'
import { insideOf } from '../../../../../test/inside'
import { collect, failure } from '../../../../kv/test/node/support'
import { ask } from '../../../../server/test/protocols/http/http-client'
import {
  basic,
  jsonOf,
  PASSWORD,
  ROOT,
  SECRET,
} from '../../../../server/test/protocols/http/users-support'
import { SdkCalls } from '../../../src/cql/sdk-calls'
import { followerOf } from '../cluster'
import { INSERT, withSdk } from './support'

const UUID = '50554d6e-29bb-11e5-b345-feff819cdc9f'
/** A type, a value, and what is read back if that differs. */
const VALUES: readonly (readonly [string, unknown, unknown?])[] = [
  ['text', `\ufeff${'🙂'.repeat(40)}`],
  ['ascii', ''],
  ['boolean', false],
  ['tinyint', -128],
  ['smallint', null],
  ['int', -0, 0],
  ['bigint', 7, 7n],
  ['bigint', -(2n ** 63n)],
  ['varint', -(10n ** 40n)],
  ['decimal', '1.50'],
  ['float', Number.NaN],
  ['double', -0],
  ['blob', Uint8Array.of(1), Buffer.of(1)],
  ['uuid', UUID],
  ['timeuuid', UUID],
  ['inet', '127.0.0.1'],
  ['timestamp', new Date(1_500), 1_500],
  ['date', new Date(0), '1970-01-01'],
  ['time', '08:00:00.000000001'],
  ['duration', '1h30m'],
  ['duration', '0s'],
  ['map<text, double>', { constructor: -0 }, new Map([['constructor', -0]])],
  ['set<int>', new Set([2, 1]), [1, 2]],
  ['map<int, frozen<list<double>>>', new Map([[1, [-0, 0.1]]])],
  ['tuple<int, text>', [1, null]],
  [
    'point',
    { x: -0 },
    new Map([
      ['x', -0],
      ['y', null],
    ]),
  ],
  ['vector<float, 2>', Float32Array.of(1, 0.5), [1, 0.5]],
]
const WRONG: Readonly<Record<string, unknown>> = {
  text: {},
  int: 1.5,
  tinyint: '',
  uuid: '',
  float: Buffer.from('1234'),
  bigint: 2 ** 60,
  'set<int>': '12',
  'tuple<int, text>': [1, 'a', 2],
  point: { z: 1 },
  'map<int, frozen<list<double>>>': 1,
  date: new Date(Number.NaN),
}

afterEach(() => jest.restoreAllMocks())

test('client.cql: values of all types come back; wrong ones are refused by name', () =>
  withSdk({}, ({ cluster, client: { cql } }) =>
    cluster.run(async () => {
      const names = VALUES.map((_, i) => `c${i}`)
      await cql.execute('CREATE TYPE point (x double, y double)')
      await cql.execute(
        `CREATE TABLE a (k int PRIMARY KEY, ${VALUES.map(([type], i) => `c${i} ${type}`)})`,
      )
      const insert = `INSERT INTO a (k, ${names}) VALUES (1, ${names.map(() => '?')})`
      await cql.execute(
        insert,
        VALUES.map(([, value]) => value),
      )
      await cql.execute(
        insert,
        names.map(() => undefined),
      )
      const { rows, columns } = await cql.execute(`SELECT ${names} FROM a WHERE k = :theKey`, {
        theKey: 1,
      })
      expect(Object.values(rows[0]!)).toEqual(VALUES.map((each) => each.at(-1)))
      expect(columns[0]).toEqual({ name: 'c0', type: 'text' })
      for (const [type, value] of Object.entries(WRONG)) {
        const name = names[VALUES.findIndex(([each]) => each === type)]
        const error = await failure(cql.execute(`UPDATE a SET ${name} = ? WHERE k = 1`, [value]))
        expect(`${error.code} ${error.message}`).toMatch(
          `CASSIO_INVALID Invalid value for ${name}:`,
        )
      }
      for (const text of ['SELEC', 'USE ks', 'SELECT * FROM missing', INSERT]) {
        expect(await failure(cql.execute(text))).toMatchObject({
          code: 'CASSIO_INVALID',
          applied: 'none',
        })
      }
      await expect(cql.execute(INSERT, [], { page: 1 } as never)).rejects.toThrow('no such option')
      await expect(cql.execute(INSERT, 'abc' as never)).rejects.toThrow('must be an array')
      await expect(cql.execute('SELECT * FROM t', { pageSize: 1 })).rejects.toThrow('no markers')
      const huge = cql.execute(INSERT, [1, 1, 'x'.repeat(17 * 2 ** 20)])
      expect(await failure(huge)).toMatchObject({ code: 'CASSIO_VALUE_TOO_LARGE', applied: 'none' })
    }),
  ))

test('client.cql: a burst of writes, pages, batches, conditions, keyspaces and signals', () =>
  withSdk({}, ({ cluster, client }) =>
    cluster.run(async () => {
      const { cql } = client
      const all = Array.from({ length: 600 }, (_, c) => c)
      await Promise.all(all.map((c) => cql.execute(INSERT, [1, c, 'v'.repeat(4_000)])))
      const select = 'SELECT c, v FROM t WHERE p = 1'
      const first = await cql.execute(select, [], { pageSize: 500 })
      const rest = await collect(cql.rows(select, [], { cursor: first.cursor, pageSize: 30 }))
      expect([first.rows.length, first.warnings]).toEqual([500, []])
      expect([...first.rows, ...rest].map(({ c }) => c)).toEqual(all)
      expect((await cql.execute(select)).rows).toHaveLength(600)

      await Promise.all(['z', 'a'].map((v) => cql.execute(INSERT, [2, 1, v])))
      const sorted = await cql.execute('SELECT c FROM t WHERE p IN (1, 2) ORDER BY c LIMIT 3')
      expect(sorted.rows.map(({ c }) => c)).toEqual([0, 1, 1])
      const failed = await cql.batch([{ query: `${INSERT} IF NOT EXISTS`, values: [2, 1, 'b'] }])
      expect(failed).toMatchObject({ applied: false, rows: [{ v: 'a' }] })
      const raise = { query: 'UPDATE n SET n = n + ? WHERE p = 1', values: [2] }
      await cql.batch([raise, { ...raise, values: [3] }], { type: 'counter' })
      expect((await cql.batch([])).applied).toBe(true)
      const other = client.keyspace('default').cql
      const counts = await other.execute('SELECT n FROM ks.n WHERE p = 1', [], {
        consistency: 'SERIAL',
      })
      expect(counts.rows).toEqual([{ n: 5n }])
      expect((await failure(other.execute(INSERT, [1, 1, '']))).code).toBe('CASSIO_INVALID')
      expect((await cql.execute('DESCRIBE TABLE t')).rows).toHaveLength(1)
      const aborted = cql.execute(select, [], { signal: AbortSignal.abort() })
      expect((await failure(aborted)).code).toBe('CASSIO_ABORTED')
    }),
  ))

test('client.cql: an outcome is unknown: only reads and idempotent writes are sent again', () =>
  withSdk({ nodes: 3 }, async ({ cluster, client: { cql } }) => {
    const run = jest.spyOn(SdkCalls.prototype, 'run')
    const attempts = async (text: string, isIdempotent?: boolean) => {
      run
        .mockClear()
        .mockRejectedValueOnce(new CassioError('CASSIO_TIMEOUT', 'late', { applied: 'unknown' }))
      await cluster.run(cql.execute(text, [], { isIdempotent })).catch(() => {})
      return run.mock.calls.length
    }
    const write = '/* select */ DELETE FROM t WHERE p = 1'
    expect(await attempts('-- all\n /* of them */ select * FROM t')).toBe(2)
    expect(await attempts(write)).toBe(1)
    expect(await attempts(write, true)).toBe(2)
    expect(run.mock.calls[1]![0]).toEqual(run.mock.calls[0]![0])

    cluster.pause(2)
    const options = { consistency: 'ALL', timeoutMs: 300 } as const
    const late = await failure(cluster.run(cql.execute(write, [], options)))
    expect(late).toMatchObject({ code: 'CASSIO_TIMEOUT', applied: 'unknown' })
    const unread = await failure(cluster.run(cql.execute('SELECT * FROM t', [], options)))
    for (const { message } of [late, unread]) expect(message).not.toMatch('too many rows')
    cluster.resume(2)
    cluster.kill(2)
    await cluster.advance(5_000)
    const refused = await failure(cluster.run(cql.execute(write, [], options)))
    expect(refused).toMatchObject({ code: 'CASSIO_UNAVAILABLE', applied: 'none' })
    await cluster.run(cql.execute(write))
  }))

test('client.cql: a request that replaces a list is repeated late: the list is not doubled', () =>
  withSdk(
    { schema: ['CREATE TABLE l (k int PRIMARY KEY, v list<int>)'] },
    async ({ cluster, client: { cql } }) => {
      const run = jest.spyOn(SdkCalls.prototype, 'run').mockClear()
      await cluster.run(cql.execute('INSERT INTO l (k, v) VALUES (1, [3, 3, 2])'))
      const [params, , deadlineMs, login] = run.mock.calls[0]!
      await cluster.advance(10_000)
      await cluster.run(cql.execute('UPDATE l SET v = v + [1], v = [4] + v WHERE k = 1'))
      const calls = run.mock.contexts[0] as SdkCalls
      await cluster.run(calls.run(params, false, deadlineMs + 11_000, login))
      const { rows } = await cluster.run(cql.execute('SELECT v FROM l'))
      expect(rows).toEqual([{ v: [4, 3, 3, 2, 1] }])
    },
  ))

test('client.cql: two clients of a program write within a millisecond: the later one wins', () =>
  withSdk({}, async ({ cluster, client, connect }) => {
    const other = await connect({})
    const { clock } = cluster.clientPorts()
    jest.spyOn(clock, 'wallMs').mockReturnValue(Math.floor(clock.wallMs()))
    await cluster.run(client.cql.execute(INSERT, [1, 1, 'old']))
    await cluster.run(other.cql.execute(INSERT, [1, 1, 'new']))
    const { rows } = await cluster.run(client.cql.execute('SELECT v FROM t'))
    expect(rows).toEqual([{ v: 'new' }])
  }))

test('client.cql: a node has missed a column and a field: it takes values that have them', () => {
  const schema = ['CREATE TYPE u (a int)', 'CREATE TABLE t (k int PRIMARY KEY, u frozen<u>)']
  return withSdk({ nodes: 3, schema }, async ({ cluster, client: { cql } }) => {
    const { membership } = insideOf(cluster.node(followerOf(cluster))).tables.load().parts
    const held = jest.spyOn(membership, 'onMap').mockReturnValue()
    await cluster.run(cql.execute('ALTER TYPE u ADD b int'))
    await cluster.run(cql.execute('ALTER TABLE t ADD w int'))
    const writes = [
      ['INSERT INTO t JSON ?', '{"k": 1, "w": 1}'],
      ['UPDATE t SET u = from_json(?) WHERE k = 1 IF EXISTS', '{"b": 1}'],
      ['UPDATE t SET u = ? WHERE k = 1', { b: 1 }],
      ['UPDATE t SET u = ? WHERE k = 1', [1, 1]],
    ] as const
    // Each write is repeated, so that it reaches every node.
    const answers = Promise.allSettled(
      writes.flatMap(([text, value]) =>
        Array.from({ length: 9 }, () => cql.execute(text, [value])),
      ),
    )
    await cluster.advance(200)
    const [map] = held.mock.lastCall!
    held.mockRestore()
    membership.onMap(map)
    expect((await cluster.run(answers)).filter(({ status }) => status === 'rejected')).toEqual([])
    const wrong = cql.execute('INSERT INTO t JSON ?', ['{"k": 1, "x": 1}'])
    expect(await cluster.run(failure(wrong))).toMatchObject({
      code: 'CASSIO_INVALID',
      applied: 'none',
    })
  })
})

test('client.cql and POST /v1/cql: logins, grants and read-only nodes', () =>
  withSdk({ node: { secret: SECRET } }, async ({ cluster, client, connect }) => {
    const grants = [{ kind: 'read-table', prefix: 't', keyspace: 'ks' }] as const
    await cluster.run(client.access.addUser('ann', { password: PASSWORD, grants }))
    const { token } = await cluster.run(client.access.issueToken({ user: 'ann', ttlMs: 600_000 }))
    const tls = { ca: await cluster.ca() }
    const post = (body: string, headers = basic('ann')) =>
      ask(cluster, 'POST', '/v1/cql?keyspace=ks', { headers, body })
    const forbidden = ['SELECT * FROM n', 'DELETE FROM t WHERE p = 1', 'DROP TABLE t']
    for (const login of [{ user: 'ann', password: PASSWORD }, { token: () => token }]) {
      const { cql } = await connect({ ...login, tls })
      await cluster.run(cql.execute('SELECT * FROM t'))
      for (const text of forbidden) {
        expect((await failure(cluster.run(cql.execute(text)))).code).toBe('CASSIO_FORBIDDEN')
      }
    }
    for (const text of forbidden) expect((await post(text)).status).toBe(403)
    await cluster.run(cluster.restart(0, { readOnly: true }))
    expect((await post('SELECT * FROM t')).status).toBe(200)
    expect((await post(forbidden[1]!, ROOT)).body).toContain('read-only')
    expect((await failure(cluster.run(client.cql.execute(forbidden[1]!)))).message).toContain(
      'read-only',
    )
  }))

test('POST /v1/cql: exact numbers, named values, pages and wrong bodies', () =>
  withSdk({}, async ({ cluster }) => {
    const post = (given: unknown) => {
      const body = typeof given === 'string' ? given : JSON.stringify(given)
      return ask(cluster, 'POST', '/v1/cql?keyspace=ks&limit=1', { body })
    }
    await post('{"query": "UPDATE n SET n = n + ? WHERE p = 1", "values": [9007199254740993]}')
    expect((await post('SELECT n FROM n')).body).toContain('[{"n":9007199254740993}]')
    for (const c of [1, 2]) await post({ query: INSERT, values: { p: 1, c, v: null } })
    const query = 'SELECT c, v FROM t'
    const { rows, cursor } = jsonOf(await post({ query }))
    expect([rows, jsonOf(await post({ query, cursor })).rows]).toEqual([
      [{ c: 1, v: null }],
      [{ c: 2, v: null }],
    ])
    const wrong = [
      '',
      '{',
      `${JSON.stringify({ query })}\n`.repeat(2),
      [query],
      { query, value: [] },
      { query, cursor: 'abcd' },
      { query, cursor: '!' },
      { query: INSERT, values: [1, [], ''] },
    ]
    for (const body of wrong) expect([body, (await post(body)).status]).toEqual([body, 400])
  }))
