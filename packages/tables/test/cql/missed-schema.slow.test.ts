/** A node serves statements although it has missed a change of the schema. */

import { CqlLevel } from '@cassiopeia/cql'
import type { SimulatedCluster } from '@cassiopeia/server'
import { insideOf } from '../../../../test/inside'
import { editKeyspace } from '../../../server/test/protocols/keyspace-support'
import { codeNameOf, followerOf, KEYSPACE, withTables } from './cluster'

const tableNamed = (name: string) => `CREATE TABLE ${name} (k int PRIMARY KEY, v int)`
const schema = [tableNamed('t'), tableNamed('u')]
const QUORUM = { level: CqlLevel.QUORUM }
const KEYS = Array.from({ length: 12 }, (_, k) => k)

/** Pauses a node during `change`. It finds the statements of `send` waiting when it goes on. */
async function afterPause<Result>(
  cluster: SimulatedCluster,
  node: number,
  change: () => Promise<unknown>,
  send: () => Promise<Result>,
): Promise<Result> {
  cluster.pause(node)
  await change()
  const answers = send()
  await cluster.advance(10)
  cluster.resume(node)
  return cluster.run(answers)
}

/** Keeps the maps of `change` from a follower, until the statements of `send` reach replicas. */
async function whileBehind<Result>(
  cluster: SimulatedCluster,
  change: () => Promise<unknown>,
  send: () => Promise<Result>,
): Promise<Result> {
  const { membership } = insideOf(cluster.node(followerOf(cluster))).tables.load().parts
  const held = jest.spyOn(membership, 'onMap').mockReturnValue()
  await change()
  const answers = send()
  await cluster.advance(200)
  const [map] = held.mock.lastCall!
  held.mockRestore()
  membership.onMap(map)
  return cluster.run(answers)
}

test('tables, schema: a paused node misses ADD of a column: its rows still exist', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const node = followerOf(cluster)
    const [admin, late] = [world.newSession([0]), await world.connect(node)]
    const answers = await afterPause(
      cluster,
      node,
      async () => {
        await cluster.run(admin.run('ALTER TABLE t ADD w int'))
        for (const k of KEYS) {
          await cluster.run(admin.run(`UPDATE t SET w = 1 WHERE k = ${k}`, [], QUORUM))
        }
      },
      () =>
        Promise.all([
          late.query('SELECT k FROM t WHERE k = 0', [], QUORUM),
          ...KEYS.map((k) =>
            late.query(`INSERT INTO t (k, v) VALUES (${k}, 2) IF NOT EXISTS`, [], QUORUM),
          ),
        ]),
    )
    const inserted = await world.run('SELECT k FROM t WHERE v = 2 ALLOW FILTERING', [], QUORUM)
    expect({ read: answers[0], inserted }).toMatchObject({
      read: { rows: [expect.anything()] },
      inserted: [],
    })
  })
})

test('tables, keyspaces: a node misses undrop --as: it uses the new keyspace', async () => {
  await withTables({ schema }, async (world, cluster) => {
    const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
    const run = (text: string) => cluster.run(admin.run(text, [], QUORUM))
    await run('INSERT INTO t (k, v) VALUES (1, 1)')
    const [read, write] = await whileBehind(
      cluster,
      async () => {
        await run(`DROP KEYSPACE ${KEYSPACE}`)
        await editKeyspace(cluster, { action: 'undrop', name: KEYSPACE, as: 'back' })
        await run(`CREATE KEYSPACE ${KEYSPACE} WITH replication = {'class': 'SimpleStrategy'}`)
        await run(schema[0]!)
      },
      () =>
        Promise.all([
          late.query('SELECT v FROM t WHERE k = 1', [], QUORUM),
          late.query('INSERT INTO t (k, v) VALUES (2, 2)', [], QUORUM).then(() => 'ok', codeNameOf),
        ]),
    )
    const written = await run('SELECT v FROM t WHERE k = 2')
    const isLost = write === 'ok' && written.length === 0
    expect({ read, isLost }).toMatchObject({ read: { rows: [] }, isLost: false })
  })
})

test('tables, schema: two of five nodes are cut off: DROP is refused, but not with one', async () => {
  await withTables({ schema, nodes: 5 }, async (world, cluster) => {
    const admin = world.newSession([0])
    const run = (text: string) => cluster.run(admin.run(text).then(() => 'ok', codeNameOf))
    cluster.partition([
      [0, 1, 2],
      [3, 4],
    ])
    await cluster.advance(10_000)
    expect(await run('DROP TABLE t')).toBe('unavailable')
    expect(await run(`DROP KEYSPACE ${KEYSPACE}`)).toBe('unavailable')
    cluster.heal()
    cluster.kill(4)
    await cluster.advance(10_000)
    expect([await run('DROP TABLE t'), await run(schema[0]!)]).toEqual(['ok', 'ok'])
  })
})

const INSERT = 'INSERT INTO t (k, v) VALUES (1, 1)'

