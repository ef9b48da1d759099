import { CassioClient, type CassioError } from '@cassiopeia/client'
import { type SimulatedCluster, startCluster } from '@cassiopeia/server'
import { partsOf } from '../../../packages/kv/test/replication/transactions/internals'
import { chooseSeed } from '../../seed'
import { type Copy, copyOf } from './damages'

const KEYS = ['a', 'b', 'c', 'd']
const REPAIR_MS_MAX = 300_000

/** Three nodes, of which node 0 gets damaged. The only client checks each of its answers. */
export class Scene {
  older!: Copy
  private version = 0
  /** For each key, the values that a read may return. */
  private readonly allowed = new Map<string, unknown[]>()
  private readonly sum = { least: 0, most: 0 }

  private constructor(
    readonly cluster: SimulatedCluster,
    readonly client: CassioClient,
  ) {}

  static async run(
    play: (scene: Scene) => Promise<void>,
    nodes: number | Record<string, number> = 3,
  ): Promise<void> {
    const home = typeof nodes === 'number' ? undefined : Object.keys(nodes)[0]
    const node = { partitionBits: 10, home, antiEntropy: false, memtableBytes: 65_536 }
    const layout = typeof nodes === 'number' ? { nodes } : { datacenters: nodes }
    const cluster = await startCluster({ simulated: true, seed: chooseSeed(), ...layout, node })
    const { contactPoints } = cluster
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(), timeoutMs: 400 })
    await cluster.run(async () => {
      await client.connect()
      await play(new Scene(cluster, client))
      await client.disconnect()
    })
    await cluster.close()
  }

  get disk() {
    return this.cluster.machine(0).disk
  }

  sleep(ms: number): Promise<void> {
    return this.cluster.simulation.sleep(ms)
  }

  /**
   * Gives node 0 two versions of every kind of file, and kills all nodes. Node 2 has missed the last
   * writes, so only node 1 can replace what node 0 loses.
   */
  async prepare(): Promise<void> {
    const { cluster, client } = this
    // So a large value gets into a table, from which a compaction moves it into a value file.
    await cluster.restart(0, { valueFileBytesMin: 0 })
    await this.sleep(2_000)
    await this.fill('first')
    this.older = copyOf(this.disk)
    await cluster.restart(0, { valueFileBytesMin: 4_096 })
    await this.sleep(2_000)
    await client.keyspaces.drop('first', { timeoutMs: 20_000 })
    await client.keyspaces.purge('first', { timeoutMs: 20_000 })
    await this.fill('second')
    cluster.kill(2)
    await this.write('deleted', undefined)
    for (let i = 0; i < 2; i += 1) await this.change()
    await this.sleep(3_000)
    for (const node of [0, 1]) cluster.kill(node)
  }

  private async fill(keyspace: string): Promise<void> {
    await this.client.keyspaces.create(keyspace, { timeoutMs: 20_000 })
    await this.write('deleted', 'old')
    await this.write(keyspace, keyspace.repeat(5_000))
    await this.change()
    const { store, repairState } = partsOf(this.cluster, 0)
    await store.flush()
    await store.compact()
    repairState.markDirty(1_024)
    await repairState.save()
    await this.change()
    await this.sleep(3_000)
  }

  private async write(key: string, value: unknown): Promise<void> {
    const { client, allowed } = this
    await (value === undefined ? client.del(key) : client.set(key, value)).then(
      () => allowed.set(key, [value]),
      () => allowed.set(key, [...(allowed.get(key) ?? [undefined]), value]),
    )
  }

  /** Makes plain and atomic changes, which may fail. */
  async change(): Promise<void> {
    const { sum } = this
    this.version += 1
    await Promise.all(KEYS.map((key) => this.write(key, this.version)))
    sum.most += 1
    const next = await this.client.increment('sum').catch(() => undefined)
    if (next === undefined) return
    expect(next).toBeGreaterThan(sum.least)
    expect(next).toBeLessThanOrEqual(sum.most)
    sum.least = next
  }

  /** Reads all keys. @returns how many reads have failed. */
  async read(consistency: 'QUORUM' | 'ALL' = 'QUORUM'): Promise<number> {
    const read = async ([key, values]: [string, unknown[]]) => {
      const value = await this.client.get(key, { consistency }).catch((error) => error)
      if (!(value instanceof Error)) expect(values).toContainEqual(value)
      return value instanceof Error
    }
    return (await Promise.all([...this.allowed].map(read))).filter(Boolean).length
  }

  /** Starts nodes 0 and 2, whose quorum must give no old answer, and then node 1. */
  async restart(): Promise<CassioError | undefined> {
    const { cluster } = this
    await cluster.restart(2)
    const started = cluster.restart(0).catch((error) => error)
    for (const ms of [300, 2_000]) {
      await this.sleep(ms)
      await this.read()
    }
    await this.change()
    await cluster.restart(1)
    return started
  }

  /** Keeps up the load until node 0 is whole. Then node 0 must replace node 1, also as a voter. */
  async expectRepair(): Promise<void> {
    const { cluster } = this
    const endMs = cluster.simulation.nowMs + REPAIR_MS_MAX
    for (let isWhole = false; !isWhole; ) {
      expect(cluster.simulation.nowMs).toBeLessThan(endMs)
      await this.sleep(1_000)
      await this.change()
      await this.read()
      const node = cluster.node(0)
      const isReady = node.unreadiness() === undefined && node.context.view!.map.rows.size === 0
      isWhole = isReady && (await this.read('ALL')) === 0
    }
    cluster.kill(1)
    await this.sleep(1_000)
    expect(await this.read()).toBe(0)
    await this.client.keyspaces.create('third', { timeoutMs: 30_000 })
  }

  /** What node 0 has logged as lost, or '' for nothing. */
  get lost(): string {
    const log = JSON.stringify(this.cluster.machine(0).logLines())
    return /"lost":"([^"]*)"/.exec(log)?.[1] ?? (log.includes('block quarantined') ? 'blocks' : '')
  }
}
