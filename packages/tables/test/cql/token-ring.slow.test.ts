import { partitionOfToken } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { deepTest } from '../../../../test/tiers'
import { type TableWorld, withTables } from './cluster'

// The driver's `Client` would dial the simulated nodes, so only its code for replicas is used.
const { getByVersion } = require('cassandra-driver/lib/metadata/schema-parser')
const { HashSet } = require('cassandra-driver/lib/utils')

interface Host {
  readonly id: string
  readonly datacenter: string
  readonly rack: string
  readonly tokens: readonly string[]
}

async function hostsOf(world: TableWorld): Promise<Host[]> {
  const session = world.newSession([0])
  const { cluster } = world
  cluster.machine(0).ports.network.resolve = async (host) => [`192.0.2.${host.split('.')[0]}`]
  const select = (table: string) =>
    cluster.run(
      session.run(`SELECT host_id AS id, data_center AS datacenter, rack, tokens FROM ${table}`),
    )
  return [...(await select('system.local')), ...(await select('system.peers_v2'))] as never
}

/** Compares the replicas that Node's driver finds with the true ones, for each partition. */
async function expectTrueReplicas(world: TableWorld, name: string): Promise<void> {
  const hosts = await hostsOf(world)
  const owners = Object.fromEntries(hosts.flatMap((host) => host.tokens.map((t) => [t, host])))
  const ring = Object.keys(owners).sort((a, b) => Number(BigInt(a) - BigInt(b)))
  const datacenters: Record<string, { hostLength: number; racks: { add(rack: string): void } }> = {}
  for (const { datacenter, rack } of hosts) {
    datacenters[datacenter] ??= { hostLength: 0, racks: new HashSet() }
    datacenters[datacenter].hostLength += 1
    datacenters[datacenter].racks.add(rack)
  }
  const text = 'SELECT replication FROM system_schema.keyspaces WHERE keyspace_name = ?'
  const [row] = await world.run(text, [name])
  const { class: strategy, ...factors } = Object.fromEntries(row!.replication as [string, string][])
  const parser = getByVersion({}, undefined, undefined, [4, 0])
  const { tokenToReplica } = parser._createKeyspace(name, true, strategy, factors)
  const replicas: Record<string, Host[]> = tokenToReplica(undefined, ring, owners, datacenters)

  const { view, keyspace } = world.cluster.node(0).context
  const { partitionBits, partitionCount } = view.table
  const first = keyspace.named(name).number * partitionCount
  const seen = new Set<number>()
  for (const token of ring) {
    const partition = partitionOfToken(Number((BigInt(token) + 2n ** 63n) >> 32n), partitionBits)
    // Nearly all keys of a partition lie before its first token.
    if (seen.has(partition)) continue
    seen.add(partition)
    const found = replicas[token]!.map(({ id }) => id).sort()
    const placed = view.placed(first + partition).map((seat) => view.map.seats[seat])
    expect([name, partition, found.join()]).toEqual([name, partition, placed.sort().join()])
  }
  expect(seen.size).toBe(partitionCount)
}

async function checkKeyspaces(world: TableWorld, replications: readonly string[]): Promise<void> {
  for (const [at, replication] of replications.entries()) {
    await world.run(`CREATE KEYSPACE k${at} WITH replication = {${replication}}`)
  }
  for (const at of replications.keys()) await expectTrueReplicas(world, `k${at}`)
}

const simple = (factor: number) => `'class': 'SimpleStrategy', 'replication_factor': ${factor}`
const byDatacenter = (factors: string) => `'class': 'NetworkTopologyStrategy', ${factors}`

describe('token ring', () => {
  test('token ring: one token each while all hold everything; then true replicas', () =>
    withTables({}, async (world) => {
      expect((await hostsOf(world)).map(({ tokens }) => tokens.length)).toEqual([1, 1, 1])
      await checkKeyspaces(world, [simple(1), byDatacenter("'dc1': 2")])
    }))

  deepTest('token ring: two datacenters: a driver finds the true replicas', () => {
    const replication = `{${byDatacenter("'east': 3, 'west': 2")}}`
    return withTables({ datacenters: { east: 4, west: 2 }, replication }, (world) =>
      checkKeyspaces(world, ["'east': 2, 'west': 1", "'east': 3"].map(byDatacenter)),
    )
  })

  deepTest('token ring: racks of unequal size: a driver finds the true replicas', () =>
    withTables({ nodes: 2 }, async (world, cluster: SimulatedCluster) => {
      for (const rack of ['b', 'b', 'c']) await cluster.run(cluster.add({ rack }))
      const factors = ["'dc1': 2", "'dc1': 3", "'dc1': 4"]
      await checkKeyspaces(world, [simple(1), ...factors.map(byDatacenter)])
    }),
  )
})
