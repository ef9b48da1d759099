/** Schedules of `test/feature-pairs.md` in which a home is cut off, moved or lost. */
import type { CassioClient } from '@cassiopeia/client'
import { sqlite } from '@cassiopeia/sql'
import { deepTest } from '../../../../test/tiers'
import { Coordination } from '../../../kv/src/replication/coordinator/coordination'
import { RemoteWrites } from '../../../kv/src/replication/coordinator/remote-writes'
import { Stage, startEverything } from '../../../kv/test/cluster/access/renewal-support'
import { AccessWorld, grant, passwordOf, SECRET } from '../../../kv/test/cluster/access/support'
import { connectClient } from '../../../kv/test/node/support'
import { loseDecided, withScene } from '../../../kv/test/replication/paxos/home/home-scene'
import { askerOf, numbered } from '../../../kv/test/services/collections/support'
import type { SimulatedCluster } from '../../src'
import { keysIn } from '../services/leases/support'
import { insert, Reader, SCHEMA } from '../services/sql/support'

const SMALL = { datacenters: { east: 1, west: 1 }, latencyMs: 10 }
const WITHOUT_REPAIR = { ...SMALL, node: { antiEntropy: false } }

afterEach(() => jest.restoreAllMocks())

async function loseEast(cluster: SimulatedCluster, root: CassioClient): Promise<void> {
  for (const index of cluster.nodesIn('east')) cluster.kill(index)
  jest.restoreAllMocks()
  await cluster.advance(5_000)
  const change = { lost: ['east'], home: ['west'], acceptLoss: true }
  await cluster.run(root.members({ action: 'change', change }))
  await cluster.advance(15_000)
}

/** Resolves when the moves that were just asked for have ended. It needs virtual time. */
async function untilMoved(cluster: SimulatedCluster): Promise<void> {
  do await cluster.simulation.sleep(2_000)
  while (cluster.node(0).context.view.map.rows.size > 0)
}

deepTest('collections: only a header has left the lost home: the set is whole', () =>
  withScene(async (scene, cluster) => {
    const [east, west] = [await scene.redis('east'), await scene.redis('west')]
    const root = await scene.sdk('west')
    const items = numbered(300).map((item) => item.padEnd(50))
    await east('SADD', 'set', ...items)
    await cluster.advance(500)
    const send = jest.spyOn(RemoteWrites.prototype, 'send').mockReturnValue()
    jest.spyOn(Coordination.prototype, 'keepHints').mockReturnValue()
    expect(await east('SADD', 'set', 'a', 'b')).toBe(2)
    await cluster.advance(1_000)
    expect(send).toHaveBeenCalled()
    await loseEast(cluster, root)

    expect([await west('SCARD', 'set'), await west('SADD', 'set', 'a', 'c')]).toEqual([302, 1])
    expect(new Set((await west('SMEMBERS', 'set')) as string[])).toEqual(
      new Set([...items, 'a', 'b', 'c']),
    )
  }, WITHOUT_REPAIR),
)

deepTest('transactions: the link is cut under an EXEC over two homes: all of it or none', () =>
  withScene(async (scene, cluster) => {
    const root = await scene.sdk('east')
    await cluster.run(root.keyspaces.create('far', { home: ['west'] }))
    const outcomes = new Set<boolean>()
    let total = 0
    for (const delayMs of [5, 25, 45, 65, 85, 105]) {
      const client = await scene.dial('east')
      for (const line of ['MULTI', 'INCR n', 'SELECT far', 'INCR n']) {
        void client.ask(...line.split(' '))
      }
      const executing = client.ask('EXEC')
      await cluster.advance(delayMs)
      cluster.cutDatacenter('west')
      const isDone = Array.isArray(await cluster.run(executing))
      cluster.heal()
      await cluster.advance(8_000)
      const read = (keys: Pick<CassioClient, 'get'>) => keys.get('n', { consistency: 'SERIAL' })
      const found = await cluster.run(Promise.all([read(root), read(root.keyspace('far'))]))
      const [near, far] = found.map((each) => Number(each ?? 0))
      expect(far).toBe(near)
      expect(isDone ? [1] : [0, 1]).toContain(near! - total)
      total = near!
      outcomes.add(isDone)
    }
    expect(outcomes.size).toBe(2)
  }, SMALL),
)

