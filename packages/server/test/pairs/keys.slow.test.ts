/** Schedules of `test/feature-pairs.md` that need only one datacenter. */
import type { CassioClient } from '@cassiopeia/client'
import { type CassioError, cellKey, isTombstone } from '@cassiopeia/protocol'
import { Visit } from '@cassiopeia/storage'
import { deepTest } from '../../../../test/tiers'
import { grant, passwordOf, SECRET, withAccess } from '../../../kv/test/cluster/access/support'
import { collect, connectClient, failure, withCluster } from '../../../kv/test/node/support'
import {
  askerOf,
  expectCells,
  numbered,
  QUICK,
} from '../../../kv/test/services/collections/support'
import type { SimulatedCluster } from '../../src'
import { connect, keysIn } from '../services/leases/support'
import { insert, SCHEMA } from '../services/sql/support'

const node = { partitionBits: 10 }
/** A collection of 20 such items is large even while a watch follows it. */
const wide = (count: number, from = 0) => numbered(count, from).map((each) => each.padEnd(4_000))

test('collections, watches: a mirrored set is renamed and replaced: the mirror follows', () =>
  withCluster({ nodes: 1, node: QUICK }, async (cluster) => {
    const [client, ask] = [await connectClient(cluster), await askerOf(cluster)]
    const mirror = client.mirror<Iterable<string>>('m/')
    await cluster.run(mirror.ready)
    const [a, b, c] = [wide(20), wide(21, 100), wide(22, 200)].map((each) => new Set(each))
    const expectMirrored = async (sets: object) => {
      await cluster.advance(2_000)
      const found = [...mirror].map(([key, members]) => [key, new Set(members)])
      expect(Object.fromEntries(found)).toEqual(sets)
    }
    await ask('SADD', 'm/a', ...a!)
    await ask('SADD', 'm/b', ...b!)
    await ask('SADD', 'outside', ...c!)
    await expectMirrored({ 'm/a': a, 'm/b': b })
    await ask('RENAME', 'm/a', 'm/b')
    await ask('RENAME', 'outside', 'm/a')
    await expectMirrored({ 'm/a': c, 'm/b': a })
    await ask('SUNIONSTORE', 'm/b', 'm/a')
    await ask('RENAME', 'm/a', 'outside')
    await ask('SADD', 'outside', 'unseen')
    await expectMirrored({ 'm/b': c })
    await cluster.run(client.disconnect())
  }))

test('leases, collections: a large list is renamed onto a leased key: it ends with the lease', () =>
  withCluster({ nodes: 1, node: QUICK }, async (cluster) => {
    const [client, ask] = [await connectClient(cluster), await askerOf(cluster)]
    const lease = await cluster.run(client.lease('a'))
    await cluster.run(lease.setMany(['onto', 'away'].map((key) => [key, 'leased'])))
    await ask('RPUSH', 'list', ...numbered(20))
    expect([await ask('RENAME', 'list', 'onto'), await ask('RENAME', 'away', 'free')]).toEqual([
      'OK',
      'OK',
    ])
    expect(await ask('LRANGE', 'onto', 0, -1)).toEqual(numbered(20))
    await cluster.run(lease.release())
    expect(await keysIn(cluster, client)).toEqual(['free'])
    await expectCells(cluster, 0)
    await cluster.run(client.disconnect())
  }))

deepTest('leases, keyspaces: the factor rises, and a drop is undone under another name', () =>
  withCluster({ nodes: 3, node }, async (cluster) => {
    const [admin, program] = [await connect(cluster, 'admin'), await connect(cluster, 'program')]
    await cluster.run(admin.keyspaces.create('shop', { replicationFactor: 1 }))
    const lease = await cluster.run(program.keyspace('shop').lease('a', { ttlMs: 6_000 }))
    await cluster.run(lease.set('leased', 1))
    await cluster.run(admin.keyspaces.change('shop', { replicationFactor: 3 }))
    do await cluster.advance(7_000)
    while (cluster.node(0).context.view.map.rows.size > 0)
    await cluster.run(lease.set('later', 1))
    expect(await keysIn(cluster, admin.keyspace('shop'))).toEqual(['later', 'leased'])

    await cluster.run(admin.keyspaces.drop('shop'))
    await cluster.run(admin.keyspaces.create('shop'))
    await cluster.run(admin.keyspaces.undrop('shop', { as: 'back' }))
    const other = await connect(cluster, 'other')
    await cluster.run(other.keyspace('shop').set('leased', 'in the new keyspace'))
    await cluster.advance(22_000)
    expect(lease.signal.aborted).toBe(true)
    expect(await keysIn(cluster, other.keyspace('back'))).toEqual([])
    expect(await keysIn(cluster, other.keyspace('shop'))).toEqual(['leased'])
  }),
)

