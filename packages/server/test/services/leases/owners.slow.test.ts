import type { CassioClient } from '@cassiopeia/client'
import { parseStamp, stampMs, ValueKind } from '@cassiopeia/protocol'
import { testSeeds } from '../../../../../test/seed'
import { byTier } from '../../../../../test/tiers'
import type { SerialService } from '../../../../kv/src/replication/paxos/serial-service'
import { withCluster } from '../../../../kv/test/node/support'
import { type SimulatedCluster, startCluster } from '../../../src'
import { FenceRules } from '../../../src/services/leases/fence-rules'
import { connect, keysIn, kill } from './support'

const node = { partitionBits: 10 }

afterEach(() => jest.restoreAllMocks())

/** Makes the nodes store the values of leases without an owner, as 0.4.0 did. */
function writeWithoutOwners(): jest.SpyInstance {
  const { write } = FenceRules
  return jest.spyOn(FenceRules, 'write').mockImplementation((...given) => {
    const effect = write(...given)
    const { owner: _, yields: __, ...withoutOwner } = effect
    return effect.next ? withoutOwner : effect
  })
}

/** Runs a test with the home in the east, and a client in each datacenter. */
async function withSites(
  seed: number,
  run: (cluster: SimulatedCluster, east: CassioClient, west: CassioClient) => Promise<void>,
): Promise<void> {
  const datacenters = byTier({ east: 1, west: 1 }, { east: 3, west: 3 })
  const cluster = await startCluster({
    simulated: true,
    seed,
    datacenters,
    latencyMs: 20,
    node: { ...node, home: 'east' },
  })
  try {
    const east = await connect(cluster, 'e', { datacenter: 'east' })
    const west = await connect(cluster, 'w', { datacenter: 'west', consistency: 'LOCAL_QUORUM' })
    await run(cluster, east, west)
  } finally {
    await cluster.close()
  }
}

/** Collects the values that a watch reports for each key, and its gaps. */
async function follow(cluster: SimulatedCluster, client: CassioClient) {
  const seen: Record<string, unknown[]> = {}
  const watch = client.watch({ prefix: '' })
  const collect = async () => {
    for await (const change of watch) {
      const name = change.type === 'gap' ? 'gap' : String(change.key)
      seen[name] = [...(seen[name] ?? []), change.type === 'set' ? change.value : change.type]
    }
  }
  collect().catch(() => {})
  await cluster.run(watch.started)
  return seen
}

testSeeds('leases: one ends during a cut: later writes of the other side stay', 1, (seed) =>
  withSites(seed, async (cluster, east, west) => {
    const keys = ['deleted', 'left', 'recreated', 'set', 'updated']
    const holder = await connect(cluster, 'holder', { datacenter: 'east' })
    await cluster.run(async () => {
      await west.set('left', 'before the lease')
      const lease = await holder.lease('worker', { ttlMs: 2_000, onLost() {} })
      await lease.setMany(keys.map((key) => [key, 'east']))
      await lease.del('deleted')
      await east.update('updated', () => 'changed')
    })
    await cluster.advance(1_000)
    const seen = await follow(cluster, east)
    cluster.cutDatacenter('west')
    kill(cluster, 'holder')
    await cluster.run(
      west.setMany(keys.filter((key) => key !== 'left').map((key) => [key, 'west'])),
    )
    await cluster.advance(15_000)
    expect(await keysIn(cluster, east)).toEqual([])
    await cluster.run(east.set('recreated', 'later', { ifAbsent: true }))
    cluster.heal()
    await cluster.advance(20_000)
    for (const client of [east, west]) {
      const values = await cluster.run(client.getMany(keys))
      expect(values).toEqual(['west', undefined, 'later', 'west', 'west'])
    }
    expect(await keysIn(cluster, west)).toEqual(['deleted', 'recreated', 'set', 'updated'])
    expect(seen.set!.slice(-2)).toEqual(['delete', 'west'])
  }),
)

