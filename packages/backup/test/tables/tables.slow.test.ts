import { CqlLevel } from '@cassiopeia/cql'
import {
  COLOCATED_TABLE_AT,
  cellKey,
  isTombstone,
  type KeyspaceFillings,
  kindOfCell,
  readUint32,
  unpackCells,
} from '@cassiopeia/protocol'
import { insideOf } from '../../../../test/inside'
import { chooseSeed } from '../../../../test/seed'
import { byTier, deepTest } from '../../../../test/tiers'
import { FILLING_KEPT_MS, FillingExpiry } from '../../../tables/src/restore/fillings'
import { CellWriter } from '../../../tables/src/rows/cell-writer'
import { TableWorld } from '../../../tables/test/cql/cluster'
import { loadTest, openPoint, Repository, Scratch, takeCut } from '../../src'
import { controlOf } from '../../src/common/control'
import { cancelRestores } from '../../src/restore/cancel-restores'
import { inSmallPages, KEY, prove, type RunOptions, SECRET, Site, textsIn } from '../restore/world'

const NODE = { secret: SECRET, repairLagMs: 100 }
const SCHEMA = [
  'CREATE TYPE shop.place (city text, zip int)',
  'CREATE TYPE shop.unused (x int)',
  `CREATE TABLE shop.t (p int, c int, st text static, a text, gone text, l list<int>, s set<text>,
    m map<text, int>, u place, f frozen<list<place>>, PRIMARY KEY (p, c))
    WITH CLUSTERING ORDER BY (c DESC) AND gc_grace_seconds = 0`,
  'CREATE INDEX ON shop.t (a)',
  'CREATE TABLE shop.hits (p int PRIMARY KEY, n counter)',
  'CREATE TABLE "default".notes (p decimal, c decimal, v blob, PRIMARY KEY (p, c))',
]
const WRITES = [
  `INSERT INTO shop.t (p, c, st, a, gone, l, s, m, u, f) VALUES (1, 1, 's', 'a', 'g', [2, 1],
    {'x', 'y'}, {'k': 1}, {city: 'Ulm', zip: 7}, [{city: 'Rom'}])`,
  "UPDATE shop.t SET l = l + [3], s = s - {'x'}, m['j'] = 2, u.zip = 8 WHERE p = 1 AND c = 1",
  ...[2, 3, 4, 5, 6].map((c) => `INSERT INTO shop.t (p, c, a, s) VALUES (1, ${c}, 'r', {'e'})`),
  'DELETE FROM shop.t WHERE p = 1 AND c > 2 AND c < 5',
  'DELETE a, s FROM shop.t WHERE p = 1 AND c = 5',
  'DELETE FROM shop.t WHERE p = 1 AND c = 6',
  "INSERT INTO shop.t (p, c, a) VALUES (2, 1, 'dated') USING TIMESTAMP 10",
  "INSERT INTO shop.t (p, c, a) VALUES (2, 1, 'older') USING TIMESTAMP -5",
  "INSERT INTO shop.t (p, c, a) VALUES (2, 2, 'ahead') USING TIMESTAMP 9000000000000000000",
  "INSERT INTO shop.t (p, c, a) VALUES (2, 3, 'expiring') USING TTL 500000",
  "INSERT INTO shop.t (p, c, st) VALUES (3, 1, 'deleted')",
  'DELETE FROM shop.t WHERE p = 3',
  "INSERT INTO shop.t (p, c, a) VALUES (4, 1, 'if') IF NOT EXISTS",
  "UPDATE shop.t SET gone = 'only' WHERE p = 5 AND c = 1",
  `BEGIN BATCH INSERT INTO shop.t (p, c) VALUES (6, 1);
    INSERT INTO "default".notes (p, c, v) VALUES (1.50, 2.00, 0xff) APPLY BATCH`,
  'UPDATE shop.hits SET n = n + 5 WHERE p = 1',
  'UPDATE shop.hits SET n = n + 2 WHERE p = 1',
  'ALTER TABLE shop.t DROP gone',
  'ALTER TABLE shop.t ADD added int',
  'UPDATE shop.t SET added = 1 WHERE p = 1 AND c = 2',
]

/** A site with a CQL session. */
class Tables {
  readonly cql: TableWorld

  private constructor(readonly site: Site) {
    this.cql = new TableWorld(site.cluster, { password: SECRET })
  }

  static async start(nodes: number, from?: Tables, partitionBits = 10): Promise<Tables> {
    const options = { nodes, node: { ...NODE, partitionBits } }
    return new Tables(await Site.start(`${chooseSeed()} ${!from}`, options, from?.site))
  }

