import { type CassioClient, StoredValue } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { connectClient, failure } from './support'

async function all<T>(items: AsyncIterable<T>): Promise<T[]> {
  const found: T[] = []
  for await (const item of items) found.push(item)
  return found
}

describe('SDK: keyspaces in two datacenters', () => {
  let cluster: SimulatedCluster
  let admin: CassioClient
  let client: CassioClient
  const inCluster = (name: string, body: () => Promise<void>) => it(name, () => cluster.run(body))

  beforeAll(async () => {
    const layout = { datacenters: { east: 2, west: 1 }, latencyMs: 40 }
    cluster = await startCluster({
      simulated: true,
      ...layout,
      node: { partitionBits: 10, home: 'east' },
    })
    const [east, , west] = cluster.contactPoints
    const at = (datacenter: string, contact: string) => {
      const ports = cluster.clientPorts(`client-${datacenter}`, datacenter)
      return connectClient(cluster, { datacenter, ports, contactPoints: [contact] })
    }
    admin = await at('east', east!)
    client = await at('west', west!)
  })
  afterAll(async () => {
    await cluster.run(Promise.all([admin.disconnect(), client.disconnect()]))
    await cluster.close()
  })

  inCluster('just created elsewhere: all calls work, and show keys without it', async () => {
    await admin.keyspaces.create('shop')
    const shop = client.keyspace('shop')
    const keys = Array.from({ length: 12 }, (_, i) => `k${String(i).padStart(2, '0')}`)
    await client.set('k00', 'outside')
    await shop.setMany(keys.map((key) => [key, key]))
    const scanned = await all(shop.keys({ pageSize: 5 }))
    expect([...scanned].sort()).toEqual(keys)
    expect(await all(shop.keys({ after: scanned[3]! }))).toEqual(scanned.slice(4))
    const range = { order: 'key', from: 'k03', to: 'k09', pageSize: 2 } as const
    expect((await all(shop.scan(range))).map(({ value }) => value)).toEqual(keys.slice(3, 9))
    expect(await all(client.keys())).toEqual(['k00'])
    expect(await shop.increment('n', 2)).toBe(2)
    expect(await shop.update<number>('n', (n = 0) => n + 1)).toBe(3)
    expect(await shop.touch('n', { ttlMs: 60_000 })).toBe(true)
    expect((await shop.explain('n')).partition).toBe(shop.where('n').partition)
    await shop.set('bad', new StoredValue('messagePack', Buffer.from([0xc1, 0xdc])))
    expect((await failure(shop.get('bad'))).message).toContain('the value of "bad"')
    expect(await shop.withPrefix('k').deletePrefix('0')).toEqual({ deleted: 10 })
    expect(await shop.deleteAll()).toEqual({ deleted: 4 })
    expect(await client.get('k00')).toBe('outside')
  })

  inCluster('transactions and locks: span keyspaces, and stay in theirs', async () => {
    await admin.keyspaces.create('bank')
    await client.transaction(async (transaction) => {
      transaction.keyspace('bank').set('purse', 5)
      transaction.set('purse', 1)
    })
    const bank = client.keyspace('bank')
    const sum = bank.transaction(async (transaction) => {
      const other = await transaction.keyspace('default').get<number>('purse')
      return (await transaction.get<number>('purse'))! + other!
    })
    expect(await sum).toBe(6)
    const mistyped = client.transaction((transaction) => transaction.keyspace('bnak').del('purse'))
    expect((await failure(mistyped)).message).toMatch(/no keyspace "bnak"; keyspaces: .*bank/)
    const held = await bank.coordination.lock('lock')
    await (await client.coordination.lock('lock', { waitMs: 1_000 })).release()
    const second = admin.keyspace('bank').coordination.lock('lock', { waitMs: 500 })
    expect((await failure(second)).code).toBe('CASSIO_TIMEOUT')
    await held.release()
  })

  inCluster('a time to live: applies unless the call says never, and update keeps it', async () => {
    await admin.keyspaces.create('brief', { ttlMs: 60_000 })
    const brief = client.keyspace('brief')
    const never = { ttlMs: Infinity }
    await brief.set('plain', 1)
    await brief.update('updated', () => 1)
    await brief.set('a', 1, never)
    await brief.update('a', () => 2)
    await brief.set('b', 1, { ...never, ifAbsent: true })
    await brief.increment('c', 1, never)
    await brief.transaction((transaction) => transaction.set('d', 1, never))
    const ttls = await Promise.all(['plain', 'updated', ...'abcd'].map((key) => brief.ttl(key)))
    expect(ttls.map(Number.isFinite)).toEqual([true, true, false, false, false, false])
    expect(ttls).not.toContain(undefined)
  })

  inCluster('dropped and created again: new calls follow, and a scan fails', async () => {
    await admin.keyspaces.create('again')
    const again = client.keyspace('again')
    await again.setMany([...'abc'].map((key) => [key, 1]))
    const scan = again.keys({ pageSize: 1 })
    await scan.next()
    await admin.keyspaces.drop('again')
    await admin.keyspaces.create('again')
    await again.transaction((transaction) => transaction.set('b', 2))
    expect(await again.getMany(['a', 'b'])).toEqual([undefined, 2])
    expect((await failure(all(scan))).code).toBe('CASSIO_NO_KEYSPACE')
    await admin.keyspaces.drop('again')
    expect((await failure(again.increment('a'))).code).toBe('CASSIO_NO_KEYSPACE')
    expect((await failure(again.mirror('').ready)).code).toBe('CASSIO_NO_KEYSPACE')
  })

  inCluster("the link is cut: the keyspace's LOCAL_QUORUM goes on", async () => {
    await admin.keyspaces.create('near', { level: 'LOCAL_QUORUM' })
    expect(admin.keyspace('near').where('a')).toMatchObject({ keyspace: 'near', home: ['east'] })
    const near = client.keyspace('near')
    await near.check()
    cluster.cutDatacenter('west')
    await near.set('a', 1)
    expect([await near.get('a'), await all(near.keys())]).toEqual([1, ['a']])
    expect((await failure(client.keyspace('naer').get('a'))).code).toBe('CASSIO_NO_KEYSPACE')
    cluster.heal()
  })
})