test.each([
  ['paused', 60, 0],
  ['late', 60, 0],
  ['paused', 0, 60],
  ['late', 0, 60],
])(
  'tables, schema: a %s node misses a change of the default TTL from %d to %d: uses the new one',
  async (how, before, after) => {
    const expiring = [`${schema[0]} WITH default_time_to_live = ${before}`]
    await withTables({ schema: expiring }, async (world, cluster) => {
      const node = followerOf(cluster)
      const [admin, late] = [world.newSession([0]), await world.connect(node)]
      const insert = () => late.query(INSERT, [], QUORUM)
      await cluster.run(insert())
      const alter = () =>
        cluster.run(admin.run(`ALTER TABLE t WITH default_time_to_live = ${after}`))
      if (how === 'paused') await afterPause(cluster, node, alter, insert)
      else await whileBehind(cluster, alter, insert)
      await cluster.advance(61_000)
      expect(await world.run('SELECT v FROM t WHERE k = 1', [], QUORUM)).toHaveLength(
        Number(after === 0),
      )
    })
  },
)

test.each(['TABLE t', `KEYSPACE ${KEYSPACE}`])(
  'tables, schema: a node misses DROP %s: its write at QUORUM fails',
  (what) =>
    withTables({ schema }, async (world, cluster) => {
      const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
      const drop = () => cluster.run(admin.run(`DROP ${what}`))
      const insert = () => late.query(INSERT, [], QUORUM).then(() => 'ok', codeNameOf)
      expect(await whileBehind(cluster, drop, insert)).not.toBe('ok')
    }),
)

test('tables, schema: most voters hang: writes with a default TTL do not wait for them', async () => {
  const expiring = [`${schema[0]} WITH default_time_to_live = 60`]
  await withTables({ nodes: 5, schema: expiring }, async (world, cluster) => {
    const [connection, { clock }] = [await world.connect(4), cluster.clientPorts()]
    await cluster.advance(10_000)
    for (const node of [0, 1, 2]) cluster.pause(node)
    await cluster.advance(7_000)
    const startMs = clock.monotonicMs()
    const insert = (k: number) =>
      connection.query(`INSERT INTO t (k, v) VALUES (${k}, 1)`, [], QUORUM)
    await cluster.run(Promise.any(KEYS.map(insert)))
    expect(clock.monotonicMs() - startMs).toBeLessThan(500)
  })
})

test('tables, schema: a node has missed a table: DESCRIBE finds it', () =>
  withTables({}, async (world, cluster) => {
    const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
    const create = () => cluster.run(admin.run(schema[0]!))
    const answer = await whileBehind(cluster, create, () => late.query('DESCRIBE TABLE t'))
    expect(answer).toMatchObject({ rows: [expect.anything()] })
  }))

test('tables, schema: a node has missed a field: it takes the bytes that a driver binds', () => {
  const types = ['CREATE TYPE p (a int)', 'CREATE TABLE t (k int PRIMARY KEY, v frozen<p>)']
  return withTables({ schema: types }, async (world, cluster) => {
    const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
    const alter = () => cluster.run(admin.run('ALTER TYPE p ADD b int'))
    const value = Buffer.from('0000000400000001'.repeat(2), 'hex')
    const write = () => late.query('UPDATE t SET v = ? WHERE k = 1', [value], QUORUM)
    await whileBehind(cluster, alter, write)
    expect(await world.run('SELECT v.b AS b FROM t', [], QUORUM)).toEqual([{ b: 1 }])
  })
})

test.each(['', 'UNLOGGED'])(
  'tables, schema: TRUNCATE overtakes a %s batch of two tables: it is applied once',
  (kind) => {
    const lists = [schema[0]!, 'CREATE TABLE u (k int PRIMARY KEY, l list<int>)']
    return withTables({ schema: lists }, async (world, cluster) => {
      const [admin, late] = [world.newSession([0]), await world.connect(followerOf(cluster))]
      const truncate = () => {
        admin.run('TRUNCATE t').catch(() => {})
        return cluster.advance(500)
      }
      const batch = `BEGIN ${kind} BATCH ${INSERT}; UPDATE u SET l = l + [7] WHERE k = 2 APPLY BATCH`
      await whileBehind(cluster, truncate, () => late.query(batch, [], QUORUM))
      // By then the record of the first attempt has been finished too.
      await cluster.advance(16_000)
      expect(await world.run('SELECT v FROM t', [], QUORUM)).toEqual([{ v: 1 }])
      expect(await world.run('SELECT l FROM u', [], QUORUM)).toEqual([{ l: [7] }])
    })
  },
)

test('tables, schema: many statements name a missing table: they hold up no other', () =>
  withTables({ schema }, async (world, cluster) => {
    const driver = await world.connect(0)
    cluster.simulation.setLink({ latencyMinMs: 150, latencyMaxMs: 150 }, 'node-0', 'node-2')
    const startMs = cluster.simulation.nowMs
    const ask = () => driver.query('SELECT * FROM missing').catch(codeNameOf)
    const errors = Promise.all(Array.from({ length: 100 }, ask))
    await cluster.run(driver.query('SELECT * FROM t WHERE k = 1', [], { level: CqlLevel.ONE }))
    expect(cluster.simulation.nowMs - startMs).toBeLessThan(100)
    expect(await cluster.run(errors)).toEqual(Array(100).fill('invalid'))
    expect(cluster.simulation.nowMs - startMs).toBeLessThan(400)
  }))