  static async filled(nodes: number): Promise<Tables> {
    const tables = await Tables.start(nodes)
    await tables.site.run(tables.site.client.keyspaces.create('shop'))
    await tables.run(...SCHEMA, ...WRITES)
    return tables
  }

  async run(...statements: string[]): Promise<Record<string, unknown>[]> {
    let rows: Record<string, unknown>[] = []
    for (const text of statements) rows = await this.cql.run(text, [], { level: CqlLevel.QUORUM })
    return rows
  }

  async addRows(count: number): Promise<void> {
    const insert = (p: number) => `INSERT INTO shop.t (p, c, a) VALUES (${100 + p}, 0, 'many')`
    await this.run(...Array.from({ length: count }, (_, p) => insert(p)))
  }

  async contents(keyspace = 'shop'): Promise<unknown> {
    const described = await this.run(`DESCRIBE TABLE ${keyspace}.t`)
    return {
      schema: described.map((row) => String(row.create_statement).replaceAll(keyspace, '')),
      rows: await this.run(`SELECT JSON * FROM ${keyspace}.t`),
      times: await this.run(`SELECT writetime(a), writetime(st), writetime(m) FROM ${keyspace}.t`),
      hits: await this.run(`SELECT * FROM ${keyspace}.hits`),
    }
  }

  /** Counts the numbers of tables under which a cut has live cells. */
  async storedNumbers(): Promise<number> {
    const { site } = this
    const numbers = new Set<number>()
    await site.run(async () => {
      const cut = await takeCut(site.client, site.cluster.clientPorts())
      for await (const { cells } of cut.cells()) {
        for (const cell of unpackCells(cells)) {
          if (kindOfCell(cell, 0).restores !== 'rows' || isTombstone(cell, 0)) continue
          numbers.add(readUint32(cellKey(cell, 0), COLOCATED_TABLE_AT))
        }
      }
      await cut.close()
    })
    return numbers.size
  }

  /** Restores in small steps, and calls `act` once more than `cells` have been written. */
  restoreUntil(cells: number, act: () => void, options: RunOptions = {}) {
    const { timers } = this.site.cluster.clientPorts()
    // Without pauses, all rows can be written before one report of progress is decided.
    const alter: typeof inSmallPages = (point) => ({
      ...point,
      async *cells(range) {
        for await (const page of inSmallPages(point).cells(range)) {
          await new Promise<void>((resolve) => timers.after(1, resolve))
          yield page
        }
      },
    })
    return this.site.begin({
      ...{ ...options, alter, reportEveryMs: 1 },
      onPass(kind, pass) {
        const poll = () => (pass.changes.tables!.cells > cells ? act() : timers.after(1, poll))
        if (kind === 'write') poll()
      },
    })
  }

  async killRestore(cells: number, options?: RunOptions): Promise<void> {
    await this.site.run(async () => {
      let begun: ReturnType<Site['begin']>
      await new Promise<void>((resolve) => {
        begun = this.restoreUntil(cells, resolve, options)
      })
      begun!.process.kill()
    })
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.cql.close()
    await this.site.cluster.close()
  }
}

