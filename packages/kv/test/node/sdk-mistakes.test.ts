import { runInNewContext } from 'node:vm'
import { CassioClient, type UpdateOptions } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster, startNode } from '@cassiopeia/server'
import { openStore } from '@cassiopeia/storage'

let cluster: SimulatedCluster
let client: CassioClient

beforeAll(async () => {
  cluster = await startCluster({ simulated: true, nodes: 1, seed: 1 })
  client = new CassioClient({ contactPoints: cluster.contactPoints, ports: cluster.clientPorts() })
  await cluster.run(client.connect())
  await cluster.run(client.keyspaces.create('brief', { ttlMs: 900_000 }))
})
afterAll(async () => {
  await cluster.run(client.disconnect())
  await cluster.close()
})

test('sdk: text or a flat list in place of pairs: refused, and nothing is written', () =>
  cluster.run(async () => {
    const clients = [client, client.withPrefix('p'), client.keyspace('brief')]
    const leases = [await client.lease('a'), await client.lease('b', { retake: true })]
    for (const wrong of ['name', ['name', 'Ada'], [['n', '1'], 'Ada']] as never[]) {
      for (const target of [...clients, ...leases, client.hashAt('n')]) {
        await expect(target.setMany(wrong)).rejects.toThrow(/a list|a pair/)
      }
      await expect(client.sortedSetAt('n').addMany(wrong)).rejects.toThrow(/a list|a pair/)
    }
    for (const target of [...clients, ...leases]) {
      await expect(target.setMany({ n: 1 } as never)).rejects.toThrow('Object.entries')
    }
    for (const target of clients) {
      await expect(target.delMany('name')).rejects.toThrow('not one key')
      expect(await target.getMany(['n', 'A'])).toEqual([undefined, undefined])
    }
  }))

test('sdk: a condition is not a boolean: it counts as true or false, never as the opposite', () =>
  cluster.run(async () => {
    const set = (options: object) => client.set('truthy', 1, options)
    expect((await set({ ifPresent: 1 })).applied).toBe(false)
    expect((await set({ ifAbsent: 1, ifPresent: null })).applied).toBe(true)
    expect((await set({ ifPresent: 'yes' })).applied).toBe(true)
    expect((await set({ ifPresent: null })).applied).toBeUndefined()
    expect((await set({ ifStamp: false })).applied).toBeUndefined()
  }))

test("sdk: a batch's options have a getter with private state: it is read", () =>
  cluster.run(async () => {
    class Options {
      #ttlMs = 60_000
      get ttlMs() {
        return this.#ttlMs
      }
    }
    await client.setMany([['from-getter', 1]], new Options())
    expect(await client.ttl('from-getter')).toBeLessThanOrEqual(60_000)
  }))

test('sdk: the options are changed while a batch runs: all its writes keep the first ones', () =>
  cluster.run(async () => {
    const options: { ttlMs?: number } = {}
    const keys = Array.from({ length: 200 }, (_, i) => `lasting:${i}`)
    const written = client.setMany(new Map(keys.map((key) => [key, 1])), options)
    options.ttlMs = 60_000
    await written
    expect(await client.ttl(keys.at(-1)!)).toBe(Number.POSITIVE_INFINITY)
  }))

test('sdk: a Uint8Array of another realm, as under a test runner: it is a key like any other', () =>
  cluster.run(async () => {
    const key = runInNewContext('new Uint8Array([107])')
    await client.withPrefix('realm:').set(key, 1)
    await client.set(key, 2)
    expect(await client.getMany(['realm:k', 'k'])).toEqual([1, 2])
  }))

test('a node or a store: text or a list in place of options: one complaint', async () => {
  for (const wrong of ['127.0.0.1:9000', ['127.0.0.1:9000']] as never[]) {
    await expect(startNode(wrong)).rejects.toThrow(/not text or a list$/)
    await expect(openStore(wrong)).rejects.toThrow(/not text or a list$/)
  }
})

test.each(['default', 'brief'])('sdk: update in %s: sets, keeps and removes the expiry', (name) =>
  cluster.run(async () => {
    const keys = client.keyspace(name)
    const add = (options?: UpdateOptions) => keys.update<number>('u', (n = 0) => n + 1, options)
    await add()
    await Promise.all([add({ expiry: { ttlMs: 60_000 } }), add()])
    await add()
    expect(await keys.ttl('u')).toBeCloseTo(60_000, -4)
    await add({ expiry: { expiresAtMs: 2 ** 45 } })
    expect(await keys.getEntry('u')).toMatchObject({ value: 5, expiresAtMs: 2 ** 45 })
    await add({ expiry: { ttlMs: Number.POSITIVE_INFINITY } })
    await add()
    expect(await keys.ttl('u')).toBe(Number.POSITIVE_INFINITY)
    for (const expiry of [5, {}, { ttlMs: 0 }, { ttlMs: 1, expiresAtMs: 1 }] as never[]) {
      await expect(add({ expiry })).rejects.toThrow('ttlMs')
    }
  }),
)

test('sdk: a request fails: its stack names the function that awaits it', async () => {
  for (const keys of [client, client.keyspace('brief')]) {
    async function saveOrder() {
      await keys.set('order', Buffer.alloc(2 ** 21))
    }
    async function loadOrder() {
      await keys.get('order', { consistency: 'THREE' })
    }
    for (const caller of [saveOrder, loadOrder]) {
      expect(await cluster.run(caller().catch(({ stack }) => stack))).toContain(caller.name)
    }
  }
})
