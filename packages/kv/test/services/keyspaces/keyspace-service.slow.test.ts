import { storedList } from '@cassiopeia/collections'
import {
  CassioError,
  cellKey,
  FILE_KEY_PREFIX,
  inKeyspace,
  keyspaceId,
  type PackedScanPage,
  type PageParams,
  unpackCells,
} from '@cassiopeia/protocol'
import { deepTest } from '../../../../../test/tiers'
import { PeerCalls } from '../../../src/base/transport/peer-calls'
import { collect, connectClient } from '../../node/support'
import { BLOCK, startWorld, type World } from './support'

let world: World
beforeAll(async () => {
  world = await startWorld()
})
afterAll(() => world.close())

const NO_KEYSPACE = { code: 'CASSIO_NO_KEYSPACE' }

it('keyspaces: created: serves its own keys immediately, and scans see no other', async () => {
  const { client, run, create } = world
  const shop = await create('shop')
  const logs = await create('logs', { replicationFactor: 1 })
  const hidden = Buffer.concat([FILE_KEY_PREFIX, Buffer.from('x')])
  for (const key of ['a', shop('a'), shop('b'), logs('a'), shop(hidden)]) {
    await run(client.set(key, key.length, { consistency: 'ALL' }))
  }
  await run(client.del(shop('b')))
  expect(await run(client.getMany(['a', shop('a'), shop('b')]))).toEqual([1, 19, undefined])
  for (const order of ['partition', 'key'] as const) {
    const keysOf = (prefix: Buffer) =>
      run(collect(client.keys({ prefix, order, keyEncoding: 'buffer' })))
    expect(await keysOf(shop(''))).toEqual([shop('a')])
    expect(await keysOf(shop(FILE_KEY_PREFIX))).toEqual([shop(hidden)])
    expect(await keysOf(Buffer.alloc(0))).toEqual([Buffer.from('a')])
    expect(await keysOf(shop('').subarray(0, 17))).toEqual([])
  }
  expect(await run(client.deletePrefix(logs('')))).toMatchObject({ deleted: 1 })
  expect(await run(client.keyspaces.list({ sizes: true }))).toMatchObject([
    { name: 'default', number: 0, replicationFactor: 3, bytes: 2 },
    { name: 'shop', number: 1, replicationFactor: 3, bytes: 2 + hidden.length + 1 },
    { name: 'logs', number: 2, replicationFactor: 1, bytes: 0 },
  ])
})

it('keyspaces: an id that the map lacks: every request is refused', async () => {
  const { client, run } = world
  for (const number of [1, 9, 63]) {
    const key = inKeyspace(keyspaceId({ count: 99, number }), Buffer.from('a'))
    for (const request of [
      () => client.get(key),
      () => client.set(key, 1),
      () => client.set(key, 1, { ifAbsent: true }),
      () => client.del(key),
      () => client.increment(key),
      () => client.touch(key, { ttlMs: 1_000 }),
      () => client.explain(key),
      () => client.transaction(async (tx) => void tx.set(key, 1)),
      () => collect(client.keys({ prefix: key })),
    ]) {
      await expect(run<unknown>(request)).rejects.toMatchObject(NO_KEYSPACE)
    }
  }
})

it('keyspaces: dropped: refuses, frees its name, and returns with its data', async () => {
  const { client, run, create, stored } = world
  const { keyspaces } = client
  const first = await create('carts')
  await run(client.set(first('a'), 1, { consistency: 'ALL' }))
  const { number } = (await run(keyspaces.drop('carts'))).keyspace!
  await expect(run(client.get(first('a')))).rejects.toMatchObject(NO_KEYSPACE)
  const second = await create('carts')
  expect(await run(client.get(second('a')))).toBeUndefined()
  await expect(run(keyspaces.undrop('carts'))).rejects.toMatchObject({ code: 'CASSIO_REFUSED' })
  await run(keyspaces.undrop('carts', { as: 'old' }))
  expect(await run(client.get(first('a')))).toBe(1)

  expect(await run(keyspaces.drop('old', { purge: true }))).toMatchObject({ pending: [] })
  for (const node of [0, 1, 2]) expect(await stored(node, number)).toEqual([])
  expect((await run(keyspaces.create('new'))).keyspace).toMatchObject({ number })
  await expect(run(client.get(first('a')))).rejects.toMatchObject(NO_KEYSPACE)
})

it('keyspaces: the answer to a purge is lost: its repetition spares the next one of the name', async () => {
  const { cluster, client, run, create } = world
  const nodes = [0, 1, 2].map((index) => cluster.node(index))
  await create('suite')
  const { call } = PeerCalls.prototype
  type Edit = { edit: { action: string } }
  let isLost = false
  const calls = jest.spyOn(PeerCalls.prototype, 'call')
  calls.mockImplementation(async function (this: PeerCalls, ...args) {
    const answer = await call.apply(this, args)
    const isPurge = args[1] === 'keyspace-edit' && (args[2] as Edit).edit.action === 'drop'
    if (!isPurge || isLost) return answer
    isLost = true
    await client.keyspaces.create('suite')
    await client.keyspace('suite').set('a', 1)
    throw new CassioError('CASSIO_CONNECTION', 'the link has closed')
  })
  // The leader forwards nothing, so the keyspace is created again for the next node.
  for (const node of nodes) {
    const purge = { action: 'drop', name: 'suite', purge: true }
    await run(node.onClientCall('keyspaces', purge, node.nowMs() + 10_000))
    if (isLost) break
    await create('suite')
  }
  calls.mockRestore()
  expect(await run(client.keyspace('suite').get('a'))).toBe(1)
})

