import type { AuditEntry, SqlChangesAnswer } from '@cassiopeia/protocol'
import { grant, withAccess } from '../../../../kv/test/cluster/access/support'
import { failure } from '../../../../kv/test/node/support'
import type { SimulatedCluster } from '../../../src'
import { linesOf } from '../../protocols/http/http-client'
import {
  basic,
  grantOf,
  jsonOf,
  ROOT,
  SECRET,
  type Send,
  withUsers,
} from '../../protocols/http/users-support'
import { SCHEMA, stream } from './support'

const RYAN = basic('ryan')

function withRyan(
  grants: string[],
  body: (send: Send, cluster: SimulatedCluster) => Promise<void>,
) {
  return withUsers({ ryan: grants, anna: ['read sql/'] }, async (send, cluster) => {
    await send(ROOT, 'PUT /v1/schema', SCHEMA)
    await send(ROOT, 'POST /v1/transactions', 'INSERT INTO wages VALUES (1, 4711)')
    await body(send, cluster)
  })
}

describe('sql: permissions', () => {
  test('sql: a grant for a part of a table: no statement shows any of its rows', () =>
    withRyan(['write sql/items/', 'read sql/wages/2', 'read user/a'], async (send) => {
      const hidden = [
        'SELECT * FROM wages',
        'SELECT count(*) FROM wages',
        'SELECT (SELECT amount FROM wages) FROM items',
        'WITH items AS (SELECT * FROM wages) SELECT * FROM items',
      ]
      const answers = [
        await send(
          RYAN,
          'POST /v1/transactions',
          'INSERT INTO items (id) SELECT amount FROM wages',
        ),
        await send(RYAN, 'POST /v1/updates/wages'),
        await send(RYAN, 'POST /v1/queries?table=w=sql/wages/', 'SELECT * FROM w'),
        await send(RYAN, 'POST /v1/queries?table=u=user/', 'SELECT * FROM u'),
        await send(RYAN, 'PUT /v1/schema', SCHEMA),
      ]
      for (const sql of hidden) {
        answers.push(await send(RYAN, 'POST /v1/queries', sql))
        answers.push(await send(RYAN, 'POST /v1/subscriptions', sql))
      }
      expect(answers.filter(({ status, body }) => status < 400 || body.includes('4711'))).toEqual(
        [],
      )
      expect((await send(RYAN, 'GET /v1/schema')).body).not.toContain('wages')
      await send(ROOT, 'PUT /v1/keys/user/anna', 'x')
      const own = await send(RYAN, 'POST /v1/queries?table=u=user/a', 'SELECT key FROM u')
      expect(linesOf(own)).toHaveLength(3)
    }))

  test('sql: a grant to write some rows: a write with another row is refused as a whole', () =>
    withRyan(['read sql/items/', 'write sql/items/7'], async (send) => {
      const write = (rows: string) =>
        send(RYAN, 'POST /v1/transactions', `INSERT INTO items (id) VALUES ${rows}`)
      expect(jsonOf(await write('(7), (8)'))).toMatchObject({ status: 403, applied: 'none' })
      expect((await write('(7)')).status).toBe(200)
      expect(linesOf(await send(ROOT, 'POST /v1/queries', 'SELECT * FROM items'))).toHaveLength(3)
      expect((await send(ROOT, 'GET /v1/refusals')).body).toContain('sql/items/8')
    }))

  test('sql: a grant to write some rows: covers their UNIQUE and AUTOINCREMENT, only through SQL', () =>
    withRyan(['read sql/tags/', 'write sql/tags/7'], async (send) => {
      const tags = 'CREATE TABLE tags (id INTEGER PRIMARY KEY AUTOINCREMENT, name TEXT UNIQUE)'
      await send(ROOT, 'PUT /v1/schema', SCHEMA + tags)
      await send(ROOT, 'POST /v1/transactions', "INSERT INTO tags VALUES (1, 'a')")
      const statuses: number[] = []
      for (const row of ["(7, 'a')", "(8, 'b')", "(7, 'b')"]) {
        statuses.push(
          (await send(RYAN, 'POST /v1/transactions', `REPLACE INTO tags VALUES ${row}`)).status,
        )
      }
      statuses.push((await send(RYAN, 'DELETE /v1/keys/sql/tags/@sequence')).status)
      expect(statuses).toEqual([403, 403, 200, 403])
    }))

  test('sql: a subscription: another user cannot resume it, and it ends with its grant', () =>
    withRyan(['read sql/wages/', 'read sql/items/'], async (send, cluster) => {
      const wages = await stream(cluster, 'POST /v1/subscriptions', 'SELECT * FROM wages', RYAN)
      const items = await stream(cluster, 'POST /v1/subscriptions', 'SELECT id FROM items', RYAN)
      expect((await send(basic('anna'), `GET /v1/subscriptions/${wages.id}`)).status).toBe(404)
      const revoke = [grantOf('read sql/wages/')]
      expect((await send(ROOT, 'PATCH /v1/users/ryan', { revoke })).status).toBe(200)
      const changes = ['UPDATE wages SET amount = 1', 'INSERT INTO items (id) VALUES (1)']
      await send(ROOT, 'POST /v1/transactions', changes)
      await cluster.advance(1_000)
      expect(wages.lines().slice(3)).toEqual([{ error: expect.stringContaining('sql/wages/') }])
      expect((await send(RYAN, `GET /v1/subscriptions/${wages.id}?from=0`)).status).toBe(403)
      await send(ROOT, 'DELETE /v1/users/ryan')
      await cluster.advance(1_000)
      expect(items.lines().slice(2).map(Object.keys)).toEqual([['change'], ['error']])
    }))

  test('sql: audited keys as a table: each way to read them is recorded or refused', () =>
    withUsers(
      { ryan: ['read sql/items/', 'read pay/'] },
      async (send, cluster) => {
        await send(ROOT, 'PUT /v1/keys/pay/1', 'x')
        await send(ROOT, 'POST /v1/queries?table=p=pay/', 'SELECT * FROM p')
        const inner = await send(RYAN, 'POST /v1/queries', 'SELECT * FROM cassio_keys_7061792f')
        expect(inner.status).toBe(403)
        await send(RYAN, 'POST /v1/queries?table=p=pay/', 'SELECT * FROM p')
        await send(RYAN, 'POST /v1/transactions?table=p=pay/', 'SELECT * FROM p')
        const { id } = await stream(
          cluster,
          'POST /v1/subscriptions?table=p=pay/',
          'SELECT * FROM p',
          RYAN,
        )
        await stream(cluster, `GET /v1/subscriptions/${id}`, '', RYAN)
        await cluster.advance(62_000)
        const lines = cluster.machine(0).disk.peek('/data/audit').toString().trim().split('\n')
        const reads = lines
          .map((line) => JSON.parse(line) as AuditEntry)
          .filter(({ user, event }) => user === 'ryan' && event === 'read')
        expect(reads.map(({ key, count }) => [key, count])).toEqual(Array(4).fill(['pay/', 1]))
      },
      { node: { secret: SECRET, auditLog: '/data/audit', auditPrefixes: ['pay/'] } },
    ))

  test('sql: a violated constraint over HTTP: the problem document names it', () =>
    withRyan([], async (send) => {
      const answer = await send(ROOT, 'POST /v1/transactions', 'INSERT INTO wages VALUES (1, 0)')
      const constraint = { kind: 'primary-key', table: 'wages', columns: ['id'] }
      expect(jsonOf(answer)).toMatchObject({ status: 400, code: 'CASSIO_INVALID', constraint })
    }))

  test('sql: the feed of one connection: another login can neither read nor end it', () =>
    withAccess(
      async (world) => {
        await world.add('ryan', grant('read', 'sql/'))
        const [own, other] = [await world.logIn('ryan'), await world.logIn('ryan')]
        const poll = (answered: number, login = own) =>
          world.call<SqlChangesAnswer>('sql-changes', { feed: 'f', answered, waitMs: 0 }, login)
        await poll(0)
        await world.call('sql-subscribe', { feed: 'f', number: 1, sql: 'SELECT 1' }, own)
        for (const each of [0, 1]) expect((await failure(poll(each, other))).code).toBeDefined()
        expect(
          (await failure(world.call('sql-unsubscribe', { feed: 'f' }, other))).code,
        ).toBeDefined()
        expect((await poll(1)).events).toHaveLength(1)
      },
      { nodes: 1 },
    ))
})