test('tables: into a new cluster that loses a node: rows, times, counters and grants', async () => {
  // The restored keyspace gets the source's factor, and needs three replicas to lose a node.
  await using from = await Tables.filled(3)
  const grants = [{ kind: 'read-table', prefix: 't', keyspace: 'shop' } as const]
  await from.site.run(from.site.client.access.addUser('ann', { grants }))
  await from.addRows(60)
  const large = Buffer.alloc(byTier(300_000, 4_000_000), 'large')
  await from.cql.run('INSERT INTO "default".notes (p, c, v) VALUES (7, 7, ?)', [large])
  from.site.cluster.kill(2)
  const { manifest } = await from.site.backUp()
  expect(manifest.cqlSchemas!.map(({ tables }) => tables)).toEqual([['notes'], ['hits', 't']])
  await using to = await Tables.start(3, from, 11)
  await to.site.run(to.site.client.keyspaces.create('other'))

  const kill = () => to.site.cluster.kill(1)
  const result = await to.site.run(() => to.restoreUntil(30, kill).result)

  const added = ['default.notes', 'shop.hits', 'shop.t']
  const unconfirmedBy = [to.site.cluster.contactPoints[1]]
  expect(result).toMatchObject({ changes: { tables: { added, unconfirmedBy } } })
  expect(await to.contents()).toEqual(await from.contents())
  const [note] = await to.run('SELECT v FROM "default".notes WHERE p = 7')
  expect(large.equals(note!.v as Buffer)).toBe(true)
  const small = 'SELECT JSON * FROM "default".notes WHERE p = 1.50'
  expect(await to.run(small)).toEqual([{ '[json]': '{"p": 1.50, "c": 2.00, "v": "0xff"}' }])
  const expiry = async (tables: Tables) => {
    const [row] = await tables.run('SELECT ttl(a) AS ttl FROM shop.t WHERE p = 2 AND c = 3')
    return Number(row!.ttl) + tables.site.cluster.clientPorts().clock.wallMs() / 1000
  }
  expect(Math.abs((await expiry(to)) - (await expiry(from)))).toBeLessThan(2)
  // Restored deletes still hide older writes, and counters and conditions go on.
  await to.run(
    ...['1, 3', '1, 6', '3, 9'].map(
      (key) => `INSERT INTO shop.t (p, c) VALUES (${key}) USING TIMESTAMP 99`,
    ),
  )
  expect(await to.contents()).toEqual(await from.contents())
  await to.run('UPDATE shop.hits SET n = n + 1 WHERE p = 1')
  expect(await to.run('SELECT n FROM shop.hits')).toEqual([{ n: 8n }])
  await to.run("UPDATE shop.t SET a = 'then' WHERE p = 4 AND c = 1 IF a = 'if'")
  expect(await to.run("SELECT p FROM shop.t WHERE a = 'then'")).toEqual([{ p: 4 }])
  const { users } = await to.site.run(to.site.client.access.users())
  expect(users[0]!.grants).toMatchObject([{ kind: 'read-table', keyspace: 'shop' }])
})

test.each([
  ['all keyspaces', {}],
  ['the second one', { only: 'second' }],
])('tables: a batch of two keyspaces has failed: a point of %s has it', async (_, options) => {
  await using tables = await Tables.start(1)
  const { site } = tables
  const keyspaces = ['first', 'second']
  for (const name of keyspaces) {
    await site.run(site.client.keyspaces.create(name))
    await tables.run(`CREATE TABLE ${name}.t (k int PRIMARY KEY)`)
  }
  // The record is stored, and no cell of the batch is.
  const writeAll = jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValue(new Error('lost'))
  const inserts = keyspaces.map((name) => `INSERT INTO ${name}.t (k) VALUES (1);`)
  await tables.cql.failure(`BEGIN BATCH ${inserts.join(' ')} APPLY BATCH`)
  await site.backUp(options)
  writeAll.mockRestore()
  await site.restore({ keyspace: 'second', as: 'copy' })
  expect(await tables.run('SELECT k FROM copy.t')).toEqual([{ k: 1 }])
})

deepTest('tables: one keyspace: an increment does not repeat a finished batch', async () => {
  await using tables = await Tables.start(1)
  const { site } = tables
  const keyspaces = ['first', 'second']
  for (const name of keyspaces) {
    await site.run(site.client.keyspaces.create(name))
    await tables.run(`CREATE TABLE ${name}.t (k int PRIMARY KEY) WITH gc_grace_seconds = 0`)
  }
  jest.spyOn(CellWriter.prototype, 'writeAll').mockRejectedValueOnce(new Error('lost'))
  const inserts = keyspaces.map((name) => `INSERT INTO ${name}.t (k) VALUES (1);`)
  await tables.cql.failure(`BEGIN BATCH ${inserts.join(' ')} APPLY BATCH`)
  await prove(site)
  await site.backUp({ only: 'second' })
  await site.cluster.advance(20_000)
  expect(await tables.run('SELECT k FROM second.t')).toEqual([{ k: 1 }])
  await tables.run('DELETE FROM second.t WHERE k = 1')
  for (let pass = 0; pass < 4; pass += 1) {
    await site.cluster.advance(70_000)
    await prove(site)
  }
  // The delete has been swept, and under the new grace period the record would be young enough.
  await tables.run('ALTER TABLE second.t WITH gc_grace_seconds = 864000')
  expect((await site.backUp({ only: 'second' })).point.number).toBe(1)
  await site.restore({ keyspace: 'second', as: 'copy' })
  expect(await tables.run('SELECT k FROM copy.t')).toEqual([])
})

