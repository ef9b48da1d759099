import { withCluster } from '../../../../kv/test/node/support'
import { insert, SCHEMA } from '../sql/support'
import { connect } from './support'

test('leases: SQL deletes several of their rows: a new row stays, and a retake restores others', () =>
  withCluster({ nodes: 3, seed: 'rows', node: { partitionBits: 10 } }, async (cluster) => {
    const [admin, program] = [await connect(cluster, 'admin'), await connect(cluster, 'program')]
    const names = async () => {
      await cluster.advance(3_000)
      return (await cluster.run(admin.sql.queryValues('SELECT name FROM items'))).rows.flat()
    }
    await cluster.run(admin.sql.applySchema(SCHEMA))
    const lease = await cluster.run(program.lease('a', { ttlMs: 3_000, retake: true }))
    await cluster.run(async () => {
      await lease.setMany([1, 2, 3].map((id) => [`sql/items/${id}`, { id, name: 'leased' }]))
      await admin.sql.write('DELETE FROM items WHERE id < 3', "UPDATE items SET name = 'changed'")
      await insert(admin, 1, 'new')
    })
    // The lease is lost and taken again while its keys stay.
    await cluster.run(async () => (await admin.lease('a')).release())
    const retaken = await names()
    await cluster.run(lease.release())
    expect([retaken, await names()]).toEqual([['new', 'leased', 'changed'], ['new']])
  }))

test('leases: outside the default keyspace, a value like the mark of a deleted row ends with them', () =>
  withCluster({ nodes: 1, seed: 'rows', node: { partitionBits: 10 } }, async (cluster) => {
    const admin = await connect(cluster, 'admin')
    const found = await cluster.run(async () => {
      await admin.keyspaces.create('shop')
      const shop = admin.keyspace('shop')
      const lease = await shop.lease('a')
      await lease.set('sql/items/1', 'leased')
      await shop.transaction(async (keys) => {
        keys.set('sql/items/1', { '': [Buffer.alloc(8), 0, []] }, { ttlMs: 60_000 })
      })
      await lease.release()
      return shop.get('sql/items/1')
    })
    expect(found).toBeUndefined()
  }))