deepTest('leases and SQL, repair: a replica misses their deletes: nothing returns', () =>
  withCluster(
    { nodes: 3, node: { ...node, hintBytesMax: 0, repairLagMs: 1_000 } },
    async (cluster) => {
      const client = await connect(cluster, 'program')
      const mirror = client.mirror('leased')
      const lease = await cluster.run(client.lease('a'))
      await cluster.run(async () => {
        await client.sql.applySchema(SCHEMA)
        await Promise.all([
          mirror.ready,
          lease.set('leased', 1),
          insert(client, 1),
          insert(client, 2),
        ])
      })
      await cluster.advance(1_000)
      expect(mirror.size).toBe(1)
      cluster.kill(2)
      await cluster.run(async () => {
        await lease.release()
        await client.sql.write('DELETE FROM items WHERE id = 1')
        await client.transaction(async (keys) => {
          keys.del('sql/items/2')
          keys.set('sql/items/3', { id: 3, name: 'by a transaction' })
        })
      })
      await cluster.run(cluster.restart(2))
      await cluster.advance(3_000)
      expect(await cluster.run(client.repair())).toMatchObject({ failures: [] })
      for (const index of [0, 1, 2]) {
        await cluster.run(cluster.node(index).coordinator.shared.store.compact())
      }
      cluster.kill(0)
      await cluster.advance(8_000)
      expect(await cluster.run(client.sql.query('SELECT id FROM items'))).toEqual([{ id: 3 }])
      expect([mirror.size, await cluster.run(client.has('leased'))]).toEqual([0, false])
    },
  ),
)

test("SQL, collections, keyspaces: foreign keys lie below a table's prefix: they are no rows", () =>
  withCluster({ nodes: 1, node: QUICK }, async (cluster) => {
    const [client, ask] = [await connectClient(cluster), await askerOf(cluster)]
    const ids = async () => (await client.sql.queryValues('SELECT id FROM items')).rows.flat()
    const shop = client.keyspace('shop')
    await cluster.run(async () => {
      await client.keyspaces.create('shop')
      await client.sql.applySchema(SCHEMA)
      await insert(client, 1)
      await shop.set('sql/items/2', { id: 2, name: 'of another keyspace' })
    })
    await ask('HSET', 'sql/items/3', ...wide(40))
    await cluster.advance(2_000)
    expect(await cluster.run(ids)).toEqual([1])

    await cluster.run(client.sql.write('DELETE FROM items'))
    await cluster.run(insert(client, 2))
    expect(await cluster.run(shop.get('sql/items/2'))).toMatchObject({
      name: 'of another keyspace',
    })
    expect(await ask('HLEN', 'sql/items/3')).toBe(20)
    await cluster.run(insert(client, 3))
    expect(await cluster.run(ids)).toEqual([2, 3])
    await expectCells(cluster, 0)
    await cluster.run(client.disconnect())
  }))

test('files: a put within a transaction that fails: it stays, and no watch sees it', () =>
  withCluster({ nodes: 1, node }, async (cluster) => {
    const client = await connectClient(cluster)
    const content = Buffer.alloc(600_000, 'file')
    await cluster.run(client.keyspaces.create('shop', { ttlMs: 1_000, hashTags: true }))
    const shop = client.keyspace('shop')
    const mirrors = [client.mirror(''), shop.mirror('')]
    await cluster.run(Promise.all(mirrors.map(({ ready }) => ready)))
    let key = ''
    const failing = shop.transaction(async (keys) => {
      key = (await client.files.put(content)).key
      keys.set('photo', key)
      throw new Error('given up')
    })
    await expect(cluster.run(failing)).rejects.toThrow('given up')
    await cluster.advance(500)
    expect(mirrors.map(({ size }) => size)).toEqual([0, 0])
    await cluster.run(client.keyspaces.drop('shop'))
    await cluster.run(client.keyspaces.purge('shop'))
    await cluster.advance(2_000)
    const read = async () => Buffer.concat(await (await client.files.get(key))!.content.toArray())
    expect((await cluster.run(read)).equals(content)).toBe(true)
    await cluster.run(client.disconnect())
  }))

