import { CassioClient, type ClientOptions, type Watch, type WatchOptions } from '@cassiopeia/client'
import { ReplicaQuorum } from '@cassiopeia/protocol'
import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { deepTest } from '../../../../../test/tiers'
import { RespClient } from '../../../../redis/test/resp-client'
import { ask, linesOf } from '../../../../server/test/protocols/http/http-client'
import { ChangeJournal } from '../../../src/replication/watch/change-journal'
import { connectClient, failure, withCluster } from '../../node/support'

const LOCAL = { consistency: 'LOCAL_QUORUM' } as const

afterEach(() => jest.restoreAllMocks())

/** Reads a watch in the background. */
class Follower {
  readonly events: string[] = []
  cursor: string | undefined
  error: unknown

  private constructor(readonly watch: Watch) {
    this.read().catch((error) => {
      this.error = error
    })
  }

  static async of(client: Pick<CassioClient, 'watch'>, options: WatchOptions = {}) {
    const watch = client.watch({ timeoutMs: 600_000, ...options }) as Watch
    await watch.started
    return new Follower(watch)
  }

  private async read(): Promise<void> {
    for await (const event of this.watch) {
      this.cursor = event.cursor
      if (event.type === 'gap') this.events.push('gap')
      else this.events.push(`${event.key}=${event.type === 'set' ? event.value : ''}`)
    }
  }
}

interface Sites {
  readonly cluster: SimulatedCluster
  readonly east: CassioClient
  readonly west: CassioClient
  clientIn(datacenter: string, options?: ClientOptions): Promise<CassioClient>
  sleep(ms: number): Promise<void>
}

/** Runs `body` inside the simulation of two datacenters, of which east is the home. */
function withSites(options: Partial<SimulatedClusterOptions>, body: (s: Sites) => Promise<void>) {
  const node = { partitionBits: 10, home: 'east', ...options.node }
  const layout = { datacenters: { east: 3, west: 3 }, latencyMs: 40, ...options, node }
  return withCluster(layout, async (cluster) => {
    const clientIn = (datacenter: string, more: ClientOptions = {}, name = datacenter) =>
      connectClient(cluster, { datacenter, ports: cluster.clientPorts(name, datacenter), ...more })
    const [east, west] = [await clientIn('east'), await clientIn('west')]
    const { timers } = cluster.clientPorts('timers')
    const sleep = (ms: number) => new Promise<void>((resolve) => timers.after(ms, resolve))
    const others = (name: string, more?: ClientOptions) => clientIn(name, more, `${name}-2`)
    await body({ cluster, east, west, clientIn: others, sleep })
  })
}

