import { SimS3 } from '@cassiopeia/bucket'
import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { Simulation } from '@cassiopeia/env'
import { decodeClusterMap, encodeClusterMap } from '@cassiopeia/protocol'
import { readRecord } from '@cassiopeia/storage'
import { SECRET, Site, textsIn } from '../../packages/backup/test/restore/world'
import { openIdentity, readIdentity } from '../../packages/kv/src/cluster/topology/node-identity'
import { collect } from '../../packages/kv/test/node/support'
import { startNode } from '../../packages/server/src'
import { clusterCa } from '../../packages/server/src/testing/cluster-ca'
import { frozen, putFiles, thaw } from './frozen'
import { BUCKET, CONTENT, EAST, LEAVER, makeCluster, NODE, readRecords, WEST } from './make-cluster'

let fixture: Awaited<ReturnType<typeof makeCluster>>
beforeAll(async () => {
  fixture = await frozen('cluster-1', makeCluster)
}, 300_000)

const addressOf = (index: number) => `${index + 1}.invalid:9000`
const founders = [...EAST, ...WEST].map(addressOf)

/** The values that `fill` has written, from the key with the number `from` to below `to`. */
function filled(value: string, from = 0, to = 30): Record<string, string> {
  const keys = Array.from({ length: to - from }, (_, i) => `k${from + i}`)
  return Object.fromEntries(keys.map((key) => [key, value]))
}

async function fileIn(client: CassioClient): Promise<Buffer> {
  return Buffer.concat(await collect<Buffer>((await client.files.get(fixture.fileKey))!.content))
}

/** Returns a simulation with the machines and the bucket of the fixture. */
function restoreMachines() {
  const simulation = new Simulation({ seed: 'later' })
  const s3 = new SimS3(simulation)
  Object.assign(simulation.variables, s3.variables)
  for (const [name, bytes] of thaw(fixture.bucket)) s3.objects.set(name, bytes)
  const machines = fixture.nodes.map(({ files }, index) => {
    const machine = simulation.process(`node-${index}`, { host: `${index + 1}.invalid` })
    putFiles(machine, files)
    return machine
  })
  return { simulation, machines }
}

