import {
  CqlErrorCode,
  type CqlEvent,
  CqlLevel,
  type CqlResponse,
  loadClient,
  NATIVE,
  serialize,
} from '@cassiopeia/cql'
import { CassioError, ERROR_CODES, type ErrorCode, inKeyspace } from '@cassiopeia/protocol'
import { deepTest } from '../../../../test/tiers'
import { AccessWorld, passwordOf, SECRET } from '../../../kv/test/cluster/access/support'
import { withCluster } from '../../../kv/test/node/support'
import { TestCollector, TRACES } from '../../../kv/test/services/traces/support'
import { clientErrorOf, NOT_BEGUN } from '../../src/cql/client-errors'
import { memberEvents } from '../../src/cql/cluster-events'
import { StatementRequest } from '../../src/cql/statement-request'
import { RowStore } from '../../src/rows/row-store'
import { codeNameOf, failureOf, withTables } from './cluster'
import { query, RawDriver, STARTUP } from './raw-driver'

const { encodeRequest, objectsOf } = loadClient()

const TABLE = 'CREATE TABLE t (k int PRIMARY KEY, v text)'
const ONE_NODE = { nodes: 1, schema: [TABLE] }
const int = (value: number) => serialize(NATIVE.int, value)

describe('CQL protocol', () => {
  test('CQL: the handshake: wrong steps are refused, and the connection stays usable', () =>
    withTables(ONE_NODE, async (_, cluster) => {
      for (const version of [0x42, 0x41, 6, 2]) {
        const driver = new RawDriver(cluster)
        const options = Buffer.from([version, 0, 0, 0, 5, 0, 0, 0, 0])
        expect(await driver.ask(options)).toMatch(/^protocol: Invalid or unsupported protocol v/)
        await cluster.advance(50)
        expect(driver.closed).toBe(true)
      }
      const driver = new RawDriver(cluster)
      const select = query('SELECT key FROM system.local')
      expect(await driver.ask({ kind: 'options' })).toBe('supported')
      expect(await driver.ask(select)).toMatch(/^protocol: Unexpected message QUERY/)
      expect(await driver.ask(STARTUP, 3)).toBe('ready')
      expect(await driver.ask(STARTUP, 3)).toMatch(/^protocol: .*already initialized/)
      expect(await driver.ask(select, 4)).toMatch(/^protocol: Invalid message version/)
      expect(await driver.ask(query('USE nope'), 3)).toMatch(/^invalid: Keyspace 'nope' does not/)
      expect(await driver.ask(select, 3)).toBe('rows')
    }))

  test('CQL: many scans in one packet: each waits for its own callback, and all are answered', () =>
    withTables(
      { nodes: 1, schema: [TABLE, 'INSERT INTO t (k) VALUES (1)'] },
      async (_, cluster) => {
        const driver = new RawDriver(cluster)
        expect(await driver.ask(STARTUP)).toBe('ready')
        const scans = Array.from({ length: 50 }, (_, stream) =>
          encodeRequest({ version: 4, stream }, query('SELECT k FROM ks.t')),
        )
        driver.send(Buffer.concat(scans))
        await cluster.simulation.runUntil(() => driver.answers.length === scans.length, 10_000)
        expect(driver.answers).toMatchObject(scans.map(() => ({ kind: 'rows', rows: [[int(1)]] })))
      },
    ))

  test('CQL: scans that use up their turns: later ones wait once, also for a driver that has left', () =>
    withTables(ONE_NODE, async (world, cluster) => {
      const inserts = Array.from({ length: 300 }, (_, k) => `INSERT INTO t (k) VALUES (${k})`)
      await world.run(`BEGIN UNLOGGED BATCH ${inserts.join(';')} APPLY BATCH`)
      const isPaused = jest.spyOn(RowStore.prototype, 'isPaused', 'get')
      const scans = Array.from({ length: 40 }, (_, stream) =>
        encodeRequest({ version: 4, stream }, query('SELECT cast(count(*) AS int) FROM ks.t')),
      )
      const scanAll = async (answers: number, isAwaited: () => boolean) => {
        const driver = new RawDriver(cluster)
        expect(await driver.ask(STARTUP)).toBe('ready')
        driver.send(Buffer.concat(scans.slice(0, answers)))
        const isDone = () => driver.answers.length === answers || isAwaited()
        await cluster.simulation.runUntil(isDone, 10_000)
        driver.connection.destroy()
        return driver.answers
      }
      const counted = { kind: 'rows', rows: [[int(300)]] }
      const hasPaused = () => isPaused.mock.results.some(({ value }) => value === true)
      try {
        await scanAll(scans.length, hasPaused)
        expect(hasPaused()).toBe(true)
        // A long read may keep the readers paused at the start of every turn.
        isPaused.mockReturnValue(true)
        expect(await scanAll(3, () => false)).toMatchObject([counted, counted, counted])
      } finally {
        isPaused.mockRestore()
      }
    }))

  deepTest('CQL: many embeddings as JSON: the page is served, unless its time is over', () =>
    withTables({ nodes: 1 }, async (world, cluster) => {
      await world.run('CREATE TABLE e (k int, c int, v vector<float, 1536>, PRIMARY KEY (k, c))')
      const rows = Array.from({ length: 400 }, (_, c) => c)
      await world.run(`UPDATE e SET v = ? WHERE k = 0 AND c IN (${rows})`, [Array(1536).fill(0)])
      const select = 'SELECT JSON * FROM e WHERE k = 0'
      expect(await world.run(select)).toHaveLength(rows.length)

      const { pause } = StatementRequest.prototype
      const late = jest.spyOn(StatementRequest.prototype, 'pause')
      late.mockImplementation(function (this: StatementRequest) {
        this.deadlineMs = 0
        return pause.call(this)
      })
      const connection = await world.connect()
      const failure = await failureOf(cluster.run(connection.query(select))).finally(() =>
        late.mockRestore(),
      )
      expect(codeNameOf(failure)).toBe('readTimeout')
      expect(failure.message).toContain('could not be computed')
    }),
  )

  test('CQL: a long scan: it goes on for twice the timeout, unless its driver has gone', () =>
    withTables(ONE_NODE, async (world, cluster) => {
      const keys = Array.from({ length: 20 }, (_, k) => k)
      await world.run(`UPDATE t SET v = 'other' WHERE k IN (${keys})`)
      const { k } = (await world.run('SELECT k FROM t'))[7]!
      await world.run(`UPDATE t SET v = 'eighth' WHERE k = ${k}`)
      const { context } = cluster.node(0)
      const { readTokens } = RowStore.prototype
      const timesMs: number[] = []
      const slow = jest.spyOn(RowStore.prototype, 'readTokens').mockImplementation(async function (
        this: RowStore,
        read,
        execution,
      ) {
        timesMs.push(execution.deadlineMs - context.transport.time.refresh())
        await cluster.simulation.sleep(950)
        context.transport.time.refresh()
        return readTokens.call(this, { ...read, rowsMax: 1 }, execution)
      })
      const driver = await world.connect(0, { timeoutMs: 60_000 })
      const find = (v: string) =>
        driver.query(`SELECT k FROM t WHERE v = '${v}' ALLOW FILTERING`, [], { pageSize: 100 })
      expect(objectsOf(await cluster.run(find('eighth')))).toEqual([{ k }])
      // The sweep relies on this bound for each read of the store.
      expect(Math.max(...timesMs.splice(0))).toBeLessThan(5_001)

      const failure = await failureOf(cluster.run(find('none')))
      expect([codeNameOf(failure), timesMs.splice(0).length]).toEqual(['readTimeout', 11])
      expect(failure.message).toContain('--resp-timeout-ms')

      // The node learns that a connection is lost only when it writes the answer to OPTIONS.
      for (const [how, reads] of [['end', 7] as const, ['destroy', 2] as const]) {
        const raw = new RawDriver(cluster)
        await raw.ask(STARTUP)
        raw.send(query('SELECT count(*) FROM ks.t'))
        await cluster.advance(1_500)
        raw.send({ kind: 'options' })
        raw.connection[how]()
        await cluster.advance(10_000)
        expect([how, timesMs.splice(0).length]).toEqual([how, reads])
      }
      slow.mockRestore()
    }))

  test('CQL: rows by key in one packet: the answers are the same without the shortcut', async () => {
    const schema = [
      'CREATE TABLE r (a int, b text, v text, m map<int, int>, PRIMARY KEY ((a, b)))',
      "INSERT INTO r (a, b, v, m) VALUES (1, 'x', 'one', {1: 2}) USING TIMESTAMP 5",
      "INSERT INTO r (a, b) VALUES (2, 'x')",
      "INSERT INTO r (a, b, v) VALUES (3, 'x', 'gone')",
      "DELETE FROM r WHERE a = 3 AND b = 'x'",
    ]
    const selections = ['*', 'JSON *', 'DISTINCT b, a', 'writetime(v), m[1], v, v', 'count(*)']
    const endings = ['', 'LIMIT 1', "AND v = 'one' ALLOW FILTERING", 'AND token(a, b) > 0']
    const texts = selections.flatMap((selection) =>
      [1, 2, 3, 4].flatMap((a) =>
        endings.map((end) => `SELECT ${selection} FROM ks.r WHERE a = ${a} AND b = 'x' ${end}`),
      ),
    )
    const seen: CqlResponse[][] = []
    for (const shortcutsOff of [undefined, ['tables.row-by-key']]) {
      await withTables({ nodes: 1, schema, node: { shortcutsOff } }, async (world, cluster) => {
        const driver = new RawDriver(cluster)
        expect(await driver.ask(STARTUP)).toBe('ready')
        const frames = texts.map((text, stream) =>
          encodeRequest({ version: 4, stream }, query(text, 1)),
        )
        driver.send(Buffer.concat(frames))
        await cluster.simulation.runUntil(() => driver.answers.length === texts.length, 10_000)
        seen.push(texts.map((_, stream) => driver.byStream.get(stream)!))
        const rows = await world.run("SELECT v FROM r WHERE a = ? AND b = 'x'", [1])
        expect(rows).toEqual([{ v: 'one' }])
      })
    }
    expect(seen[0]![0]).toMatchObject({ kind: 'rows', rows: [{ length: 4 }] })
    expect(seen[0]).toEqual(seen[1])
  })

  test('CQL: too many clients, or TLS is required: the first request says so', async () => {
    await withCluster({ nodes: 1, node: { connectionsMax: 1 } }, async (cluster) => {
      expect(await new RawDriver(cluster).ask(STARTUP)).toBe('ready')
      expect(await new RawDriver(cluster).ask(STARTUP)).toMatch(/^overloaded: .*1 clients already/)
      expect(cluster.node(0).reports.status().clients).toBe(1)
    })
    await withCluster({ nodes: 1, node: { secret: SECRET, tls: 'required' } }, async (cluster) => {
      expect(await new RawDriver(cluster).ask(STARTUP)).toMatch(/CASSIO_TLS_REQUIRED.*cqlsh --ssl/)
    })
  })

  test('CQL: logins: guesses are slow, strangers are limited, and a removed user is cut off', () =>
    withTables({ ...ONE_NODE, node: { secret: SECRET } }, async (world, cluster) => {
      const access = new AccessWorld(cluster)
      await access.add('ann', { do: 'limit', connections: 1 })
      const ann = { username: 'ann', password: passwordOf('ann') }
      const beganMs = cluster.simulation.nowMs
      const wrong = await failureOf(world.connect(0, { ...ann, password: 'guess' }))
      expect(codeNameOf(wrong)).toBe('badCredentials')
      expect(cluster.simulation.nowMs - beganMs).toBeGreaterThanOrEqual(1_000)

      const [silent, large] = [new RawDriver(cluster), new RawDriver(cluster)]
      expect(await silent.ask(STARTUP)).toBe('authenticate')
      expect(await silent.ask(query('SELECT * FROM ks.t'))).toMatch(/expecting AUTH_RESPONSE/)
      expect(await large.ask(query(' '.repeat(40_000)))).toMatch(/Request is too big/)
      await cluster.advance(cluster.node(0).context.settings.handshakeTimeoutMs + 100)
      expect([silent.closed, large.closed]).toEqual([true, true])

      const connection = await world.connect(0, ann)
      expect(codeNameOf(await failureOf(world.connect(0, ann)))).toBe('overloaded')
      for (const text of ['SELECT * FROM t', 'DROP TABLE t']) {
        const refusal = await failureOf(cluster.run(connection.query(text)))
        expect(codeNameOf(refusal)).toBe('unauthorized')
      }
      await cluster.run(connection.query('SELECT * FROM system_schema.tables'))
      await access.edit({ do: 'remove-users', names: ['ann'] })
      await cluster.advance(50)
      expect(connection.isClosed).toBe(true)
    }))

  test('CQL: prepared statements: ids, names, batches, and the order of default timestamps', () =>
    withTables(ONE_NODE, async (world, cluster) => {
      const [used, unused] = [await world.connect(), await world.connect(0, { keyspace: 'system' })]
      const text = 'SELECT v FROM ks.t WHERE k = :key'
      const [a, b] = await cluster.run(Promise.all([used.prepare(text), unused.prepare(text)]))
      expect([a.id, a.partitionKeyIndexes]).toEqual([b.id, [0]])
      const unqualified = await failureOf(cluster.run(unused.prepare('SELECT * FROM t')))
      expect(codeNameOf(unqualified)).toBe('invalid')

      // The later of two equal timestamps would lose here, since its value is smaller.
      const update = (v: string) => used.query(`UPDATE t SET v = '${v}' WHERE k = 1`)
      await cluster.run(Promise.all([...'zyxwvuts'].map(update)))
      const found = await cluster.run(used.execute(text, [int(1)], { names: ['key'] }))
      expect(objectsOf(found)).toEqual([{ v: 's' }])

      const insert = 'INSERT INTO t (k) VALUES (?)'
      const items = [{ text: insert, values: [int(2)] }, { text: 'DELETE FROM t WHERE k = 1' }]
      await cluster.run(used.batch('logged', items))
      expect(await world.run('SELECT k FROM t')).toEqual([{ k: 2 }])
      const wrong = await failureOf(cluster.run(used.batch('logged', [{ text: 'USE ks' }])))
      expect(wrong.message).toMatch(/Invalid statement in batch/)
    }))

  test('CQL: the prepared statements of a batch evict each other: the error ends the retries', () =>
    withTables({ ...ONE_NODE, node: { totalMemoryBytes: 2 ** 29 } }, async (world, cluster) => {
      const driver = await world.connect()
      const items = [1, 2].map((k) => ({
        text: `INSERT INTO t (k, v) VALUES (?, '${String(k).repeat(200_000)}')`,
        values: [int(k)],
      }))
      const error = await failureOf(cluster.run(driver.batch('unlogged', items)))
      expect(codeNameOf(error)).toBe('invalid')
      expect(error.message).toMatch(/split the batch/)
      for (const item of items) await cluster.run(driver.batch('unlogged', [item]))
      expect(await world.run('SELECT k FROM t')).toHaveLength(2)
    }))

  test('CQL: the schema changes under a prepared statement: drivers get the new layout', () =>
    withTables(ONE_NODE, async (world, cluster) => {
      const [driver, other] = [await world.connect(), await world.connect()]
      const star = () => driver.execute('SELECT * FROM t', [], { skipsMetadata: true })
      const { counters } = cluster.node(0)
      await world.run("INSERT INTO t (k, v) VALUES (1, 'v')")
      await cluster.run(star())
      await world.run('CREATE TABLE unrelated (k int PRIMARY KEY)')
      await cluster.run(star())
      expect(counters.cqlPrepares).toBe(1)
      await world.run('ALTER TABLE t ADD a int')
      // Another connection's PREPARE says nothing about what this driver knows.
      await cluster.run(other.prepare('SELECT * FROM t'))
      expect(objectsOf(await cluster.run(star()))).toEqual([{ k: 1, a: null, v: 'v' }])
      expect(counters.cqlPrepares).toBe(3)

      // Four bytes are a valid int and a valid text.
      const insert = () =>
        driver.execute('INSERT INTO t (k, v) VALUES (2, ?)', ([variable]) => [
          serialize(variable!.type, '1234'),
        ])
      await cluster.run(insert())
      await world.run('DROP TABLE t')
      expect(codeNameOf(await failureOf(cluster.run(insert())))).toBe('invalid')
      await world.run('CREATE TABLE t (k int PRIMARY KEY, v int)')
      await cluster.run(insert())
      expect(await world.run('SELECT v FROM t')).toEqual([{ v: 1234 }])
    }))

  deepTest('CQL: a driver does not read: its requests wait, and all are answered in the end', () =>
    withTables({ ...ONE_NODE, node: { outputPauseBytes: 64 * 1024 } }, async (world, cluster) => {
      await world.run('INSERT INTO t (k, v) VALUES (1, ?)', ['x'.repeat(8_000)])
      const driver = new RawDriver(cluster)
      await driver.ask(STARTUP)
      driver.connection.pause()
      const { counters, context } = cluster.node(0)
      const before = counters.requests
      for (let i = 0; i < 600; i += 1) {
        driver.send(query('SELECT v FROM ks.t WHERE k = 1'))
        if (i % 20 === 0) await cluster.advance(10)
      }
      await cluster.advance(500)
      expect(counters.requests - before).toBeLessThan(300)
      driver.connection.resume()
      await cluster.advance(2_000)
      expect(driver.answers.map(({ kind }) => kind)).toEqual(Array(600).fill('rows'))
      expect(context.transport.outputBudget.bytes).toBeLessThan(200_000)
    }),
  )

  test('CQL: three nodes: a late schema, too few replicas, events, and a stop', () =>
    withTables({ schema: [TABLE] }, async (world, cluster) => {
      const events: CqlEvent[] = []
      const { network } = cluster.machine(0).ports
      network.resolve = async (host) => [`192.0.2.${Number.parseInt(host, 10)}`]
      const first = await world.connect(0, { onEvent: (event) => events.push(event) })
      const peers = objectsOf(await cluster.run(first.query('SELECT * FROM system.peers')))
      expect(peers.map(({ rpc_address }) => rpc_address).sort()).toEqual(['192.0.2.2', '192.0.2.3'])
      await cluster.run(first.register(['SCHEMA_CHANGE', 'STATUS_CHANGE', 'TOPOLOGY_CHANGE']))
      const third = await world.connect(2)

      cluster.pause(2)
      await cluster.advance(15_000)
      await cluster.run(first.query('CREATE TABLE late (k int PRIMARY KEY)'))
      const all = { level: CqlLevel.ALL }
      const refusal = await failureOf(
        cluster.run(first.query('DELETE FROM t WHERE k = 1', [], all)),
      )
      expect([codeNameOf(refusal), refusal.details]).toEqual([
        'unavailable',
        { consistency: CqlLevel.ALL, required: 3, received: 2 },
      ])
      const preparing = third.prepare('SELECT * FROM late')
      cluster.resume(2)
      expect((await cluster.run(preparing)).resultColumns).toHaveLength(1)
      await cluster.advance(5_000)

      const writes = [1, 2, 3].map((k) => first.query(`INSERT INTO t (k) VALUES (${k})`))
      await cluster.run(Promise.all([...writes, cluster.node(0).close()]))
      expect(first.isClosed).toBe(true)
      expect(
        events.map((event) => `${event.change} ${'ip' in event ? event.ip[3] : event.name}`),
      ).toEqual(['DOWN 3', 'CREATED late', 'UP 3', 'DOWN 1'])
    }))

  test('CQL: metrics, slow log, hot keys and traces: they name the table, and no value', () =>
    withTables(
      { ...ONE_NODE, node: { slowRequestMs: 1, traces: TRACES } },
      async (world, cluster) => {
        const collector = new TestCollector(cluster)
        const driver = await world.connect()
        const node = cluster.node(0)
        const insert = "INSERT INTO t (k, v) VALUES (?, 'secret')"
        const parent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`
        const payload = new Map([['traceparent', Buffer.from(parent)]])
        cluster.slowDown(0, 100)
        const traced = driver.execute(insert, [int(7)], { payload, isTraced: true })
        expect((await cluster.run(traced)).warnings).toEqual([expect.stringMatching(/traceparent/)])
        cluster.slowDown(0, 0)
        const { id } = node.context.keyspace.all().find(({ name }) => name === 'ks')!
        expect(node.reports.slowRequests()[0]!.key).toEqual(
          inKeyspace(id, Buffer.from('table ks.t')),
        )
        const line = cluster
          .machine(0)
          .logLines()
          .find(({ event }) => event === 'slow request')
        expect(line!.fields).toMatchObject({ keyspaceId: id, key: 'table ks.t' })
        const many = Array.from({ length: 699 }, () => driver.execute(insert, [int(7)]))
        await cluster.run(Promise.all(many))
        const [{ token }] = (await world.run('SELECT token(k) AS "token" FROM t')) as [{ token: 0 }]
        expect(`${node.reports.hotKeys().keys[0]!.key}`).toContain(`table t, token ${token}`)
        expect(node.reports.traffic().writes).toBe(700)
        expect(node.reports.metrics()).toContain('cql_requests_total{kind="execute"} 700')
        await cluster.advance(6_000)
        expect(collector.spans.find(({ name }) => name === 'CQL EXECUTE')).toMatchObject({
          parentSpanId: '2'.repeat(16),
          attributes: { 'db.namespace': 'ks', 'db.collection.name': 't' },
        })
      },
    ))

  test('CQL: a row by key waits for another replica: the slow log has the statement', () =>
    withTables({ schema: ONE_NODE.schema, nodes: 2 }, async (world, cluster) => {
      const driver = await world.connect()
      const byKey = jest.spyOn(RowStore.prototype, 'readOnlyRow')
      cluster.pause(1)
      const reading = driver.query('SELECT v FROM t WHERE k = 1', [], { level: CqlLevel.ALL })
      await cluster.advance(600)
      cluster.resume(1)
      await cluster.run(reading)
      expect(byKey.mock.results.map(({ value }) => value)).toEqual([expect.any(Promise)])
      expect(cluster.node(0).reports.slowRequests()).toMatchObject([{ verb: 'read', level: 'ALL' }])
      const lines = cluster.machine(0).logLines()
      expect(lines.find(({ event }) => event === 'slow request')!.fields.key).toBe('table ks.t')
    }))

  test('CQL: a simulated cluster on real ports: a real client works, and time can jump', () =>
    withTables(ONE_NODE, async (_, cluster) => {
      const contactPoints = await cluster.listen()
      const { Client } = require('cassandra-driver')
      const options = { contactPoints, localDataCenter: 'dc1', keyspace: 'ks' }
      const client = new Client({ ...options, policies: { timestampGeneration: null } })
      try {
        await client.execute('INSERT INTO t (k) VALUES (?) USING TTL 60', [1], { prepare: true })
        expect((await client.execute('SELECT k FROM t')).rowLength).toBe(1)
        await cluster.advance(61_000)
        expect((await client.execute('SELECT k FROM t')).rowLength).toBe(0)
      } finally {
        await client.shutdown()
      }
    }))

  test('CQL: errors: a write that may be applied is always a timeout, and never any other', () => {
    const write = { ...NOT_BEGUN, writeType: 'COUNTER' } as const
    for (const code of Object.keys(ERROR_CODES) as ErrorCode[]) {
      const error = clientErrorOf(new CassioError(code, 'text', { applied: 'unknown' }), write)
      expect([code, error.code]).toEqual([code, CqlErrorCode.writeTimeout])
    }
    const nameOf = (code: ErrorCode, request = NOT_BEGUN) =>
      codeNameOf(clientErrorOf(new CassioError(code, 'text'), request))
    expect(nameOf('CASSIO_TIMEOUT')).toBe('readTimeout')
    expect(nameOf('CASSIO_CONNECTION', write)).toBe('writeTimeout')
    expect(nameOf('CASSIO_FAILED', write)).toBe('unavailable')
    expect(nameOf('CASSIO_DISK_FULL', write)).toBe('overloaded')
    expect(nameOf('CASSIO_QUOTA', write)).toBe('invalid')
    expect(codeNameOf(clientErrorOf(new TypeError('bug'), write))).toBe('writeTimeout')
    expect(codeNameOf(clientErrorOf(new TypeError('bug'), NOT_BEGUN))).toBe('server')
  })

  test('CQL: errors: a lost leader: the text does not blame the addresses of the driver', () => {
    const lost = new CassioError('CASSIO_CONNECTION', 'the connection was lost')
    const { message } = clientErrorOf(lost, { ...NOT_BEGUN, writeType: 'CAS' })
    expect(message).toContain('may still have been applied')
    expect(message).not.toContain('No node could be reached')
  })

  test('CQL: events: a member moves, joins or leaves; none is down if it shares its IP', () => {
    const at = (last: number, port = 1, isLive = true) => {
      return { address: { ip: Buffer.from([192, 0, 2, last]), port }, isLive }
    }
    const before = { moved: at(1), left: at(2), twin: at(3), other: at(3, 2) }
    const after = { moved: at(4), twin: at(3, 1, false), other: at(3, 2), new: at(5, 1, false) }
    const events = memberEvents(new Map(Object.entries(before)), new Map(Object.entries(after)))
    expect(events.map((event) => `${event.change} ${'ip' in event && event.ip[3]}`)).toEqual([
      ...['REMOVED_NODE 1', 'REMOVED_NODE 2'],
      ...['NEW_NODE 4', 'UP 4', 'NEW_NODE 5'],
    ])
  })
})
