import {
  CassioError,
  ConsistencyLevel,
  cellFlags,
  inKeyspace,
  type Keyspace,
  keyspaceId,
  keyspaceIdOfKey,
  MessageType,
  type SerialParams,
} from '@cassiopeia/protocol'
import type { FakeRequest } from '../fake-node'
import { World } from '../world'

const shop = (count: number, more: Partial<Keyspace> = {}): Keyspace => {
  return { name: 'shop', id: keyspaceId({ count, number: 1 }), replicationFactor: 1, ...more }
}

function setKeyspaces(world: World, keyspaces: Keyspace[]): void {
  const { map } = world.cluster
  world.cluster.map = { ...map!, epoch: map!.epoch + 1, keyspaces }
}

const keyOf = ({ type, cell }: FakeRequest) => (type === MessageType.PUT ? cell.subarray(32) : cell)
const ofType = (world: World, type: number) => world.all.flatMap((node) => node.ofType(type))

/** Its nodes refuse the ids that the map lacks, as real ones do. */
async function worldWith(...keyspaces: Keyspace[]): Promise<World> {
  const world = await World.make()
  setKeyspaces(world, keyspaces)
  for (const node of world.all) {
    node.script = (request) => {
      const id = request.type === MessageType.CALL ? 0 : keyspaceIdOfKey(keyOf(request))
      const isLive = world.cluster.map!.keyspaces!.some((each) => each.id === id && !each.isDropped)
      if (id !== 0 && !isLive) request.fault(new CassioError('CASSIO_NO_KEYSPACE', 'no such id'))
      return id !== 0 && !isLive
    }
  }
  return world
}

test('keyspace: created, dropped and created again by another client: each call finds out', async () => {
  const world = await worldWith()
  const client = await world.connected()
  const keys = client.keyspace('shop')
  expect(await world.failure(keys.get('a'))).toMatchObject({
    code: 'CASSIO_NO_KEYSPACE',
    message: 'there is no keyspace "shop"; keyspaces: default',
  })
  setKeyspaces(world, [shop(1)])
  const value = Buffer.from('one')
  const written = keys.set('a', value)
  value.fill(0)
  await world.run(written)
  expect(await world.run(keys.get('a'))).toEqual(Buffer.from('one'))
  expect(await world.run(client.get('a'))).toBeUndefined()
  setKeyspaces(world, [shop(1, { isDropped: true })])
  expect((await world.failure(keys.set('a', 2))).code).toBe('CASSIO_NO_KEYSPACE')
  setKeyspaces(world, [shop(2)])
  await world.run(keys.set('a', 2))
  setKeyspaces(world, [shop(3)])
  await world.run(keys.withPrefix('p/').set('a', 3))
  const stored = (count: number, key: string) =>
    inKeyspace(shop(count).id, Buffer.from(key)).toString('hex')
  expect([...world.cluster.cells.keys()]).toEqual([
    stored(1, 'a'),
    stored(2, 'a'),
    stored(3, 'p/a'),
  ])
})

test('keyspace: replaced after a write may have been applied: the write is not repeated', async () => {
  const world = await worldWith(shop(1))
  const client = await world.connected({ keyspace: 'shop' })
  for (const node of world.all) {
    const refuse = node.script
    node.script = (request) => {
      if (request.type !== MessageType.PUT || ofType(world, MessageType.PUT).length > 1) {
        return refuse(request)
      }
      setKeyspaces(world, [shop(2)])
      request.fault(new CassioError('CASSIO_TIMEOUT', 'one replica', { applied: 'unknown' }))
      return true
    }
  }
  const error = await world.failure(client.set('a', 1))
  expect(error).toMatchObject({ code: 'CASSIO_NO_KEYSPACE', applied: 'unknown' })
  const ids = ofType(world, MessageType.PUT).map((request) => keyspaceIdOfKey(keyOf(request)))
  expect(new Set(ids)).toEqual(new Set([shop(1).id]))
})

test('keyspace: a node whose map is older than that of the client: the call is repeated', async () => {
  const world = await worldWith(shop(1))
  const client = await world.connected({ keyspace: 'shop' })
  let refusals = 3
  for (const node of world.all) {
    node.script = (request) => {
      if (request.type !== MessageType.PUT || refusals === 0) return false
      refusals -= 1
      request.fault(new CassioError('CASSIO_NO_KEYSPACE', 'no such id'))
      return true
    }
  }
  await world.run(client.set('a', 1))
  expect(ofType(world, MessageType.PUT)).toHaveLength(4)
})

test("keyspace: levels: that of the call, then the client's, then the keyspace's", async () => {
  const world = await worldWith(shop(1, { level: 'ALL' }))
  const levelOf = async (read: Promise<unknown>) => {
    await world.run(read)
    const [{ level }] = ofType(world, MessageType.GET) as [FakeRequest]
    for (const node of world.all) node.requests.length = 0
    return level
  }
  const plain = await world.connected()
  const strict = await world.connected({ readConsistency: 'QUORUM' })
  const { ONE, QUORUM, ALL } = ConsistencyLevel
  expect(await levelOf(plain.keyspace('shop').get('a'))).toBe(ALL)
  expect(await levelOf(plain.keyspace('shop').get('a', { consistency: 'ONE' }))).toBe(ONE)
  expect(await levelOf(plain.get('a'))).toBe(QUORUM)
  expect(await levelOf(strict.keyspace('shop').get('a'))).toBe(QUORUM)
})