deepTest('keyspaces, files: homes move under writes and an upload: nothing is lost', () =>
  withScene(async (scene, cluster) => {
    const [east, west] = [await scene.sdk('east'), await scene.sdk('west')]
    await cluster.run(east.keyspaces.create('shop'))
    let isMoving = true
    const numbers: number[] = []
    const write = async (client: CassioClient) => {
      while (isMoving) {
        const number = await client.keyspace('shop').increment('count')
        numbers.push(number)
        await client.keyspace('shop').set(`k${number}`, number)
        await cluster.simulation.sleep(200)
      }
    }
    const parts: Buffer[] = []
    async function* content() {
      while (isMoving) {
        parts.push(Buffer.alloc(100_000, parts.length))
        yield parts.at(-1)!
        await cluster.simulation.sleep(300)
      }
    }
    const move = async () => {
      await east.keyspaces.change('shop', { home: ['west'] })
      await untilMoved(cluster)
      await cluster.members.change({ home: ['west'] })
      isMoving = false
    }
    const [{ key }] = await cluster.run(() =>
      Promise.all([east.files.put(content()), move(), write(east), write(west)]),
    )
    await cluster.advance(1_000)

    cluster.cutDatacenter('west')
    const shop = west.keyspace('shop')
    expect(numbers.sort((a, b) => a - b)).toEqual(numbers.map((_, at) => at + 1))
    expect(await cluster.run(shop.increment('count'))).toBe(numbers.length + 1)
    expect(await keysIn(cluster, shop)).toHaveLength(numbers.length + 1)
    const read = async () => Buffer.concat(await (await west.files.get(key))!.content.toArray())
    expect((await cluster.run(read)).equals(Buffer.concat(parts))).toBe(true)
  }, SMALL),
)

deepTest('SQL: the home is lost with rows that only views have: the views go back', () =>
  withScene(async (scene, cluster) => {
    const east = await scene.sdk('east')
    const contactPoints = cluster.nodesIn('west').map((index) => cluster.contactPoints[index]!)
    const west = await connectClient(cluster, { name: 'west', contactPoints, datacenter: 'west' })
    const query = 'SELECT id, name FROM items'
    await cluster.run(east.sql.applySchema(SCHEMA))
    await cluster.run(insert(east, 1, 'kept'))
    const reader = new Reader(west.sql.subscribe(query))
    const view = await cluster.run(west.sql.view(sqlite))
    await cluster.advance(1_000)
    const all = async () => [
      await cluster.run(west.sql.query(query)),
      reader.rows,
      view.query(query),
    ]
    loseDecided(cluster)
    await cluster.run(insert(east, 2, 'lost'))
    await cluster.run(east.sql.write("UPDATE items SET name = 'lost' WHERE id = 1"))
    await cluster.advance(1_000)
    expect(await all()).toEqual(Array(3).fill([1, 2].map((id) => ({ id, name: 'lost' }))))
    await loseEast(cluster, west)

    const kept = { id: 1, name: 'kept' }
    expect(await all()).toEqual(Array(3).fill([kept]))
    await cluster.run(insert(west, 2, 'new'))
    await cluster.advance(1_000)
    expect(await all()).toEqual(Array(3).fill([kept, { id: 2, name: 'new' }]))
  }, WITHOUT_REPAIR),
)

deepTest('grants: a lost home had the last revocation: only that one must be repeated', () =>
  withScene(
    async (_, cluster) => {
      const [index] = cluster.nodesIn('west')
      const access = new AccessWorld(cluster)
      await access.add('ann', grant('write', 'a'), grant('write', 'b'))
      const ask = await askerOf(cluster, index)
      await ask('AUTH', 'ann', passwordOf('ann'))
      const answers = async () => [await ask('SET', 'a', 1), await ask('SET', 'b', 1)]
      const refused = expect.stringContaining('NOPERM')
      const east = await connectClient(cluster, {
        name: 'east',
        datacenter: 'east',
        secret: SECRET,
      })
      const west = await connectClient(cluster, {
        name: 'west',
        datacenter: 'west',
        secret: SECRET,
      })
      await cluster.run(east.access.revoke('ann', { kind: 'write', prefix: 'a' }))
      await cluster.advance(500)
      cluster.cutDatacenter('west')
      await cluster.run(east.access.revoke('ann', { kind: 'write', prefix: 'b' }))
      await loseEast(cluster, west)

      expect(await answers()).toEqual([refused, 'OK'])
      await cluster.run(west.access.revoke('ann', { kind: 'write', prefix: 'b' }))
      expect(await answers()).toEqual([refused, refused])
    },
    { datacenters: { east: 2, west: 1 }, node: { secret: SECRET } },
  ),
)

deepTest('TLS: tokens expire while nodes fail and the home moves: all followers go on', () =>
  withScene(
    async (_, cluster) => {
      await new AccessWorld(cluster).add('web', grant('write'))
      const root = await connectClient(cluster, { name: 'root', secret: SECRET })
      const stage = new Stage(cluster, root, await cluster.ca())
      const client = await stage.connect({ token: () => stage.issue(6_000) })
      const all = await startEverything(stage, client)
      for (const index of cluster.contactPoints.keys()) {
        cluster.kill(index)
        await cluster.advance(7_000)
        await cluster.run(cluster.restart(index))
        await cluster.advance(2_000)
      }
      await cluster.run(cluster.members.change({ home: ['west'] }))
      await stage.change(1)
      await cluster.advance(2_000)
      expect(all.latest()).toEqual([1, 1, 1, 1])
      expect([all.reporters('CASSIO_UNAUTHORIZED'), all.rows.error]).toEqual([[], undefined])
      expect(await cluster.run(root.get('leased'))).toBe(1)
    },
    { datacenters: { east: 3, west: 1 }, latencyMs: 10, node: { secret: SECRET } },
  ),
)
