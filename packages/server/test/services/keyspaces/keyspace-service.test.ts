import { FILE_KEY_PREFIX, inKeyspace, keyspaceId } from '@cassiopeia/protocol'
import { all, startWorld, type World } from './support'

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
      run(all(client.keys({ prefix, order, keyEncoding: 'buffer' })))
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
      () => all(client.keys({ prefix: key })),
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
