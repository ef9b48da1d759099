import { inspect } from 'node:util'
import { narrowToken } from '@cassiopeia/client'
import { type CqlConnectionOptions, loadClient } from '@cassiopeia/cql'
import { parseAddress } from '@cassiopeia/protocol'
import { SECRET } from '../../../kv/test/cluster/access/support'
import { connectClient, failure } from '../../../kv/test/node/support'
import { KnownLayouts } from '../../src/cql/prepared-statements'
import { codeNameOf, failureOf, followerOf, withTables } from './cluster'

const { runCases } = require('../../../../test/deep/cql/roles/cases')

const node = { secret: SECRET }
const APP = { username: 'app', password: 'hunter-2-hunter' }
const schema = [
  'CREATE TABLE t (k int PRIMARY KEY)',
  'CREATE ROLE readers',
  `CREATE USER app WITH PASSWORD '${APP.password}'`,
  'GRANT readers TO app',
]

afterEach(() => jest.restoreAllMocks())

test("roles: the recorded statements, on three nodes: Cassandra's answers", () =>
  withTables({ node }, async (_, cluster) => {
    let opened = 0
    const connect = (login: CqlConnectionOptions) => {
      const address = parseAddress(cluster.contactPoints[opened++ % 3]!)
      return loadClient().CqlConnection.open(cluster.clientPorts(), address, login)
    }
    const results = await cluster.run<{ answer: string; ours: string }[]>(
      runCases(require('@cassiopeia/cql'), { username: 'default', password: SECRET }, connect),
    )
    expect(results.length).toBeGreaterThan(150)
    expect(results.filter(({ answer, ours }) => answer !== ours)).toEqual([])
  }))

test('roles: a password: is in no error, file or prepared statement', () =>
  withTables(
    { nodes: 1, node: { ...node, auditLog: '/audit' }, schema },
    async (world, cluster) => {
      const noted = jest.spyOn(KnownLayouts.prototype, 'note')
      const [root, app] = [await world.connect(), await world.connect(0, APP)]
      const text = `CREATE ROLE app WITH PASSWORD = '${APP.password}'`
      const attempts = [
        () => root.execute(text),
        () => app.query(text),
        () => root.batch('logged', [{ text }]),
        () => root.query(text.replace('=', '')),
        () => root.execute(`ALTER ROLE app WITH PASSWORD = '${APP.password.repeat(99)}'`),
      ]
      const seen: unknown[] = []
      for (const attempt of attempts) seen.push((await failureOf(cluster.run(attempt))).message)

      // The id of a guessed statement must not show another user whether the guess was right.
      const preparing = root.prepare(text)
      jest.spyOn(app, 'prepare').mockReturnValue(preparing)
      expect(codeNameOf(await failureOf(cluster.run(app.execute(text))))).toBe('unprepared')

      await cluster.advance(5_000)
      const { disk } = cluster.machine(0)
      expect(String(disk.peek('/audit'))).toContain(
        'add-user app, enable, remove-passwords, add-pa',
      )
      expect(noted).toHaveBeenCalled()
      expect(inspect([seen, noted.mock.calls], { depth: 7 })).not.toContain('hunter')
      expect(disk.paths().filter((path) => disk.peek(path).includes('hunter'))).toEqual([])
    },
  ))

test('roles: grants for all keyspaces: cover keys and tables, and tokens narrow them', () =>
  withTables({ nodes: 1, node, schema }, async (world, cluster) => {
    const root = await connectClient(cluster, node)
    await world.run('CREATE TABLE default.t (k int PRIMARY KEY)')
    await cluster.run(root.cql.execute('GRANT SELECT ON ALL KEYSPACES TO readers'))
    await cluster.run(root.access.grant('readers', { kind: 'write', prefix: 'a', keyspace: '*' }))
    const { token } = await cluster.run(root.access.issueToken({ user: 'app', ttlMs: 60_000 }))
    const tls = { ca: await cluster.ca() }
    for (const keyspace of ['default', 'ks']) {
      const client = await connectClient(cluster, { token, tls, keyspace })
      await cluster.run(client.set('a1', 1))
      expect((await failure(cluster.run(client.set('b', 1)))).code).toBe('CASSIO_FORBIDDEN')
      expect(await cluster.run(client.access.whoami())).toMatchObject({
        keyspaces: [{ name: '*' }],
        tables: [{ keyspace: '*' }, { keyspace: 'default' }],
      })
      await cluster.run(client.disconnect())
      const narrow = await world.connect(0, { password: narrowToken(token, { keyspace }) })
      await cluster.run(narrow.query(`SELECT * FROM ${keyspace}.t`))
      const other = narrow.query(`SELECT * FROM ${keyspace === 'ks' ? 'default' : 'ks'}.t`)
      expect(codeNameOf(await failureOf(cluster.run(other)))).toBe('unauthorized')
    }
    const cql = await world.connect()
    for (const [text, warning] of [
      ['LIST ALL OF app', 'cannot show all grants of readers'],
      ['GRANT ALL ON t TO app', 'AUTHORIZE is left out'],
      ['REVOKE SELECT ON t FROM readers', "'readers' was not granted SELECT on <table ks.t>"],
    ] as const) {
      const { warnings } = await cluster.run(cql.query(text))
      expect(warnings).toEqual([expect.stringContaining(warning)])
    }
    await cluster.run(root.disconnect())
  }))