test('keyspace: ttlMs Infinity: flag 8 alone, and no flag in keyspace 0', async () => {
  const world = await worldWith(shop(1))
  const client = await world.connected({ keyspace: 'shop' })
  await world.run(client.set('a', 1, { ttlMs: Infinity }))
  await world.run(client.keyspace('default').set('a', 1, { ttlMs: Infinity }))
  expect([...world.cluster.cells.values()].map((cell) => cellFlags(cell, 0))).toEqual([8, 0])
})

test('keyspace: one replica and hash tags: all keys of a tag go to that replica', async () => {
  const world = await worldWith(
    shop(1, { id: keyspaceId({ count: 1, number: 1, hasHashTags: true }) }),
  )
  const keys = (await world.connected()).keyspace('shop')
  const names = Array.from({ length: 20 }, (_, i) => `{cart/42}/${i}`)
  await world.run(keys.getMany(names))
  const { replicas, partition, keyspace } = keys.where(names[0]!)
  expect([replicas.length, partition >> 10, keyspace]).toEqual([1, 1, 'shop'])
  const asked = world.all.filter((node) => node.ofType(MessageType.GET).length > 0)
  expect(asked.map(({ address }) => address)).toEqual([replicas[0]!.address])
})

test('keyspace: a key that leaves no space for the keyspace: refused with its own length', async () => {
  const world = await worldWith(shop(1))
  const keys = (await world.connected()).keyspace('shop')
  await world.run(keys.set('k'.repeat(65_517), 1))
  expect(await world.failure(keys.set('k'.repeat(65_518), 1))).toMatchObject({
    code: 'CASSIO_KEY_TOO_LARGE',
    message: 'the key has 65518 bytes; keys in a keyspace have at most 65517',
  })
})

test('keyspace: an atomic operation with an unknown outcome: any client asks about its key', async () => {
  const world = await worldWith(shop(1))
  const client = await world.connected()
  const asked: Buffer[] = []
  for (const node of world.all) {
    node.script = (request) => {
      const { key, command } = request.call.params as SerialParams
      asked.push(Buffer.from(key))
      if (command.do === 'outcome') request.result({ applied: true })
      else request.fault(new CassioError('CASSIO_FAILED', 'lost', { applied: 'unknown' }))
      return true
    }
  }
  const keys = client.keyspace('shop')
  const { operation } = (await world.failure(keys.increment('a'))) as unknown as CassioError
  await world.run(Promise.all([keys.outcome(operation!), client.outcome(operation!)]))
  expect(asked).toEqual(Array(3).fill(inKeyspace(shop(1).id, Buffer.from('a'))))
})

test('keyspace: used before connect has ended, and right before disconnect: the calls end well', async () => {
  const world = await worldWith(shop(1))
  const client = world.client({ keyspace: 'shop' })
  await world.run(Promise.all([client.connect(), client.set('a', 1)]))
  setKeyspaces(world, [shop(2)])
  await world.run(Promise.all([client.set('a', 2), client.disconnect()]))
  expect(world.cluster.cells.size).toBe(2)
})

test.each([0, 1, 2])(
  'keyspace: a restored cluster has given its id to another one, %d epochs later: no write lands there',
  async (epochs) => {
    const world = await worldWith(shop(1))
    const client = await world.connected()
    let proceed = () => {}
    const paused = new Promise<void>((resolve) => {
      proceed = resolve
    })
    const slow = client.transaction(async (transaction) => {
      transaction.keyspace('shop').set('a', 1)
      await paused
    })
    for (const process of world.processes.values()) process.kill()
    await world.simulation.advance(50)
    const { map } = world.cluster
    const keyspaces = [shop(1, { name: 'other' })]
    world.cluster.map = { ...map!, epoch: map!.epoch - 1 + epochs, keyspaces }
    const writes = Promise.allSettled([
      client.keyspace('shop').set('a', 1),
      client.transaction((transaction) => transaction.keyspace('shop').set('a', 1)),
      slow,
    ])
    for (const name of world.nodes.keys()) await world.restart(name)
    await world.simulation.advance(1_000)
    proceed()
    const refused = { reason: { code: 'CASSIO_NO_KEYSPACE', applied: 'none' } }
    expect(await world.run(writes)).toMatchObject([refused, refused, refused])
    expect(world.cluster.cells.size).toBe(0)
    await world.run(client.keyspace('other').set('a', 1))
  },
)

test('keyspace: all nodes restart with the same map: a waiting write succeeds', async () => {
  const world = await worldWith(shop(1))
  const client = await world.connected({ keyspace: 'shop' })
  for (const process of world.processes.values()) process.kill()
  await world.simulation.advance(50)
  const written = client.set('a', 1)
  await world.restart('n1')
  await world.run(written)
  expect(world.cluster.cells.size).toBe(1)
})