deepTest('tables: increments across sweeps, TRUNCATE, DROP, ALTER and a restore', async () => {
  await using tables = await Tables.filled(1)
  const { site } = tables
  const points: { atMs: number; contents: unknown }[] = []
  const save = async () => {
    await prove(site)
    const { point } = await site.backUp()
    expect(point.number).toBe(points.length)
    points.push({ atMs: point.takenAtMs, contents: await tables.contents() })
  }
  await save()
  await tables.run('DELETE FROM shop.t WHERE p = 1', 'DELETE FROM shop.t WHERE p = 4 AND c = 1')
  for (let pass = 0; pass < 4; pass += 1) {
    await site.cluster.advance(70_000)
    await prove(site)
  }
  // The delete has been swept, so only the sweep's tombstones keep its rows from coming back.
  await tables.run('INSERT INTO shop.t (p, c) VALUES (1, 77) USING TIMESTAMP 99')
  expect(await tables.run('SELECT c FROM shop.t WHERE p = 1')).toEqual([{ c: 77 }])
  await save()
  await tables.run(
    'TRUNCATE shop.hits',
    'ALTER TABLE shop.t DROP m',
    'ALTER TABLE shop.t ADD m map<text, int>',
  )
  await save()
  await site.restore({ atMs: points[0]!.atMs })
  await tables.run("UPDATE shop.t SET a = 'after' WHERE p = 1 AND c = 1")
  await save()
  await tables.run('DROP TABLE shop.t', 'CREATE TABLE shop.t (k text PRIMARY KEY, a int)')
  await tables.run('CREATE TABLE shop.later (k text PRIMARY KEY)')

  for (const { atMs, contents } of points) {
    const { changes } = await site.restore({ atMs })
    expect(changes.tables).toMatchObject({ added: [], leftAlone: ['shop.later'] })
    expect(await tables.contents()).toEqual(contents)
  }
})

deepTest(
  'tables: a killed restore shows nothing, is continued, and leaves no garbage',
  async () => {
    await using tables = await Tables.filled(1)
    const { site } = tables
    await tables.addRows(200)
    await site.backUp()
    const saved = await tables.contents()
    await tables.run('TRUNCATE shop.t', 'INSERT INTO shop.t (p, c) VALUES (9, 9)')
    const present = await tables.contents()

    await tables.killRestore(150)
    expect(await tables.contents()).toEqual(present)
    const { changes } = await site.restore()
    expect(changes.tables!.cells).toBeLessThan(150)
    expect(await tables.contents()).toEqual(saved)

    const isFilling = () => {
      const { current } = insideOf(site.cluster.node(0)).tables.service!.schema
      return current.tables.some(({ stored }) => stored.filling !== undefined)
    }
    await tables.killRestore(50)
    expect(isFilling()).toBe(true)
    expect(await site.run(cancelRestores(site.client, site.cluster.clientPorts()))).toBe(1)
    expect(isFilling()).toBe(false)

    await tables.killRestore(50, { keyspace: 'shop', table: 't' })
    await site.cluster.advance(1_000)
    const { parts, schema } = insideOf(site.cluster.node(0)).tables.service!
    const expiry = new FillingExpiry({ ...parts, schema })
    for (const laterMs of [0, FILLING_KEPT_MS / 2, FILLING_KEPT_MS]) {
      expect(isFilling()).toBe(true)
      expiry.tick(parts.time.nowMs + laterMs)
      await site.cluster.advance(1_000)
    }
    expect(isFilling()).toBe(false)
    await site.cluster.advance(120_000)
    expect(await tables.storedNumbers()).toBe(3)
    expect(await tables.contents()).toEqual(saved)
  },
)

deepTest('tables: a restore under a busy counter, while a node joins: it counts on', async () => {
  await using tables = await Tables.filled(3)
  const { site, cql } = tables
  const { cluster } = site
  await site.backUp()
  await tables.run('UPDATE shop.hits SET n = n + 1000000 WHERE p = 1', 'TRUNCATE shop.t')
  /** The increments that may lie in the restored table, and those that must. */
  const counts = { all: 0, afterRestore: 0, inDoubt: 0 }
  let isRestored = false
  const count = async () => {
    while (counts.afterRestore < 5) {
      const isAfter = isRestored
      try {
        await cql.session.run('UPDATE shop.hits SET n = n + 1 WHERE p = 1')
        counts.all += 1
      } catch (error) {
        // The switch can interrupt one increment of the former table, which is never repeated.
        expect(error).toMatchObject({ details: { writeType: 'COUNTER' } })
        expect([isAfter, counts.inDoubt++]).toEqual([false, 0])
      }
      counts.afterRestore += Number(isAfter)
      await cluster.simulation.sleep(10)
    }
  }
  const restore = async () => {
    while (cluster.node(0).context.view.map.rows.size === 0) await cluster.simulation.sleep(10)
    const restored = site.begin().result.finally(() => (isRestored = true))
    await Promise.all([restored, count()])
  }
  await site.run(() => Promise.all([cluster.add(), restore()]))

  const [hits] = await tables.run('SELECT n FROM shop.hits')
  expect(Number(hits!.n)).toBeGreaterThanOrEqual(7 + counts.afterRestore)
  expect(Number(hits!.n)).toBeLessThanOrEqual(7 + counts.all)
  expect(await tables.run('SELECT c FROM shop.t WHERE p = 1')).toEqual(
    [5, 2, 1].map((c) => ({ c })),
  )
})

