import { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster, SimulatedClusterOptions } from '@cassiopeia/server'
import { deepOnly } from '../../../../../test/tiers'
import { withCluster } from '../../node/support'

const LIMIT_MS = 600_000
const ALL_LEVELS = ['QUORUM', 'LOCAL_QUORUM', 'LOCAL_ONE']
const THREE = { east: 1, north: 1, west: 1 }

/** Runs `body` with a client in east. */
function withSites(
  { node, ...options }: Omit<SimulatedClusterOptions, 'simulated'>,
  body: (cluster: SimulatedCluster, client: CassioClient) => Promise<void>,
): Promise<void> {
  return withCluster(
    { seed: 1, ...options, node: { partitionBits: 10, ...node } },
    async (cluster) => {
      const contactPoints = cluster.contactPoints.slice(0, 1)
      const ports = cluster.clientPorts('shop', 'east')
      const client = new CassioClient({ contactPoints, ports, datacenter: 'east' })
      await cluster.run(client.connect())
      await body(cluster, client)
      await cluster.run(client.disconnect())
    },
  )
}

async function homesOf(cluster: SimulatedCluster, client: CassioClient) {
  const keyspaces = await cluster.run(client.keyspaces.list())
  return Object.fromEntries(keyspaces.map(({ name, home }) => [name, home?.join()]))
}

/** Cuts a datacenter off. @returns how the client's write at each consistency level ends. */
async function writesWithout(name: string, cluster: SimulatedCluster, client: CassioClient) {
  cluster.cutDatacenter(name)
  await cluster.advance(3_000)
  const works = (consistency: 'QUORUM' | 'LOCAL_QUORUM' | 'LOCAL_ONE') =>
    cluster.run(
      client.set(consistency, 1, { consistency }).then(
        () => [consistency],
        () => [],
      ),
    )
  const levels = [await works('QUORUM'), await works('LOCAL_QUORUM'), await works('LOCAL_ONE')]
  cluster.heal()
  return levels.flat()
}

test.each([
  ['two datacenters, its own', { east: 1, west: 1 }, 'east', ['LOCAL_ONE']],
  ['three datacenters, its own', THREE, 'east', ['LOCAL_ONE']],
  ...deepOnly(['three datacenters, another', THREE, 'west', ALL_LEVELS]),
])('homes: none named, %s is cut off: QUORUM needs most replicas', (_, datacenters, cut, levels) =>
  withSites({ datacenters }, async (cluster, client) => {
    expect(await writesWithout(cut, cluster, client)).toEqual(levels)
  }),
)

test.each([
  [undefined, { all: 'east,north,west', cql: 'east,north,west', far: 'north,west' }],
  ['east', { all: 'east', cql: 'east', far: 'north,west' }],
])('homes: the cluster names %s: new keyspaces and their added datacenters follow', (home, homes) =>
  withSites({ datacenters: THREE, node: { home } }, async (cluster, client) => {
    const replication = (factors: string) =>
      `KEYSPACE cql WITH replication = {'class': 'NetworkTopologyStrategy', ${factors}}`
    await cluster.run(async () => {
      await client.keyspaces.create('all', { factors: THREE })
      await client.keyspaces.create('far', { factors: { north: 1, west: 1 } })
      await client.keyspaces.create('own', { factors: { east: 1, west: 1 }, home: ['west'] })
      await client.keyspaces.change('own', { factors: { north: 1 } })
      await client.cql.execute(`CREATE ${replication("'east': 1")}`)
      await client.cql.execute(`ALTER ${replication("'east': 1, 'north': 1, 'west': 1")}`)
    }, LIMIT_MS)
    expect(await homesOf(cluster, client)).toMatchObject({ ...homes, own: 'west' })
  }),
)

test.each([
  [{}, 'east,west', ['LOCAL_ONE']],
  ...deepOnly([{ home: ['east'] }, 'east', ALL_LEVELS]),
])('homes: a second datacenter is added with %j: they are %s', (named, homes, levels) =>
  withSites({ nodes: 1, node: { datacenter: 'east' } }, async (cluster, client) => {
    await cluster.run(client.keyspaces.create('shop'))
    await cluster.run(cluster.startNewcomer({ datacenter: 'west' }))
    const request = { add: ['west'], factors: { west: 1 }, ...named }
    await cluster.run(cluster.members.change(request), LIMIT_MS)
    expect(await homesOf(cluster, client)).toEqual({ default: homes, shop: homes })
    expect(await writesWithout('west', cluster, client)).toEqual(levels)
  }),
)