test('grants: one is revoked before EXEC, and one for all keys reaches no file', () =>
  withAccess(
    async (world, cluster) => {
      await world.add('ann', grant('write', 'a'), grant('write', 'b'))
      const root = await connectClient(cluster, { secret: SECRET })
      const ask = await askerOf(cluster)
      await ask('AUTH', 'ann', passwordOf('ann'))
      await ask('MULTI')
      expect([await ask('INCR', 'a'), await ask('INCR', 'b')]).toEqual(['QUEUED', 'QUEUED'])
      await cluster.run(root.access.revoke('ann', { kind: 'write', prefix: 'b' }))
      expect(await ask('EXEC')).toMatch(/NOPERM/)
      expect(await keysIn(cluster, root)).toEqual([])

      const { key } = await cluster.run(root.files.put('private'))
      await cluster.run(root.access.grant('ann', { kind: 'write', prefix: '' }))
      const login = { user: 'ann', password: passwordOf('ann'), tls: { ca: await cluster.ca() } }
      const ann = await connectClient(cluster, { name: 'ann', ...login })
      expect(await cluster.run(failure(ann.files.get(key)))).toMatchObject({
        code: 'CASSIO_FORBIDDEN',
      })
      const stored = await storedKeysOf(cluster)
      expect(stored.length).toBeGreaterThan(0)
      for (const each of stored) {
        await expect(cluster.run(ann.get(each))).rejects.toThrow()
        await expect(cluster.run(ann.del(each))).rejects.toThrow()
      }
      expect([await keysIn(cluster, ann), await ask('FLUSHALL')]).toEqual([[], 'OK'])
      expect(await cluster.run(collect(root.files.list()))).toMatchObject([{ key }])
    },
    { nodes: 1 },
  ))

deepTest('atomic operations, keyspaces: drops under load are undone: each counts once', () =>
  withCluster({ nodes: 3, node }, async (cluster) => {
    const admin = await connect(cluster, 'admin')
    await cluster.run(admin.keyspaces.create('shop'))
    const counts = { done: 0, none: 0, unknown: 0 }
    let isDropping = true
    const count = async (program: CassioClient) => {
      while (isDropping) {
        const adding = program.keyspace('shop').increment('n')
        counts[
          await adding.then(
            () => 'done' as const,
            ({ applied }: CassioError) => applied,
          )
        ] += 1
        await cluster.simulation.sleep(1)
      }
    }
    const drop = async () => {
      for (let round = 0; round < 8; round += 1) {
        await cluster.simulation.sleep(30 + round)
        await admin.keyspaces.drop('shop')
        await admin.keyspaces.undrop('shop')
      }
      isDropping = false
    }
    const programs = [await connect(cluster, 'a'), await connect(cluster, 'b')]
    await cluster.run(() => Promise.all([drop(), ...programs.map(count)]))
    const total = (await cluster.run(admin.keyspace('shop').increment('n'))) - 1
    expect(counts.none).toBeGreaterThan(0)
    expect(total).toBeGreaterThanOrEqual(counts.done)
    expect(total).toBeLessThanOrEqual(counts.done + counts.unknown)
  }),
)

/** All keys in the first node's store, also the hidden ones. */
async function storedKeysOf(cluster: SimulatedCluster): Promise<Buffer[]> {
  const { store, view } = cluster.node(0).coordinator.shared
  const keys: Buffer[] = []
  const partitions = Array.from(view!.map.versions, (_, partition) => partition)
  const scan = store.scanRange({ partitions }, (cell, at) => {
    if (!isTombstone(cell, at)) keys.push(Buffer.from(cellKey(cell, at)))
    return Visit.next
  })
  await cluster.run(scan)
  return keys
}