describe('formats: a cluster of 0.4.0 in two datacenters', () => {
  test('formats: the fixture: has each kind of file, and rows that move', () => {
    const paths = fixture.nodes.flatMap(({ files }) => Object.keys(files)).join()
    const records = ['known-cluster', 'left', 'mark', 'purged', 'recovery', 'repair-keyspaces']
    for (const name of [...records, 'hints/datacenter-', 'hints/[0-9a-f]{8}-']) {
      expect(paths).toMatch(new RegExp(`/data/${name}`))
    }
    expect(fixture.nodes[0]!.records.partitions.some(({ row }) => row?.move?.scheme)).toBe(true)
  })

  test('formats: maps, and records of repair, purges and keyspaces: mean the same', async () => {
    const { simulation, machines } = restoreMachines()
    for (const [index, { ports }] of machines.entries()) {
      const records = await simulation.run(readRecords(ports.disk))
      expect(records).toMatchObject(fixture.nodes[index]!.records)
    }
  })

  test('formats: a map after a new factor and a partial restore: has both', async () => {
    const partialRestore = {
      ...{ run: '0123456789abcdef', request: 'r', from: '/backup', point: 'a/b/c', done: 0.5 },
      ...{ position: '["0123456789abcdef",false,0,null]', isEnded: false },
      ...{ beganAtMs: 1_000, activeAtMs: 2_000 },
    }
    const fields = { factorEpoch: 2, backups: { repositories: [], partialRestore } }
    const hex = await frozen('map-fields-1', async () => {
      const { simulation, machines } = restoreMachines()
      const bytes = await simulation.run(readRecord(machines[0]!.ports.disk, '/data/cluster-map'))
      return encodeClusterMap({ ...decodeClusterMap(bytes!), ...fields }).toString('hex')
    })
    expect(decodeClusterMap(Buffer.from(hex, 'hex'))).toMatchObject(fields)
  })

  test('formats: a map with the further fields of levels 6 and 7: has them', async () => {
    const ofKeyspace = {
      lostReplicas: [{ datacenter: 'north', factor: 2 }],
      isDropped: true as const,
      cqlDropEpoch: 3,
    }
    const repository = {
      ...{ to: '/backup', takenAtMs: 1_000, gaps: { keyspaces: ['cache'], files: 2 } },
      ...{ testedAtMs: 2_000, testRestoreMs: 300 },
    }
    const backups = { repositories: [repository] }
    const hex = await frozen('map-fields-2', async () => {
      const { simulation, machines } = restoreMachines()
      const bytes = await simulation.run(readRecord(machines[0]!.ports.disk, '/data/cluster-map'))
      const map = decodeClusterMap(bytes!)
      const keyspaces = map.keyspaces!.map((keyspace) => ({ ...keyspace, ...ofKeyspace }))
      return encodeClusterMap({ ...map, featureLevel: 7, keyspaces, backups }).toString('hex')
    })
    const map = decodeClusterMap(Buffer.from(hex, 'hex'))
    expect(map).toMatchObject({ featureLevel: 7, backups })
    expect(map.keyspaces![0]).toMatchObject(ofKeyspace)
  })

  test('formats: a map with freed names of keyspaces: has them', async () => {
    const freedNames = [
      { name: '', id: 0x102, epoch: 3, seats: [0], quorum: 1 },
      { name: 'sessions', id: 0x201, epoch: 5, seats: [2, 0, 1], quorum: 2 },
    ]
    const hex = await frozen('map-fields-3', async () => {
      const { simulation, machines } = restoreMachines()
      const bytes = await simulation.run(readRecord(machines[0]!.ports.disk, '/data/cluster-map'))
      const map = { ...decodeClusterMap(bytes!), featureLevel: 7, freedNames }
      return encodeClusterMap(map).toString('hex')
    })
    expect(decodeClusterMap(Buffer.from(hex, 'hex')).freedNames).toEqual(freedNames)
  })

  test('formats: a generation that began on a full disk: is not used again', async () => {
    const { simulation, machines } = restoreMachines()
    const { ports, disk } = machines[0]!
    disk.put('/data/identity.generation-41', Buffer.alloc(0))
    const known = await simulation.run(readIdentity(ports.disk, '/data'))
    expect((await simulation.run(openIdentity('/data', known!, ports))).generation).toBe(42)
  })

  test('formats: a move, a transaction and hints were left open: are finished', async () => {
    const { simulation, machines } = restoreMachines()
    await simulation.advance(fixture.nowMs + 1_000)
    const start = (index: number) =>
      startNode({
        ...NODE,
        ...BUCKET,
        ...(index < founders.length ? { members: founders } : { join: founders }),
        listen: addressOf(index),
        dataDirectory: '/data',
        ports: machines[index]!.ports,
        rejoin: index === LEAVER,
        recover: index === 0,
      })
    const stayers = [...machines.keys()].filter((index) => index !== LEAVER)
    const nodes = await simulation.run(Promise.all(stayers.map(start)))
    const clients: CassioClient[] = []
    const connect = async (login: ClientOptions) => {
      const { ports } = simulation.process(`client-${clients.length}`)
      clients.push(new CassioClient({ contactPoints: founders, ports, ...login }))
      await simulation.run(clients.at(-1)!.connect())
      return clients.at(-1)!
    }
    await simulation.advance(15_000)
    const client = await connect({ secret: SECRET })
    const ca = await simulation.run(clusterCa(NODE, machines[0]!.ports.network))
    const ann = await connect({ token: fixture.token, tls: { ca } })

    await simulation.run(async () => {
      const valuesIn = async (name: string) => {
        const entries = await collect(client.keyspace(name).scan({ consistency: 'ALL' }))
        return Object.fromEntries(entries.map(({ key, value }) => [key, value]))
      }
      expect(nodes[0]!.movement).toBeNull()
      expect(client.clusterMap().members.map(({ phase }) => phase)).toEqual(
        stayers.map(() => undefined),
      )
      const shop = client.keyspace('shop')
      for (const key of ['from', 'to']) {
        expect(await shop.get(key, { consistency: 'SERIAL' })).toBe('committed')
      }
      expect(await valuesIn('default')).toEqual(filled('default', 0, 29))
      expect(await valuesIn('shop')).toMatchObject(filled('shop'))
      expect(await valuesIn('renamed')).toEqual({ ...filled('old'), ...filled('hinted', 0, 20) })
      await client.keyspaces.undrop('dropped')
      expect(await valuesIn('dropped')).toEqual(filled('dropped'))
      expect((await fileIn(client)).equals(CONTENT)).toBe(true)

      await ann.keyspace('shop').set('k0', 'by ann')
      const forbidden = { code: 'CASSIO_FORBIDDEN' }
      await expect(ann.keyspace('shop').set('other', 1)).rejects.toMatchObject(forbidden)
      await expect(ann.get('k0')).rejects.toMatchObject(forbidden)
    })
    const total = (name: 'hintsReplayed' | 'hintsLost') =>
      nodes.reduce((sum, { counters }) => sum + counters[name], 0)
    expect(total('hintsReplayed')).toBeGreaterThanOrEqual(20)
    expect(total('hintsLost')).toBe(0)
    const logged = machines[0]!.logLines().map(({ event }) => event)
    expect(logged).toContain('recover is ignored: it has been used before')

    const { nodeId } = fixture.nodes[LEAVER]!.records
    nodes.push(await simulation.run(start(LEAVER)))
    expect(nodes.at(-1)!.nodeId).not.toBe(nodeId)
    await simulation.run(Promise.all(clients.map((each) => each.disconnect())))
    await simulation.run(Promise.all(nodes.map((node) => node.close())))
  })

  test('formats: its full backup and an increment: are restored into a new cluster', async () => {
    await using site = await Site.start('later', { node: NODE })
    for (const [name, bytes] of thaw(fixture.backup)) site.bucket.objects.set(name, bytes)
    await site.cluster.advance(fixture.nowMs)
    await site.restore({ replicas: { replicationFactor: 1 } })
    expect(await textsIn(site, 'default')).toEqual(filled('default', 0, 29))
    expect(await textsIn(site, 'shop')).toEqual({
      ...filled('shop'),
      '{cart}later': 'in the increment',
    })
    expect(await textsIn(site, 'renamed')).toEqual(filled('old'))
    expect((await site.run(fileIn(site.client))).equals(CONTENT)).toBe(true)
    const { users } = await site.run(site.client.access.users())
    expect(users[0]!.grants).toContainEqual(expect.objectContaining({ keyspace: 'shop' }))
  })
})
