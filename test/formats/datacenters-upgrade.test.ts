import { FeatureLevel } from '@cassiopeia/protocol'
import { startCluster } from '@cassiopeia/server'
import { CLIENT_DEADLINES, Cleanup } from '../integration/world'
import { RELEASE_LEVELS, RELEASES, type Release, unpackReleased } from './released'

const cleanup = new Cleanup()
afterEach(() => cleanup.run())

const isBeforeDatacenters = (release: Release) => RELEASE_LEVELS[release] < FeatureLevel.datacenters

test('released SDKs: a cluster with two datacenters: each stays in the one that it asks', async () => {
  const datacenters = { east: 1, west: 2 }
  const cluster = await startCluster({ datacenters, node: { partitionBits: 10, home: 'east' } })
  cleanup.add(() => cluster.close())
  const [east, ...west] = cluster.contactPoints as string[]
  for (const release of RELEASES.filter(isBeforeDatacenters)) {
    const { sdk } = await unpackReleased(await cleanup.directory(), release)
    for (const own of [[east!], west]) {
      const client = new sdk.CassioClient({ contactPoints: own.slice(0, 1), ...CLIENT_DEADLINES })
      cleanup.add(() => client.disconnect())
      await client.connect()
      await client.set(release, own.length)
      expect(await client.get(release)).toBe(own.length)
      const { members, replicationFactor } = client.clusterMap()
      for (const listed of [members, client.where(release).replicas]) {
        expect(listed.map(({ address }) => address).sort()).toEqual([...own].sort())
      }
      expect(replicationFactor).toBe(own.length)
    }
  }
})