it('keyspaces: restored under another name: clients with an old map do not follow it', async () => {
  const { cluster, client, run } = world
  const { keyspaces } = client
  type Keys = ReturnType<typeof client.keyspace>
  const uses: ((keys: Keys) => Promise<unknown>)[] = [
    (keys) => keys.set('put', 1),
    async (keys) => expect(await keys.get('kept')).toBeUndefined(),
    (keys) => keys.increment('count'),
    (keys) => keys.transaction((tx) => tx.set('written', 1)),
    async (keys) => expect(await keys.transaction((tx) => tx.get('kept'))).toBeUndefined(),
    async (keys) => expect(await keys.deletePrefix('kept')).toEqual({ deleted: 0 }),
    async (keys) => (await keys.lease('lease')).set('leased', 1),
  ]
  await run(keyspaces.create('live'))
  await run(client.keyspace('live').set('kept', 1))
  const idle: (typeof client)[] = []
  for (const _ of uses) idle.push(await connectClient(cluster))
  await run(keyspaces.drop('live'))
  await run(keyspaces.create('live'))
  await run(keyspaces.undrop('live', { as: 'archive' }))
  for (const [i, use] of uses.entries()) await run(use(idle[i]!.keyspace('live')))
  const keysOf = (name: string) => run(collect(client.keyspace(name).keys({ order: 'key' })))
  expect(await keysOf('archive')).toEqual(['kept'])
  expect(await keysOf('live')).toEqual(['count', 'leased', 'put', 'written'])
  await run(Promise.all(idle.map((each) => each.disconnect())))
})

it('keyspaces: above its quota: takes no page of a large collection', async () => {
  const { cluster, client, run, create } = world
  const key = (await create('full', { quotaBytes: 1 }))('a')
  await run(client.set(key, 'more than one byte'))
  await cluster.advance(6_000)
  const node = cluster.node(0)
  const page = storedList([Buffer.from('item')])
  const params = { do: 'append', key, id: Buffer.of(1), number: 0, page }
  await expect(run(node.onClientCall('stage', params, node.nowMs() + 1_000))).rejects.toMatchObject(
    {
      code: 'CASSIO_QUOTA',
    },
  )
})

deepTest(
  'keyspaces: the factor changes while it serves: its data moves, and no other',
  async () => {
    const { cluster, client, run, create, stored } = world
    const key = await create('moving', { replicationFactor: 1 })
    const keys = Array.from({ length: 30 }, (_, i) => key(`k${i}`))
    await run(client.setMany(keys.slice(0, 20).map((each) => [each, 1] as const)))
    const { keyspace } = await run(client.keyspaces.change('moving', { replicationFactor: 2 }))
    expect(keyspace!.movingPartitions).toBe(BLOCK)
    expect(cluster.node(0).context.view.map.rows.size).toBe(BLOCK)
    for (const each of keys.slice(20)) await run(client.set(each, 1))
    await run(client.keyspaces.drop('moving'))
    while ((await run(client.members())).move !== null) await cluster.advance(1_000)
    await run(client.keyspaces.undrop('moving'))
    const copies = [0, 1, 2].map((node) => () => stored(node, keyspace!.number))
    expect([await copies[0]!(), await copies[1]!(), await copies[2]!()].flat()).toHaveLength(60)
    expect(await run(client.getMany(keys))).toEqual(keys.map(() => 1))
  },
)

it.each([4, 8])('keyspaces: a scan of a hash tag among %d nodes: 6 messages', async (nodes) => {
  const { cluster, client, run, create, close } = await startWorld(nodes)
  const key = await create('tags', { hashTags: true })
  const cart = ['{cart/42}a', '{cart/42}b', '{cart/42}c'].map(key)
  const others = ['{cart/4}a', 'x{cart/42}', '{}a'].map(key)
  await run(client.setMany([...cart, ...others].map((each) => [each, 1] as const)))
  const replicas = client.where(cart[0]!).replicas.map(({ address }) => address)
  const outsider = cluster.contactPoints.findIndex((each) => !replicas.includes(each))
  const node = cluster.node(outsider)
  const calls = jest.spyOn(PeerCalls.prototype, 'call')
  for (const method of ['scan', 'scan-by-key']) {
    calls.mockClear()
    const scan = { prefix: key('{cart/42}'), partition: 0, limit: 100, packed: true }
    const params = { ...scan, level: 'QUORUM', keysOnly: true }
    const page = (await run(
      node.onClientCall(method, params, node.nowMs() + 1_000),
    )) as PackedScanPage
    expect(unpackCells(page.cells).map((cell) => cellKey(cell, 0))).toEqual(cart)
    expect(page.next).toBeUndefined()
    // With their answers, and the client's request and its answer, these are 6 messages.
    const asked = calls.mock.calls.map(([, , each]) => (each as PageParams).partitions.length)
    expect(asked).toEqual([1, 1])
  }
  calls.mockRestore()
  expect(
    await run(collect(client.keys({ prefix: key('{cart/4'), keyEncoding: 'buffer' }))),
  ).toHaveLength(4)
  await close()
})

it('keyspaces: a node falls silent while sizes are listed: its share is not left out', async () => {
  const { cluster, client, run, close } = await startWorld()
  const entries = Array.from({ length: 30 }, (_, i) => [`key ${i}`, 'value'] as const)
  await run(client.setMany(entries, { consistency: 'ALL' }))
  const before = await run(client.keyspaces.list({ sizes: true }))
  cluster.pause(1)
  expect(await run(client.keyspaces.list({ sizes: true }))).toEqual(before)
  cluster.resume(1)
  await close()
})