deepTest('tables and keys: factor and home change between increments: all points fit', async () => {
  const options = {
    datacenters: { east: 1, west: 1 },
    latencyMs: 10,
    node: { ...NODE, home: 'east' },
  }
  await using site = await Site.start(chooseSeed(), options)
  const { cluster, client } = site
  const cql = new TableWorld(cluster, { password: SECRET })
  const shop = client.keyspace('shop')
  const run = (text: string, k?: number) =>
    cql.run(text, k === undefined ? [] : [k], { level: CqlLevel.QUORUM })
  const contents = async () => [await run('SELECT k FROM shop.t'), await textsIn(site, 'shop')]
  await site.run(client.keyspaces.create('shop', { factors: { east: 1, west: 0 } }))
  await run('CREATE TABLE shop.t (k int PRIMARY KEY) WITH gc_grace_seconds = 0')
  const points: { atMs: number; contents: unknown }[] = []
  const changes = [{}, { factors: { west: 1 } }, { home: ['west'] }, { factors: { east: 0 } }]
  for (const [k, change] of changes.entries()) {
    await run('INSERT INTO shop.t (k) VALUES (?)', k)
    await run('DELETE FROM shop.t WHERE k = ?', k - 1)
    await site.run(Promise.all([shop.set(`k${k}`, 'v'), shop.del(`k${k - 1}`)]))
    if (k > 0) await site.run(client.keyspaces.change('shop', change))
    do await cluster.advance(3_000)
    while (cluster.node(0).context.view.map.rows.size > 0)
    await prove(site)
    for (const index of [0, 1])
      await site.run(cluster.node(index).coordinator.shared.store.compact())
    const { point } = await site.backUp()
    expect(point.number).toBe(k)
    points.push({ atMs: point.takenAtMs, contents: [[{ k }], { [`k${k}`]: 'v' }] })
  }
  for (const point of points) {
    await site.restore({ atMs: point.atMs })
    expect(await contents()).toEqual(point.contents)
  }
  cql.close()
})

deepTest('tables: choices and refusals', async () => {
  await using tables = await Tables.filled(1)
  const { site } = tables
  const { client } = site
  const { point } = await site.backUp()
  const saved = await tables.contents()
  const refusal = (options: RunOptions) => site.restore(options).catch((error) => error)

  await site.restore({ keyspace: 'shop', as: 'copy' })
  expect(await tables.contents('copy')).toEqual(saved)

  await tables.run('DROP TYPE shop.unused', 'CREATE TYPE shop.unused (x text)', 'TRUNCATE shop.t')
  await tables.run('UPDATE shop.hits SET n = n + 1 WHERE p = 1')
  await site.run(client.keyspace('shop').set('key', 'later'))
  expect((await refusal({})).message).toContain('The type shop.unused has other fields')
  for (const options of [{ onlyMissing: true }, { prefix: Buffer.from('x'), keyspace: 'shop' }]) {
    const { changes } = await site.restore(options)
    expect(changes.tables).toMatchObject({
      replaced: [],
      leftOut: expect.arrayContaining(['shop.t']),
    })
  }
  const one = { keyspace: 'shop', table: 't' }
  expect((await site.restore({ ...one, confirm: async () => false })).outcome).toBe('declined')
  const planned = await site.restore({ ...one, isDryRun: true })
  expect(await tables.run('SELECT * FROM shop.t')).toEqual([])
  expect((await refusal({ ...one, table: 'none' })).message).toContain('shop.hits, shop.t')
  const grants = ['default', 'shop'].map(
    (keyspace) => ({ kind: 'write', prefix: '', keyspace }) as const,
  )
  const password = 'a password of a user'
  await site.run(client.access.addUser('keys', { grants, password }))
  const login = { user: 'keys', password, tls: { ca: await site.cluster.ca() } }
  expect((await refusal({ ...one, login })).code).toBe('CASSIO_FORBIDDEN')
  for (const kind of ['schema', 'write-table'] as const) {
    await site.run(client.access.grant('keys', { kind, prefix: 't', keyspace: 'shop' }))
  }
  expect((await site.restore({ ...one, login })).changes).toEqual(planned.changes)
  expect(await tables.contents()).toEqual({ ...(saved as object), hits: expect.anything() })
  expect(await tables.run('SELECT n FROM shop.hits')).toEqual([{ n: 8n }])
  expect(await site.run(client.keyspace('shop').get('key'))).toBe('later')

  await using other = await Tables.start(1, tables)
  const ports = other.site.cluster.clientPorts()
  const scratch = new Scratch(ports, '/')
  const trial = await other.site.run(async () => {
    const repository = new Repository(site.bucket, ports.random, { key: KEY })
    const opened = await openPoint(repository, point, scratch)
    return loadTest().testPoint(other.site.client, opened, { ports, scratch })
  })
  expect(trial).toMatchObject({ isPassed: true, restored: { tables: { missingCells: 0 } } })
  await using empty = await Tables.start(1, tables)
  await empty.run('CREATE TABLE "default".own (k int PRIMARY KEY)')
  await expect(empty.site.restore({ isOnce: true })).rejects.toThrow('the cluster has data')
})

