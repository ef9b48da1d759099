/** Tables in a cluster that also has keys and users: see `test/feature-pairs.md`. */
import { CqlLevel } from '@cassiopeia/cql'
import { deepOnly } from '../../../../test/tiers'
import { SECRET } from '../../../kv/test/cluster/access/support'
import { collect, connectClient } from '../../../kv/test/node/support'
import { askerOf, counted, numbered, QUICK } from '../../../kv/test/services/collections/support'
import { codeNameOf, KEYSPACE, withTables } from './cluster'

const SERIAL = { level: CqlLevel.SERIAL }

test.each(['default', ...deepOnly(KEYSPACE)])('tables, keys of %s: kept apart', async (name) => {
  await withTables({ nodes: 1, node: QUICK }, async (world, cluster) => {
    const client = await connectClient(cluster)
    const keys = client.keyspace(name)
    const ask = await askerOf(cluster)
    await ask('SELECT', name)
    const mirror = keys.mirror('')
    await cluster.run(mirror.ready)
    await world.run(`USE "${name}"`)
    for (const text of [
      'CREATE TABLE t (k int PRIMARY KEY, v int)',
      'CREATE TABLE n (k int PRIMARY KEY, x counter)',
      'INSERT INTO t (k, v) VALUES (1, 1) IF NOT EXISTS',
      'BEGIN BATCH UPDATE t SET v = 2 WHERE k = 2; UPDATE t SET v = 3 WHERE k = 3; APPLY BATCH',
      'UPDATE n SET x = x + 1 WHERE k = 1',
    ]) {
      await world.run(text)
    }
    await ask('RPUSH', 'list', ...numbered(5))
    await cluster.advance(1_000)
    expect([await ask('KEYS', '*'), await ask('DBSIZE')]).toEqual([['list'], 1])
    expect([...mirror.keys()]).toEqual(['list'])
    expect(await cluster.run(collect(keys.keys()))).toEqual(['list'])

    // The elements of collections have colocated keys too, and their sweep removes orphans.
    await ask('FLUSHALL')
    await cluster.run(keys.deleteAll())
    await cluster.advance(25_000)
    expect(counted(cluster, 'elementsRemoved')).toBeGreaterThan(0)
    expect(await world.run('SELECT sum(v) AS v FROM t')).toEqual([{ v: 6 }])
    expect(await world.run('SELECT x FROM n WHERE k = 1', [], SERIAL)).toEqual([{ x: 1n }])

    await ask('RPUSH', 'list', ...numbered(5))
    await world.run('DROP TABLE t')
    await cluster.advance(3_000)
    expect(cluster.node(0).counters.deadTableCells).toBeGreaterThan(0)
    expect(await ask('LRANGE', 'list', 0, -1)).toEqual(numbered(5))
    await cluster.run(client.disconnect())
  })
})

test('tables, grants: one is revoked under a prepared batch: nothing is half done', async () => {
  const schema = ['a', 'b'].map((name) => `CREATE TABLE ${name} (k int PRIMARY KEY, v int)`)
  await withTables({ schema, nodes: 1, node: { secret: SECRET } }, async (world, cluster) => {
    const root = await connectClient(cluster, { secret: SECRET })
    const on = (kind: 'read-table' | 'write-table', prefix: string) =>
      ({ kind, prefix, keyspace: KEYSPACE }) as const
    const grants = [on('read-table', 'a'), on('write-table', 'a'), on('write-table', 'b')]
    const login = { username: 'ann', password: 'a password of a user' }
    await cluster.run(root.access.addUser('ann', { grants, password: login.password }))
    const session = world.newSession([0], login)
    const run = (text: string, ...values: number[]) =>
      cluster.run(session.run(text, values)).then(() => 'done', codeNameOf)
    const batch = `BEGIN BATCH UPDATE a SET v = ? WHERE k = 1; UPDATE b SET v = ? WHERE k = 1;
      APPLY BATCH`
    const all = async (v: number) => [
      await run(batch, v, v),
      await run('UPDATE a SET v = ? WHERE k = 2 IF v != 0', v),
      await run('SELECT v FROM a WHERE k = ?', 1),
    ]
    expect(await all(1)).toEqual(['done', 'done', 'done'])
    await cluster.run(root.access.revoke('ann', on('write-table', 'b')))
    await cluster.run(root.access.revoke('ann', on('read-table', 'a')))
    expect(await all(2)).toEqual(['unauthorized', 'unauthorized', 'unauthorized'])
    await cluster.advance(17_000)
    expect(await world.run('SELECT v FROM a')).toEqual([{ v: 1 }, { v: 1 }])
    await cluster.run(root.disconnect())
  })
})
