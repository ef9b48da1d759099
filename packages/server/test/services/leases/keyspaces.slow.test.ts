import type { CassioClient } from '@cassiopeia/client'
import { inKeyspace, LEASE_KEY_PREFIX, ValueKind } from '@cassiopeia/protocol'
import { seeds } from '../../../../../test/seed'
import { deepTest } from '../../../../../test/tiers'
import { CellSpreader } from '../../../../kv/src/replication/paxos/home/cell-spreader'
import type { SerialService } from '../../../../kv/src/replication/paxos/serial-service'
import { failure } from '../../../../kv/test/node/support'
import { type SimulatedCluster, startCluster } from '../../../src'
import { connect, keysIn, kill, leaderOf, metricOf } from './support'

const HELD = 'cassiopeia_leases_held'
const node = { partitionBits: 10 }
const SITES = { datacenters: { east: 3, west: 3 }, latencyMs: 130 }

let cluster: SimulatedCluster
let admin: CassioClient

async function start(options: object, datacenter?: string): Promise<void> {
  const given = { ...(options.node ?? node), home: options.datacenters && 'east' }
  cluster = await startCluster({ simulated: true, seed: 'leases', ...options, node: given })
  admin = await connect(cluster, 'admin', { datacenter })
}

const pass = (ms: number) => cluster.run(cluster.simulation.sleep(ms))
const codeOf = async (call: Promise<unknown>) => (await failure(cluster.run(call))).code

afterEach(() => cluster.close())
afterEach(() => jest.restoreAllMocks())

describe('leases: keyspaces', () => {
  test('leases: one name in two keyspaces: two leases, which end after a restart of all nodes', async () => {
    await start({ nodes: 3 })
    const { id } = (await cluster.run(admin.keyspaces.create('shop', { ttlMs: 1_000 }))).keyspace!
    const shop = admin.keyspace('shop')
    const program = await connect(cluster, 'program')
    const lease = await cluster.run(program.keyspace('shop').lease('a', { ttlMs: 3_000 }))
    await cluster.run(lease.set('in-shop', 1))
    await pass(8_000)
    expect(await keysIn(cluster, admin, LEASE_KEY_PREFIX)).toEqual([])
    expect(await cluster.run(admin.leases())).toEqual([])
    const other = await cluster.run(admin.lease('a', { ttlMs: 60_000 }))
    await cluster.run(other.set('in-default', 1))
    await pass(6_000)
    expect(metricOf(cluster, HELD)).toBe(2)
    expect(await cluster.run(shop.leases())).toMatchObject([{ name: 'a', fence: lease.fence }])
    expect(await keysIn(cluster, shop)).toEqual(['in-shop'])

    const value = { bytes: Buffer.from('1'), kind: ValueKind.bytes, expiryMs: 0 }
    const write = (keyspace: number, { fence }: { fence: bigint }, key: Buffer) => {
      const session = { keyspace, name: 'a', fence: fence.toString(16).padStart(16, '0') }
      const params = { ...session, writes: [{ key, value }], token: '0'.repeat(32) }
      const first = cluster.node(0)
      return codeOf(first.onClientCall('lease-write', params, first.nowMs() + 1_000))
    }
    expect(await write(id, lease, Buffer.from('k'))).toBe('CASSIO_INVALID')
    expect(await write(0, other, inKeyspace(id, Buffer.from('k')))).toBe('CASSIO_INVALID')
    expect(await write(id, lease, inKeyspace(id, LEASE_KEY_PREFIX))).toBe('CASSIO_INVALID')

    kill(cluster, 'program')
    for (const index of [0, 1, 2]) cluster.kill(index)
    await cluster.run(Promise.all([0, 1, 2].map((index) => cluster.restart(index))))
    await pass(18_000)
    expect(await keysIn(cluster, shop)).toEqual([])
    expect(await keysIn(cluster, admin)).toEqual(['in-default'])
  })

  test('leases: a keyspace above its quota: refuses new keys, but beats and releases', async () => {
    await start({ nodes: 1 })
    await cluster.run(admin.keyspaces.create('shop', { quotaBytes: 10_000 }))
    const shop = admin.keyspace('shop')
    const lease = await cluster.run(shop.lease('a', { ttlMs: 3_000 }))
    await cluster.run(lease.set('small', 1))
    await cluster.run(shop.set('large', Buffer.from(cluster.clientPorts().random.bytes(50_000))))
    await pass(20_000)
    expect(await codeOf(shop.set('more', 1))).toBe('CASSIO_QUOTA')
    expect(await codeOf(lease.set('more', 1))).toBe('CASSIO_QUOTA')
    expect(lease.signal.aborted).toBe(false)
    await cluster.run(lease.release())
    expect(await keysIn(cluster, shop)).toEqual(['large'])
  })

  test('leases: a drop, then an undrop: holders stay lost, and their keys go', async () => {
    await start({ nodes: 3 })
    await cluster.run(admin.keyspaces.create('shop'))
    const shop = admin.keyspace('shop')
    const lease = await cluster.run(shop.lease('a', { ttlMs: 6_000 }))
    const idle = await cluster.run(shop.lease('idle', { ttlMs: 600_000 }))
    const retaking = await cluster.run(shop.lease('b', { ttlMs: 6_000, retake: true }))
    const lock = await cluster.run(shop.coordination.lock('lock', { ttlMs: 6_000 }))
    await cluster.run(Promise.all([lease.set('a', 1), retaking.set('b', 1)]))
    const { fence } = retaking
    await cluster.run(admin.keyspaces.drop('shop'))
    expect(await codeOf(idle.set('c', 1))).toBe('CASSIO_NO_KEYSPACE')
    await pass(3_000)
    const reasons = [lease, idle, retaking, lock].map(({ signal }) => signal.reason?.code)
    expect(reasons).toEqual(Array(4).fill('CASSIO_NO_KEYSPACE'))
    expect(leaderOf(cluster)).toBe(-1)

    await cluster.run(admin.keyspaces.undrop('shop'))
    expect(await codeOf(lease.set('a', 2))).toBe('CASSIO_FENCED')
    await pass(20_000)
    expect(await keysIn(cluster, shop)).toEqual(['b'])
    expect(retaking.fence).toBeGreaterThan(fence)
  })

  deepTest.each(['LOCAL_QUORUM', 'ONE'] as const)(
    'coordination: outside the home of a keyspace at %s with a time to live: all recipes hold',
    async (level) => {
      await start(SITES, 'east')
      await cluster.run(admin.keyspaces.create('shop', { level, ttlMs: 1_000 }))
      const east = admin.keyspace('shop').coordination
      const client = await connect(cluster, 'far', { datacenter: 'west' })
      const west = client.keyspace('shop').coordination
      await cluster.run(async () => {
        const held = await west.lead('chef', 'w', { ttlMs: 3_000 })
        await west.gate('gate').open()
        await west.event('bell').signal()
        await west.once('once', () => 'first')
        await Promise.all([east.barrier('meet', 2), west.barrier('meet', 2)])
        await cluster.simulation.sleep(4_000)
        expect(await east.leader('chef')).toBe('w')
        expect(await east.gate('gate').isOpen()).toBe(true)
        expect(await east.event('bell').signal()).toBe(2)
        expect(await east.once('once', () => 'second')).toBe('first')
        expect(held.signal.aborted).toBe(false)
        cluster.cutDatacenter('west')
        const next = await east.lead('chef', 'e')
        expect(held.signal.aborted).toBe(true)
        expect(next.fence).toBeGreaterThan(held.fence)
      })
    },
  )
})