testSeeds('leases: one takes itself again during a cut: it leaves later writes', 1, (seed) =>
  withSites(seed, async (cluster, east, west) => {
    const holder = await connect(cluster, 'holder', { datacenter: 'east' })
    const lease = await cluster.run(holder.lease('worker', { ttlMs: 2_000, retake: true }))
    await cluster.run(lease.setMany(['own', 'taken'].map((key) => [key, 'east'])))
    await cluster.advance(1_000)
    cluster.cutDatacenter('west')
    await cluster.run(west.set('taken', 'west'))
    const { fence } = lease
    await cluster.run(async () => (await east.lease('worker')).release())
    await cluster.advance(10_000)
    expect(lease.fence).toBeGreaterThan(fence)
    cluster.heal()
    await cluster.advance(20_000)
    expect(await cluster.run(east.getMany(['own', 'taken']))).toEqual(['east', 'west'])
    await cluster.run(lease.release())
    expect(await cluster.run(east.getMany(['own', 'taken']))).toEqual([undefined, 'west'])
  }),
)

test.each(['without', 'with'])(
  "leases: %s owners, a value outside SQL looks like a deleted row's mark: it ends with its lease",
  (owners) =>
    withCluster({ nodes: 1, seed: 'mark', node }, async (cluster) => {
      if (owners === 'without') writeWithoutOwners()
      const client = await connect(cluster, 'program')
      await cluster.run(async () => {
        const lease = await client.lease('host')
        await lease.set('app/k', 'first')
        const value = { '': [Buffer.alloc(8), 1, 2] }
        await client.transaction((tx) => tx.set('app/k', value, { ttlMs: 3_600_000 }))
        await client.update('app/k', () => 'changed')
        await lease.release()
      })
      expect(await keysIn(cluster, client)).toEqual([])
    }),
)

test('leases: some keys were stored without an owner: they end with the lease too', () =>
  withCluster({ nodes: 1, seed: 'rise', node }, async (cluster) => {
    const client = await connect(cluster, 'program')
    const lease = await cluster.run(client.lease('host', { ttlMs: 60_000 }))
    const write = async (age: string) => {
      await lease.setMany(['own', 'changed', 'anew'].map((key) => [`${age}/${key}`, 1]))
      await client.transaction(async (transaction) => transaction.del(`${age}/anew`))
    }
    const ownerOf = async (key: string) => {
      const serial = cluster.node(0).coordinator.shared.serial!
      return (await cluster.run(serial.read(Buffer.from(key), cluster.node(0).nowMs() + 1_000)))
        .owner
    }
    const withoutOwners = writeWithoutOwners()
    await cluster.run(write('old'))
    withoutOwners.mockRestore()
    await cluster.run(cluster.restart(0))
    await cluster.advance(5_000)
    await cluster.run(write('new'))
    expect([await ownerOf('old/own'), await ownerOf('new/own')]).toEqual([undefined, 'lease'])
    await cluster.run(async () => {
      for (const age of ['old', 'new']) {
        await client.increment(`${age}/changed`)
        await client.increment(`${age}/anew`)
      }
      await lease.release()
    })
    expect(await keysIn(cluster, client)).toEqual(['new/anew', 'old/anew'])
  }))

test('leases: the first write of a busy key: is stamped after the key was listed', () =>
  withCluster({ nodes: 3, seed: 'busy', node }, async (cluster) => {
    const client = await connect(cluster, 'program')
    const lease = await cluster.run(client.lease('host'))
    const first = cluster.node(0)
    const serial = first.coordinator.shared.serial as SerialService
    const key = Buffer.from('k')
    const options = { mayRepeat: true, comesBack: true }
    await cluster.run(serial.run(key, () => ({ result: null }), first.nowMs() + 1_000, options))
    // The request is named before the ballot that was promised ahead, and arrives much later.
    const token = `${'0'.repeat(31)}1`
    await cluster.advance(2_000)
    const beganMs = first.wallMs()
    const value = { bytes: Buffer.from('1'), kind: ValueKind.bytes, expiryMs: 0 }
    const fence = lease.fence.toString(16).padStart(16, '0')
    const params = { name: 'host', fence, writes: [{ key, value }], token }
    await cluster.run(first.onClientCall('lease-write', params, first.nowMs() + 1_000))
    const { stamp } = (await cluster.run(client.getEntry('k')))!
    expect(stampMs(parseStamp(stamp), 0)).toBeGreaterThanOrEqual(Math.floor(beganMs))
  }))