deepTest('tables: a call to begin that arrives again later keeps the fillings', async () => {
  await using tables = await Tables.filled(1)
  const { site } = tables
  await tables.addRows(60)
  const { manifest } = await site.backUp()
  const { keyspaceId, content: schema } = manifest.cqlSchemas![1]!
  const call = (params: object) =>
    controlOf(site.client).call<KeyspaceFillings>('restore-tables', { keyspaceId, ...params })
  const { lastNumber: after } = await site.run(call({ action: 'read' }))
  const beginAgain = () =>
    expect(call({ action: 'begin', schema, after })).rejects.toThrow('changed while its restore')

  await site.run(async () => {
    let late: Promise<unknown> | undefined
    await tables.restoreUntil(0, () => {
      late = beginAgain()
    }).result
    await late
  })

  await site.run(beginAgain())
  expect((await site.run(call({ action: 'read' }))).tables).toMatchObject([
    { isFilling: false },
    { isFilling: false },
  ])
})

deepTest('tables: a run that has lost its record can neither begin nor switch', async () => {
  await using tables = await Tables.filled(1)
  const { site } = tables
  const { manifest } = await site.backUp()
  const present = await tables.contents()
  const { keyspaceId, content: schema } = manifest.cqlSchemas![1]!
  const call = (params: object) =>
    site.run(
      controlOf(site.client).call<KeyspaceFillings>('restore-tables', { keyspaceId, ...params }),
    )
  const fillings = async () =>
    (await call({ action: 'read' })).tables.filter(({ isFilling }) => isFilling)
  const refused = { code: 'CASSIO_REFUSED' }
  const begin = { action: 'begin', schema, after: (await call({ action: 'read' })).lastNumber }

  await expect(call({ ...begin, restoreRun: 'former' })).rejects.toMatchObject(refused)
  expect(await fillings()).toEqual([])

  await call(begin)
  const numbers = (await fillings()).map(({ number }) => number)
  const switched = call({ action: 'switch', numbers, restoreRun: 'former' })
  await expect(switched).rejects.toMatchObject(refused)
  expect(await fillings()).toHaveLength(2)
  expect(await tables.contents()).toEqual(present)
})

deepTest('tables: a cut is repeated if a table is truncated while the nodes are held', async () => {
  await using tables = await Tables.filled(3)
  const { client, cluster } = tables.site
  const attempt = () => controlOf(client).callOnce('cut', {}, {}, cluster.contactPoints[0])
  const outcomes: string[] = []
  for (let delayMs = 0; delayMs < 6; delayMs += 1) {
    await cluster.run(async () => {
      const truncated = tables.cql.session.run('TRUNCATE shop.hits')
      await new Promise<void>((resolve) => cluster.clientPorts().timers.after(delayMs, resolve))
      outcomes.push(
        await attempt().then(
          () => 'cut',
          (error: Error) => error.message,
        ),
      )
      await truncated
    })
  }
  expect(outcomes).toContain('no cut was made: a table was changed meanwhile')
})
