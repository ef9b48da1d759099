import { randomBytes } from 'node:crypto'
import { CassioClient } from '@cassiopeia/client'
import { sum } from '@cassiopeia/protocol'
import { loadSalvage, type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { partsOf } from '../replication/transactions/internals'
import { acceptAsReported } from './acceptance'

const KEYS = Array.from({ length: 50 }, (_, i) => `key-${i}`)
const timeoutMs = 20_000

class Stage {
  constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {}

  get disk() {
    return this.cluster.machine(0).disk
  }

  sleep(ms = 3_000): Promise<void> {
    return this.cluster.simulation.sleep(ms)
  }

  async start(node = 0): Promise<void> {
    await this.cluster.restart(node)
    await this.sleep()
  }

  async loseManifest(): Promise<void> {
    await this.sleep()
    this.cluster.kill(0)
    this.disk.flipBit('/data/MANIFEST', 200)
  }

  accept(node = 0): Promise<void> {
    acceptAsReported(this.cluster.machine(node).disk)
    return this.start(node)
  }

  salvage(withSetAside = false, node = 0) {
    this.cluster.kill(node)
    const ports = this.cluster.machine(node).restart()
    return loadSalvage().salvageNode('/data', { withSetAside }, ports)
  }

  async compact(): Promise<void> {
    const { store } = partsOf(this.cluster, 0)
    await store.flush()
    await store.compact()
  }
}

/** Plays a scenario, after which the keys from before it must be readable. */
async function play(nodes: number, scenario: (stage: Stage) => Promise<void>): Promise<void> {
  const node = { partitionBits: 10, antiEntropy: false, memtableBytes: 65_536 }
  const cluster = await startCluster({ simulated: true, seed: 1, nodes, node })
  const ports = cluster.clientPorts()
  const client = new CassioClient({ contactPoints: cluster.contactPoints, ports })
  await cluster.run(async () => {
    await client.connect()
    for (const key of KEYS) await client.set(key, key.repeat(500), { consistency: 'ALL' })
    await scenario(new Stage(cluster, client))
    expect(await client.getMany(KEYS)).toEqual(KEYS.map((key) => key.repeat(500)))
    await client.disconnect()
  })
  await cluster.close()
}

test.each([false, true])(
  'salvage: a keyspace was purged: its keys stay away (set aside: %s)',
  (isAside) =>
    play(1, async (stage) => {
      const { keyspaces } = stage.client
      await keyspaces.create('shop', { timeoutMs })
      await stage.client.keyspace('shop').set('flushed', 1)
      await stage.compact()
      await stage.client.keyspace('shop').set('logged', 1)
      if (isAside) {
        await stage.loseManifest()
        await stage.accept()
      }
      await keyspaces.drop('shop', { timeoutMs })
      await keyspaces.purge('shop', { timeoutMs })
      await keyspaces.create('shop', { timeoutMs })
      await stage.client.keyspace('shop').set('new', 1)
      if (!isAside) await stage.loseManifest()
      await stage.salvage(isAside)
      await stage.start()
      const values = await stage.client.keyspace('shop').getMany(['flushed', 'logged', 'new'])
      expect(values).toEqual([undefined, undefined, 1])
    }),
)

test.each(['MANIFEST', 'identity', 'mark'])('salvage: %s has a bad sector: it goes on', (name) =>
  play(1, async (stage) => {
    await stage.loseManifest()
    stage.disk.breakSector(`/data/${name}`, 0)
    await stage.salvage()
    await stage.start()
  }),
)

test.each([
  ['is full', 'ENOSPC', { quotaBytes: 1 }],
  ['fails all reads', 'EIO', { readFailProbability: 1 }],
])('salvage: the disk %s: it fails, and can be repeated', (_, code, faults) =>
  play(1, async (stage) => {
    await stage.loseManifest()
    const ports = stage.cluster.machine(0).restart()
    const onProgress = () => void Object.assign(stage.disk.faults, faults)
    const salvaging = loadSalvage().salvageNode('/data', { withSetAside: false, onProgress }, ports)
    await expect(salvaging).rejects.toMatchObject({ code })
    Object.assign(stage.disk.faults, { quotaBytes: Infinity, readFailProbability: 0 })
    await stage.salvage()
    await stage.start()
  }),
)

test('salvage: the folder of the log is gone too: the tables are found', () =>
  play(1, async (stage) => {
    await stage.compact()
    await stage.loseManifest()
    const { disk } = stage
    const files = disk.paths().map((path) => [path, disk.peek(path)] as const)
    disk.wipe()
    for (const [path, bytes] of files) if (!path.endsWith('.log')) disk.put(path, bytes)
    await stage.salvage()
    await stage.start()
  }))

test.each([false, true])(
  'salvage: two members have old set-aside files: both go on serving (only copies: %s)',
  (hasCache) =>
    play(3, async (stage) => {
      const { cluster, client } = stage
      if (hasCache) await client.keyspaces.create('cache', { replicationFactor: 1, timeoutMs })
      for (const node of [0, 1]) {
        const { disk } = cluster.machine(node)
        const table = disk.paths().find((path) => path.endsWith('.table'))!
        disk.put(`${table}.damaged-1`, disk.peek(table))
        await stage.salvage(true, node)
        await cluster.restart(node)
      }
      await stage.sleep()
    }),
)

test.each([false, true])(
  'salvage: all replicas have lost their manifests: the keys return (accepted before: %s)',
  (isAccepted) =>
    play(3, async (stage) => {
      const { cluster } = stage
      const nodes = [0, 1, 2]
      await stage.sleep()
      for (const node of nodes) {
        cluster.kill(node)
        cluster.machine(node).disk.flipBit('/data/MANIFEST', 200)
      }
      for (const node of nodes) await (isAccepted ? stage.accept(node) : stage.start(node))
      for (const node of nodes) {
        await stage.salvage(true, node)
        await (isAccepted ? stage.start(node) : stage.accept(node))
      }
    }),
)

test('accepted blocks: the disk has no space for the new table: the node still starts', () =>
  play(1, async (stage) => {
    const { cluster, client, disk } = stage
    await cluster.restart(0, { valueFileBytesMin: 0, memtableBytes: 4 << 20 })
    await stage.sleep()
    for (let i = 0; i < 20; i += 1) await client.set(`large-${i}`, randomBytes(40_000))
    await partsOf(cluster, 0).store.flush()
    await stage.sleep()
    cluster.kill(0)
    const sizeOf = (path: string) => disk.peek(path).length
    const tables = disk.paths().filter((path) => path.endsWith('.table'))
    disk.flipBit(tables.find((path) => sizeOf(path) > 700_000)!, 0)
    disk.faults.quotaBytes = sum(disk.paths().map(sizeOf))
    await stage.accept()
    expect(JSON.stringify(cluster.machine(0).logLines())).toContain('damaged blocks stay')
  }))