describe('watches in datacenters', () => {
  deepTest('a cut: QUORUM grows stale, LOCAL_QUORUM goes on, and both catch up', async () => {
    await withSites({}, ({ cluster, east, west, sleep }) =>
      cluster.run(async () => {
        const [far, near] = [await Follower.of(west), await Follower.of(west, LOCAL)]
        const [home, one] = [
          await Follower.of(east),
          await Follower.of(west, { ...LOCAL, key: 'w' }),
        ]
        await east.set('lock', 1, { ifAbsent: true })
        await west.set('lock', 2, { ifAbsent: true, ...LOCAL })
        await sleep(500)
        expect([far.events, near.events]).toEqual([['lock=1'], ['lock=1']])

        cluster.cutDatacenter('west')
        await east.set('e', 1)
        await east.del('lock')
        await sleep(1_000)
        const mirror = west.mirror('', LOCAL)
        await mirror.ready
        await west.set('w', 1, LOCAL)
        await west.set('large', 'x'.repeat(70_000), LOCAL)
        await sleep(20_000)
        expect(far.watch.staleMs).toBeGreaterThan(21_000)
        expect(Math.max(near.watch.staleMs, mirror.staleMs, one.watch.staleMs)).toBeLessThan(8_000)
        expect([far.events, one.events]).toEqual([['lock=1'], ['w=1']])
        expect(near.events.map((each) => each.length)).toEqual([6, 3, 70_006])

        cluster.heal()
        await sleep(20_000)
        const names = ({ events }: Follower) => events.map((each) => each.slice(0, 6)).sort()
        const all = ['e=1', 'large=', 'lock=', 'lock=1', 'w=1']
        expect([far, near, home].map(names)).toEqual([all, all, all])
        // These changes are older than the mirror.
        expect([...mirror.keys()].sort()).toEqual(['e', 'large', 'w'])
        expect(far.watch.staleMs).toBeLessThan(8_000)
      }),
    )
  })

  deepTest('repair copies from another datacenter: a gap, and a mirror has the keys', async () => {
    await withSites({ node: { hintBytesMax: 0 } }, ({ cluster, east, west, sleep }) =>
      cluster.run(async () => {
        const [near, home] = [await Follower.of(west, LOCAL), await Follower.of(east)]
        const other = await Follower.of(west, { ...LOCAL, prefix: 'other' })
        const mirror = west.mirror('', LOCAL)
        await mirror.ready
        cluster.cutDatacenter('west')
        await sleep(15_000)
        await east.set('e', 1)
        await sleep(15_000)
        cluster.heal()
        await sleep(10_000)
        await east.repair({ partitions: [east.where('e').partition] })
        await sleep(5_000)
        expect([[...new Set(near.events)], home.events, other.events]).toEqual([
          ['gap'],
          ['e=1'],
          [],
        ])
        expect(mirror.get('e')).toBe(1)
      }),
    )
  })

  deepTest('the home moves under writes: no change is missed', async () => {
    await withSites(
      { datacenters: { east: 2, west: 2 }, latencyMs: 10 },
      ({ cluster, east, west, sleep }) =>
        cluster.run(async () => {
          const followers = await Promise.all([
            Follower.of(west),
            Follower.of(east, LOCAL),
            Follower.of(east, { key: 'k' }),
          ])
          let isMoved = false
          const moved = cluster.members.change({ home: ['west'] }).then(() => sleep(1_000))
          void moved.then(() => {
            isMoved = true
          })
          const written: string[] = []
          for (let i = 0; !isMoved; i += 1) {
            const key = i % 2 === 0 ? 'k' : `seat${i}`
            await east.set(key, i, key === 'k' ? {} : { ifAbsent: true })
            written.push(`${key}=${i}`)
            await sleep(100)
          }
          await sleep(3_000)
          const ofKey = written.filter((each) => each.startsWith('k='))
          const sorted = followers.map(({ events }) => [...events].sort())
          expect(sorted).toEqual([written, written, ofKey].map((each) => [...each].sort()))
          cluster.cutDatacenter('east')
          await sleep(12_000)
          const isStale = followers.map(({ watch }) => watch.staleMs >= 12_000)
          expect(isStale).toEqual([false, false, true])
        }),
    )
  })

  test('the home is lost: QUORUM has a gap, and its mirror goes back to what has survived', async () => {
    await withSites({ datacenters: { east: 1, west: 1 } }, async (sites) => {
      const { cluster, east, west, sleep } = sites
      // Through the node in west, its watches would miss the writes after the cut.
      const contactPoints = [cluster.contactPoints[cluster.nodesIn('east')[0]!]!]
      const ports = cluster.clientPorts('outside')
      const outside = await connectClient(cluster, { contactPoints, ports })
      await cluster.run(async () => {
        const followers = [
          await Follower.of(outside),
          await Follower.of(outside, { key: 'k' }),
          await Follower.of(west, LOCAL),
        ]
        const mirror = outside.mirror('')
        await east.set('k', 1)
        await sleep(500)
        cluster.cutDatacenter('west')
        await east.set('k', 2)
        await east.set('lost', 2)
        await sleep(500)
        expect(mirror.size).toBe(2)
        cluster.kill(cluster.nodesIn('east')[0]!)
        await sleep(4_000)
        const change = { lost: ['east'], home: ['west'], acceptLoss: true }
        await west.members({ action: 'change', change })
        await sleep(15_000)
        await west.set('z', 3)
        await sleep(500)
        expect(followers.map(({ events }) => events.join(' '))).toEqual([
          'k=1 k=2 lost=2 gap z=3',
          'k=1 k=2 gap',
          'k=1 z=3',
        ])
        expect(Object.fromEntries(mirror)).toEqual({ k: 1, z: 3 })
      })
    })
  })

  test('idle watches of prefixes: they do not go through the rows of the map', async () => {
    await withSites({ datacenters: { east: 2, west: 1 } }, async ({ cluster, east }) => {
      await cluster.run(Promise.all(['a', 'b'].map((prefix) => Follower.of(east, { prefix }))))
      await cluster.advance(3_000)
      const isWitnessed = jest.spyOn(ReplicaQuorum.prototype, 'isWitnessed')
      await cluster.advance(3_000)
      expect(isWitnessed.mock.calls.length).toBe(0)
    })
  })

  test('a cursor in another datacenter: QUORUM continues, LOCAL_QUORUM has a gap', async () => {
    await withSites({}, async ({ cluster, east, clientIn, sleep }) => {
      const roaming = await clientIn('west', { failover: ['east'] })
      await cluster.run(async () => {
        const [far, near] = [await Follower.of(roaming), await Follower.of(roaming, LOCAL)]
        await east.set('a', 1)
        await sleep(3_000)
        for (const node of cluster.nodesIn('west')) cluster.kill(node)
        await east.set('b', 2)
        await sleep(15_000)
        await east.set('c', 3)
        await sleep(1_000)
        expect([...new Set(far.events)]).toEqual(['a=1', 'b=2', 'c=3'])
        expect(near.events).toEqual(expect.arrayContaining(['a=1', 'gap', 'c=3']))
        expect(near.watch.staleMs).toBeLessThan(8_000)
      })
    })
  })

  deepTest(
    'a node with a LOCAL level: notifications, present values and SQL outlast a cut',
    async () => {
      await withSites({ node: { defaultLevel: 'LOCAL_QUORUM' } }, async (sites) => {
        const { cluster, west } = sites
        const node = cluster.nodesIn('west')[0]!
        const schema = 'CREATE TABLE items (id INTEGER PRIMARY KEY) STRICT'
        const ids = async () => (await west.sql.query('SELECT id FROM items')).length
        await cluster.run(async () => {
          await west.sql.applySchema(schema)
          for (let id = 1; id <= 3; id += 1) {
            await west.sql.write(`INSERT INTO items VALUES (${id})`)
            expect(await ids()).toBe(id)
          }
        })
        const subscribe = async () => {
          const redis = await RespClient.dial(cluster, node)
          await cluster.run(redis.ask('SUBSCRIBE', '__keyevent@0__:set'))
          return redis
        }
        const earlier = await subscribe()
        cluster.cutDatacenter('west')
        await cluster.advance(15_000)
        // It may have missed messages of the other side.
        expect(earlier.closed).toBe(true)
        const subscriber = await subscribe()
        await cluster.run(west.set('w', 1, LOCAL))
        expect(await cluster.run(subscriber.next())).toEqual(['message', '__keyevent@0__:set', 'w'])
        const { staleMs } = await cluster.run(west.sql.queryValues('SELECT id FROM items'))
        expect(staleMs).toBeLessThan(8_000)
        await cluster.run(failure(west.sql.write('INSERT INTO items VALUES (4)')))
        const watch = (query: string) =>
          ask(cluster, 'GET', `/v1/watch?timeout=1s&${query}`, { node })
        expect(linesOf(await watch('values=present&prefix=w'))).toContainEqual(
          expect.objectContaining({ key: 'w', value: 1 }),
        )
        const queries = ['consistency=LOCAL_QUORUM', 'prefix=w', 'consistency=ONE']
        const statuses: number[] = []
        for (const query of queries) statuses.push((await watch(query)).status)
        expect(statuses).toEqual([200, 503, 400])
      })
    },
  )

  test('levels: others are refused, and those of the client or keyspace reach only mirrors', async () => {
    await withSites({ datacenters: { east: 1, west: 1 } }, async (sites) => {
      const { cluster, east, west, sleep } = sites
      const weak = await sites.clientIn('west', { consistency: 'ONE' })
      const unplaced = await connectClient(cluster)
      const mistyped = new CassioClient({
        contactPoints: cluster.contactPoints,
        ports: cluster.clientPorts('mistyped'),
        datacenter: 'wets',
      })
      expect(() => west.watch({ consistency: 'ONE' as never })).toThrow('QUORUM or LOCAL_QUORUM')
      expect(() => west.mirror('', { ...LOCAL, from: '127.0.0.1:1' })).toThrow('not both')
      await cluster.run(async () => {
        expect((await failure(unplaced.watch(LOCAL).started)).code).toBe('CASSIO_CONFIG')
        for (const client of [unplaced, mistyped]) {
          const ended = Promise.race([client.mirror('', LOCAL).ready, sleep(5_000)])
          expect((await failure(ended)).message).toContain('east, west')
        }
        await east.keyspaces.create('near', { level: 'LOCAL_ONE' })
        const mirrors = [weak.mirror(''), weak.keyspace('near').mirror('')]
        await Promise.all(mirrors.map(({ ready }) => ready))
        const { watch } = await Follower.of(west.keyspace('near'))
        cluster.cutDatacenter('west')
        await sleep(12_000)
        const isStale = [...mirrors, watch].map(({ staleMs }) => staleMs >= 12_000)
        expect(isStale).toEqual([true, false, true])
      })
    })
  })
})

