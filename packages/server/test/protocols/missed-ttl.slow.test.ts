/** A node serves writes although it has missed a change of a keyspace's time to live. */
import { insideOf } from '../../../../test/inside'
import { connectClient, withCluster } from '../../../kv/test/node/support'
import { WireClient } from '../../../kv/test/node/wire-client'
import { RespClient } from '../../../redis/test/resp-client'
import { followerOf } from '../../../tables/test/cql/cluster'
import type { SimulatedCluster } from '../../src'
import { createKeyspaces, editKeyspace } from './keyspace-support'

const OPTIONS = { nodes: 3, seed: 1, node: { partitionBits: 10 } }

function holdMaps(cluster: SimulatedCluster, node: number): jest.SpyInstance {
  return jest.spyOn(insideOf(cluster.node(node)).membership, 'offer').mockImplementation()
}

/** Sends commands, and returns the last reply. */
async function pipeline(client: RespClient, lines: string): Promise<unknown> {
  const asked = lines.split('|').map((line) => client.ask(...line.split(' ')))
  return (await Promise.all(asked)).at(-1)
}

/** Writes through a node with pauses, and returns how many of the writes waited for a confirmation. */
async function countWaits(cluster: SimulatedCluster, node: number): Promise<number> {
  const waits = jest.spyOn(cluster.node(node).context.ttlConfirmation, 'wait')
  const redis = await RespClient.dial(cluster, node)
  for (let i = 0; i < 4; i += 1) {
    expect(await cluster.run(pipeline(redis, 'SELECT shop|SET k 1'))).toBe('OK')
    await cluster.advance(1_300)
  }
  return waits.mock.calls.length
}

test.each([
  [60_000, null],
  [null, 60_000],
])(
  'keyspaces: a node misses the change of ttlMs from %p to %p: writes get the new one',
  (from, to) =>
    withCluster(OPTIONS, async (cluster) => {
      await editKeyspace(cluster, { action: 'create', name: 'shop', ttlMs: from })
      const late = followerOf(cluster)
      const address = cluster.contactPoints[late]!
      const shop = (await connectClient(cluster, { contactPoints: [address] })).keyspace('shop')
      for (const node of [0, 1, 2])
        if (node !== late) cluster.simulation.cut('client', `node-${node}`)
      await cluster.run(shop.get('a'))
      const held = holdMaps(cluster, late)
      await editKeyspace(cluster, { action: 'change', name: 'shop', ttlMs: to })

      const writes: Promise<unknown>[] = [
        shop.set('a', 1),
        shop.set('b', 1, { ifAbsent: true }),
        shop.transaction(async (t) => t.set('c', 1)),
      ]
      for (const lines of [
        'SELECT shop|SET d 1',
        'SELECT shop|INCR e',
        "SELECT shop|EVAL redis.call('set','f',1) 0",
        'MULTI|SELECT shop|SET g 1|EXEC',
        "EVAL redis.call('select',1)redis.call('set','i',1) 0",
        "MULTI|EVAL redis.call('select',1)redis.pcall('set','j',1) 0|EXEC",
      ]) {
        writes.push(pipeline(await RespClient.dial(cluster, late), lines))
      }
      const http = await WireClient.dial(cluster.simulation, address)
      const head = `PUT /v1/keys/h?keyspace=shop HTTP/1.1\r\nHost: ${address}\r\nConnection: close`
      http.write(Buffer.from(`${head}\r\nContent-Length: 1\r\n\r\n1`))
      const redis = await RespClient.dial(cluster, late)
      await cluster.advance(100)
      held.mockRestore()
      await cluster.run(Promise.all(writes))
      await http.untilClosed()

      const count = () => cluster.run(pipeline(redis, 'SELECT shop|EXISTS a b c d e f g h i j'))
      expect(await count()).toBe(10)
      await cluster.advance(61_000)
      expect(await count()).toBe(to === null ? 10 : 0)
    }),
)

test('keyspaces: a node cannot store a map with the same TTLs: one write waits', () =>
  withCluster(OPTIONS, async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    const late = followerOf(cluster)
    holdMaps(cluster, late)
    await createKeyspaces(cluster, 'other')
    expect(await countWaits(cluster, late)).toBe(1)
  }))

test('keyspaces: after idling, a crash of a peer or a restart: no write waits for a confirmation', () =>
  withCluster(OPTIONS, async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    await cluster.advance(30_000)
    expect(await countWaits(cluster, 0)).toBe(0)
    cluster.kill(2)
    expect(await countWaits(cluster, 0)).toBe(0)
    await cluster.run(cluster.restart(2))
    // The peers' greetings bring the confirmation. They come well before the first regular heartbeat.
    await cluster.advance(20)
    expect(await countWaits(cluster, 2)).toBe(0)
  }))

test('keyspaces: a node is cut off: a change of ttlMs names it', () =>
  withCluster(OPTIONS, async (cluster) => {
    await createKeyspaces(cluster, 'shop')
    await editKeyspace(cluster, { action: 'create', name: 'cache', replicationFactor: 1 })
    const late = followerOf(cluster)
    const change = (name: string, ttlMs: number) =>
      editKeyspace(cluster, { action: 'change', name, ttlMs })
    cluster.partition([[late], [0, 3 - late]])
    const pending = [cluster.contactPoints[late]]
    expect(await change('cache', 1_000)).toMatchObject({ pending })
    await cluster.advance(10_000)
    await change('shop', 2_000)
    const redis = await RespClient.dial(cluster, late)
    const weak = 'SELECT shop|CASSIO.CONSISTENCY ONE|SET k 1'
    expect(await cluster.run(pipeline(redis, weak))).toBe('OK')
  }))