describe('leases: datacenters', () => {
  deepTest(
    'leases: west is cut off: it keeps those of its own keyspace, and loses the others',
    async () => {
      await start(SITES, 'east')
      await cluster.run(admin.keyspaces.create('west', { home: ['west'] }))
      const options = { datacenter: 'west', consistency: 'LOCAL_QUORUM' } as const
      const [client, doomed] = [
        await connect(cluster, 'w', options),
        await connect(cluster, 'd', options),
      ]
      const brief = await cluster.run(client.lease('brief'))
      await cluster.run(brief.set('brief', 1))
      expect(await cluster.run(client.get('brief'))).toBe(1)
      await cluster.run(brief.release())
      expect(await cluster.run(client.get('brief'))).toBeUndefined()

      const beganMs = cluster.simulation.nowMs
      const far = await cluster.run(client.lease('far', { ttlMs: 1_000 }))
      expect(cluster.simulation.nowMs - beganMs).toBeLessThan(2 * 260)
      const near = await cluster.run(client.keyspace('west').lease('near', { ttlMs: 2_000 }))
      const dying = await cluster.run(doomed.keyspace('west').lease('dying', { ttlMs: 2_000 }))
      await cluster.run(Promise.all([far, near, dying].map((each) => each.set(each.name, 1))))
      await pass(6_000)
      expect(far.signal.aborted).toBe(false)
      const leased = (indexes: number[]) =>
        indexes.flatMap(
          (i) =>
            cluster
              .node(i)
              .reports.metrics()
              .match(/^cassiopeia_leases_held .*/m) ?? [],
        )
      expect([leased([0, 1, 2]), leased([3, 4, 5])]).toEqual([[`${HELD} 1`], [`${HELD} 2`]])

      cluster.cutDatacenter('west')
      kill(cluster, 'd')
      await pass(1_000)
      expect(far.signal.aborted).toBe(true)
      expect(await keysIn(cluster, admin)).toEqual(['far'])
      await pass(12_000)
      expect(await keysIn(cluster, admin)).toEqual([])
      expect(await keysIn(cluster, client.keyspace('west'))).toEqual(['near'])
      expect(near.signal.aborted).toBe(false)
    },
  )

  deepTest(
    'leases: a keyspace is lost with its home: later leases still end after a restart',
    async () => {
      await start({ datacenters: { east: 1, west: 1 } }, 'west')
      await cluster.run(admin.keyspaces.create('shop', { factors: { east: 1, west: 0 } }))
      const shop = (await connect(cluster, 'program', { datacenter: 'west' })).keyspace('shop')
      const before = await cluster.run(shop.lease('a', { ttlMs: 2_000 }))
      await pass(2_000)
      cluster.kill(0)
      await pass(5_000)
      await cluster.run(
        cluster.members.change({ lost: ['east'], home: ['west'], acceptLoss: true }),
      )
      const after = await cluster.run(shop.lease('a', { ttlMs: 2_000 }))
      expect([before.signal.aborted, after.fence > before.fence]).toEqual([true, true])
      await cluster.run(after.set('a', 1))
      kill(cluster, 'program')
      cluster.kill(1)
      await cluster.run(cluster.restart(1))
      await pass(17_000)
      expect(await keysIn(cluster, admin.keyspace('shop'))).toEqual([])
    },
  )

  deepTest.each(seeds(3))(
    'leases: a home that spans datacenters restarts: a replaced session loses its key in time, seed %d',
    async (seed) => {
      await start({ ...SITES, seed }, 'west')
      const settings = { home: ['east', 'west'], timeoutMs: 30_000 }
      const keyspace = (await cluster.run(admin.keyspaces.create('wide', settings))).keyspace!.id
      // The SDK would give up so short a lease while it is still being taken.
      const call = (method: string, params: object) => {
        const [first, lease] = [cluster.node(0), { keyspace, name: 'a', ...params }]
        return cluster.run(first.onClientCall(method, lease, first.nowMs() + 10_000))
      }
      const take = (digit: string, ttlMs: number) =>
        call('lease-take', { id: digit.repeat(32), ttlMs }) as Promise<{ fence: string }>
      const { fence } = await take('1', 60_000)
      const value = { bytes: Buffer.from('1'), kind: ValueKind.bytes, expiryMs: 0 }
      const writes = [{ key: inKeyspace(keyspace, Buffer.from('key')), value }]
      await call('lease-write', { fence, writes, token: '0'.repeat(32) })
      await pass(5_000)
      await take('2', 1_000)
      const all = [...cluster.contactPoints.keys()]
      for (const index of all) cluster.kill(index)
      await cluster.run(Promise.all(all.map((index) => cluster.restart(index))))
      const endMs = cluster.simulation.nowMs + 1_000 + 15_000
      await pass(5_000)
      expect(await keysIn(cluster, admin.keyspace('wide'))).toEqual(['key'])
      await pass(endMs - cluster.simulation.nowMs)
      expect(await keysIn(cluster, admin.keyspace('wide'))).toEqual([])
    },
    120_000,
  )

  deepTest(
    'leases: the home moves: the keepers follow it, and holders notice nothing',
    async () => {
      await start({ datacenters: { east: 1, west: 1 }, latencyMs: 40 }, 'west')
      const program = await connect(cluster, 'program', { datacenter: 'west' })
      const lease = await cluster.run(program.lease('a', { ttlMs: 5_000 }))
      await cluster.run(lease.set('a', 1))
      await pass(4_000)
      expect(leaderOf(cluster)).toBe(0)
      await cluster.run(cluster.members.change({ home: ['west'] }))
      await pass(10_000)
      expect(leaderOf(cluster)).toBe(1)
      expect(lease.signal.aborted).toBe(false)
      cluster.cutDatacenter('east')
      kill(cluster, 'program')
      await pass(12_000)
      expect(await keysIn(cluster, admin)).toEqual([])
    },
  )

  test('leases: a release overtakes a local set of its key: the value stays', async () => {
    const unrepaired = { ...node, hintBytesMax: 0, antiEntropy: false }
    await start({ datacenters: { east: 1, west: 1 }, latencyMs: 40, node: unrepaired }, 'east')
    const west = await connect(cluster, 'w', { datacenter: 'west', consistency: 'LOCAL_QUORUM' })
    const lease = await cluster.run(west.lease('a', { ttlMs: 120_000 }))
    await cluster.run(lease.setMany(['kept', 'gone'].map((key) => [key, 'leased'])))
    cluster.cutDatacenter('west')
    await pass(15_000)
    await cluster.run(west.set('kept', 'plain'))
    cluster.heal()
    await pass(6_000)
    expect(await cluster.run(admin.get('kept'))).toBe('leased')
    await cluster.run(lease.release())
    expect([await keysIn(cluster, west), await keysIn(cluster, admin)]).toEqual([
      ['kept'],
      ['kept'],
    ])
  })

  test('leases: the node looks at a key while the home writes it: local reads show the write', async () => {
    await start({ datacenters: { east: 1, west: 1 }, latencyMs: 40 }, 'east')
    const west = await connect(cluster, 'w', { datacenter: 'west', consistency: 'LOCAL_QUORUM' })
    const lease = await cluster.run(west.lease('a'))
    jest.spyOn(CellSpreader.prototype, 'add').mockImplementation(() => {})
    const near = cluster.node(1)
    const serial = near.coordinator.shared.serial as SerialService
    const look = serial.lookUp(Buffer.from('k'), near.nowMs() + 2_000)
    await cluster.run(Promise.all([look, lease.set('k', 1)]))
    expect(await cluster.run(west.get('k'))).toBe(1)
  })
})