describe('watches in keyspaces', () => {
  test('each sees its own keys, counts its own replicas, and ends with its keyspace', async () => {
    await withCluster({ nodes: 4, node: { partitionBits: 10 } }, async (cluster) => {
      const client = await connectClient(cluster)
      const recorderFor = jest.spyOn(ChangeJournal.prototype, 'recorderFor')
      const [carts, logs] = [client.keyspace('carts'), client.keyspace('logs')]
      await cluster.run(client.keyspaces.create('carts', { hashTags: true, replicationFactor: 2 }))
      await cluster.run(client.keyspaces.create('logs', { replicationFactor: 1 }))
      const tagged = await cluster.run(Follower.of(carts, { prefix: '{cart/42}' }))
      expect(new Set(recorderFor.mock.contexts).size).toBe(2)
      const all = await cluster.run(Promise.all([client, carts, logs].map((c) => Follower.of(c))))
      await cluster.run(async () => {
        await client.set('a', 0)
        await carts.transaction(async (transaction) => {
          transaction.set('{cart/42}a', 1)
          transaction.set('{cart/43}a', 2)
        })
        await logs.set('a', 3)
      })
      await cluster.advance(2_000)
      expect([tagged, ...all].map(({ events }) => events.sort())).toEqual([
        ['{cart/42}a=1'],
        ['a=0'],
        ['{cart/42}a=1', '{cart/43}a=2'],
        ['a=3'],
      ])

      await cluster.run(client.keyspaces.drop('carts'))
      await cluster.advance(1_000)
      const dropped = { code: 'CASSIO_NO_KEYSPACE', message: expect.stringMatching('"carts"') }
      expect([tagged.error, all[1]!.error]).toMatchObject([dropped, dropped])

      // The other keyspaces have replicas to spare.
      const { address } = logs.where('a').replicas[0]!
      cluster.kill(cluster.contactPoints.indexOf(address))
      await cluster.advance(15_000)
      expect([all[0]!, all[2]!].map(({ watch }) => watch.staleMs >= 15_000)).toEqual([false, true])
    })
  })
})