test('roles: nodes are down: a warning names one; without a majority, logins still work', () =>
  withTables({ node, schema }, async (world, cluster) => {
    const [root, victim] = [await world.connect(), followerOf(cluster)]
    cluster.kill(victim)
    const { warnings } = await cluster.run(root.query('GRANT SELECT ON t TO readers'))
    expect(warnings).toEqual([expect.stringContaining(cluster.contactPoints[victim]!)])
    cluster.kill(3 - victim)
    const error = await failureOf(cluster.run(root.query('DROP ROLE readers')))
    // Only a node that still leads the voters has proposed the change.
    expect(['writeTimeout', 'unavailable']).toContain(codeNameOf(error))
    const app = await world.connect(0, APP)
    expect((await cluster.run(app.query('LIST ALL OF app'))).rows).toHaveLength(1)
  }))

test('roles: a cluster without a secret: says that it needs one', () =>
  withTables({ nodes: 1 }, async (world) => {
    expect((await world.failure('CREATE ROLE r')).message).toContain('--secret-file')
  }))

test('roles: a grant for one table: covers its indexes and views, also missing ones', () =>
  withTables({ nodes: 1, node, schema }, async (world, cluster) => {
    const app = await world.connect(0, APP)
    const outcomeOf = (text: string) => cluster.run(app.execute(text)).then(() => 'ok', codeNameOf)
    const viewOf = (table: string) =>
      `CREATE MATERIALIZED VIEW m AS SELECT * FROM ${table} WHERE k IS NOT NULL PRIMARY KEY (k)`
    await world.run('CREATE TABLE u (k int PRIMARY KEY, v int)')
    for (const what of ['ALTER', 'SELECT']) await world.run(`GRANT ${what} ON t TO readers`)
    await world.run(viewOf('t'))
    for (const [text, outcome] of [
      ['SELECT * FROM m', 'ok'],
      ['DROP MATERIALIZED VIEW m', 'ok'],
      ['DROP MATERIALIZED VIEW IF EXISTS m', 'ok'],
      ['DROP MATERIALIZED VIEW m', 'invalid'],
      ["ALTER MATERIALIZED VIEW m WITH comment = ''", 'invalid'],
      ['DROP INDEX IF EXISTS i', 'ok'],
      ['DROP INDEX i', 'invalid'],
    ] as const) {
      expect([text, await outcomeOf(text)]).toEqual([text, outcome])
    }

    // The `SELECT` was prepared for a view of the other table.
    for (const text of [viewOf('u'), 'CREATE INDEX i ON u (v)']) await world.run(text)
    for (const text of ['SELECT * FROM m', 'DROP MATERIALIZED VIEW m', 'DROP INDEX IF EXISTS i']) {
      expect(await outcomeOf(text)).toBe('unauthorized')
    }
  }))

test('roles: a setup script alters system keyspaces: it goes on, with a warning', () =>
  withTables({ nodes: 1, node, schema }, async (world, cluster) => {
    const alter = (name: string, strategy = 'NetworkTopologyStrategy') =>
      `ALTER KEYSPACE ${name} WITH replication = {'class': '${strategy}', 'dc1': 3}`
    for (const name of ['system_auth', 'system_distributed', 'system_traces']) {
      const { warnings } = await cluster.run(world.session.query(alter(name)))
      expect(warnings).toEqual([expect.stringContaining('no effect')])
    }
    const app = await world.connect(0, APP)
    const refusals = [
      await world.failure(alter('system_auth', 'Unknown')),
      await world.failure(alter('system_schema')),
      await world.failure('DROP KEYSPACE system_auth'),
      await failureOf(cluster.run(app.query(alter('system_auth')))),
    ]
    expect(refusals.map(codeNameOf)).toEqual(['config', ...Array(3).fill('unauthorized')])
  }))

test('roles: CREATE KEYSPACE is refused: the advice is the smallest grant that allows it', () =>
  withTables({ nodes: 1, node, schema }, async (world, cluster) => {
    const app = await world.connect(0, APP)
    const text = `CREATE KEYSPACE IF NOT EXISTS ks
      WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1}`
    const { message } = await failureOf(cluster.run(app.query(text)))
    expect(message).toMatch(/cassio grant app create '' --keyspace '\*'$/)
    await world.run('GRANT CREATE ON ALL KEYSPACES TO app')
    await cluster.run(app.query(text))
  }))

test('roles: a node was down during CREATE ROLE: its first login accepts the password', () =>
  withTables({ node }, async (world, cluster) => {
    const [late, admin] = [followerOf(cluster), world.newSession([0])]
    cluster.kill(late)
    await cluster.advance(10_000)
    await cluster.run(admin.run(`CREATE USER app WITH PASSWORD '${APP.password}'`))
    await cluster.run(cluster.restart(late))
    expect((await world.connect(late, APP)).isClosed).toBe(false)
  }))
