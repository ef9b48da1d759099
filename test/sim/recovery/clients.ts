import type { CassioClient, KeyspaceClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { Report } from './report'

/** Of each keyspace's keys, the first are counters. The last ones rest after the first writes. */
const [COUNTERS, BUSY_KEYS, KEYS] = [2, 14, 36]
/** Clients are busy for a while after each change. Long waits would otherwise be expensive. */
const [BUSY_MS, BUSY_PAUSE_MS, IDLE_PAUSE_MS] = [30_000, 400, 4_000]
/** Values of this size fill memtables, so that there are SSTables to damage. */
const PADDING = '.'.repeat(2_500)

/** One key, which has one writer. Its versions are numbered from 1; 0 is the absent key. */
interface Key {
  readonly name: string
  readonly keyspace: KeyspaceClient
  readonly isCounter: boolean
  /** The last version that was sent, and the last that was acknowledged. */
  sent: number
  acknowledged: number
  readonly deletes: Set<number>
  /** The nodes that have been replicas of the key, and its replication factor. */
  readonly holders: Set<number>
  readonly factor: number
  /** Versions up to this one may be missed until a full repair, or may be lost for good. */
  mayMiss: number
  mayLose: number
}

/** Clients that write, delete and increment at QUORUM, and judge each answer. */
export class Clients {
  /** The nodes whose data was damaged. */
  readonly harmed = new Set<number>()
  isPaused = false
  private readonly keys: Key[]
  private isStopped = false
  private busyUntilMs = 0
  private work: Promise<unknown> | undefined

  constructor(
    private readonly cluster: SimulatedCluster,
    client: CassioClient,
    keyspaces: readonly (readonly [name: string, factor: number])[],
    private readonly report: Report,
  ) {
    this.keys = keyspaces.flatMap(([name, factor]) =>
      Array.from({ length: KEYS }, (_, i) => ({
        ...{ name: `${name}-${i}`, keyspace: client.keyspace(name), isCounter: i < COUNTERS },
        ...{ sent: 0, acknowledged: 0, deletes: new Set([0]), holders: new Set<number>() },
        ...{ factor, mayMiss: 0, mayLose: 0 },
      })),
    )
  }

  /** Writes all keys, and deletes every third one with `deletes`. */
  async writeAll(deletes = false): Promise<void> {
    await Promise.all(this.keys.map((key, i) => this.write(key, deletes && i % 3 === 0)))
  }

  /** Starts two clients for each keyspace. */
  begin(): void {
    const { simulation } = this.cluster
    this.hurry()
    const busy = this.keys.filter((_, i) => i % KEYS < BUSY_KEYS)
    const count = (2 * this.keys.length) / KEYS
    const call = async (client: number) => {
      const random = simulation.random(`client-${client}`)
      const own = busy.filter((_, i) => i % count === client)
      while (!this.isStopped) {
        const key = own[random.below(own.length)]!
        if (!this.isPaused) await this.write(key, random.chance(0.25))
        if (!this.isPaused) await this.read(this.keys[random.below(this.keys.length)]!, 'QUORUM')
        await simulation.sleep(simulation.nowMs < this.busyUntilMs ? BUSY_PAUSE_MS : IDLE_PAUSE_MS)
      }
    }
    this.work = Promise.all(Array.from({ length: count }, (_, client) => call(client)))
  }

  hurry(): void {
    this.busyUntilMs = this.cluster.simulation.nowMs + BUSY_MS
  }

  async stop(): Promise<void> {
    this.isStopped = true
    await this.work
  }

  /** The names of the keys that these nodes hold. */
  keysOf(nodes: readonly number[]): string[] {
    const held = this.keys.filter(({ holders }) => nodes.some((node) => holders.has(node)))
    return held.map(({ name }) => name)
  }

  /** Reads all keys. @returns the names of those that are not served. */
  async unserved(consistency: 'QUORUM' | 'ALL'): Promise<string[]> {
    const served = await Promise.all(this.keys.map((key) => this.read(key, consistency)))
    return this.keys.filter((_, i) => !served[i]).map(({ name }) => name)
  }

  /**
   * Notes that the operator has given up what these nodes have lost. A write may be missed then.
   * It may be lost for good only if a quorum was harmed, or if it is a delete or an increment.
   * @param scope With 'only copies', the advice spoke of keys that have no intact replica.
   */
  accept(nodes: readonly number[], scope: 'all' | 'only copies'): void {
    for (const key of this.keys) {
      const harmed = [...key.holders].filter((node) => this.harmed.has(node))
      if (!nodes.some((node) => harmed.includes(node))) continue
      if (scope === 'only copies' && harmed.length < key.factor) continue
      key.mayMiss = Number.POSITIVE_INFINITY
      const isLost = harmed.length * 2 > key.factor
      if (isLost || key.isCounter || key.deletes.has(key.acknowledged)) key.mayLose = key.sent
    }
  }

  /** A quorum of snapshots answers as it did back then, until another node refuses these nodes. */
  rollBack(nodes: readonly number[]): void {
    for (const key of this.keys) {
      if (nodes.filter((node) => key.holders.has(node)).length * 2 <= key.factor) continue
      key.mayMiss = Number.POSITIVE_INFINITY
      key.mayLose = key.sent
    }
  }

  /** After a full repair, each write that has survived must be seen again. */
  onRepaired(): void {
    for (const key of this.keys) key.mayMiss = 0
  }

  private async write(key: Key, isDelete: boolean): Promise<void> {
    const { keyspace, name } = key
    const version = ++key.sent
    try {
      if (key.isCounter) {
        const sum = await keyspace.increment(name)
        if (sum > version) this.report.fail('phantom', `${name} is ${sum} after ${version} calls`)
        if (sum <= key.acknowledged && key.acknowledged > Math.max(key.mayMiss, key.mayLose)) {
          this.report.fail('old-value', `${name} rose from ${key.acknowledged} to ${sum}`)
        }
        key.acknowledged = sum
        if (key.mayMiss === 0) key.mayLose = 0
      } else {
        if (isDelete) key.deletes.add(version)
        await (isDelete ? keyspace.del(name) : keyspace.set(name, `${version}${PADDING}`))
        key.acknowledged = version
      }
      for (const { address } of keyspace.where(name).replicas) {
        key.holders.add(this.cluster.contactPoints.indexOf(address))
      }
    } catch {
      // Calls may fail while nodes are damaged. The write may still take effect.
    }
  }

  private async read(key: Key, consistency: 'QUORUM' | 'ALL'): Promise<boolean> {
    const { name, acknowledged, deletes } = key
    const value = await key.keyspace.get(name, { consistency }).catch((error: Error) => error)
    if (value instanceof Error) return false
    const version = value === undefined ? Math.max(...deletes) : Number.parseInt(`${value}`, 10)
    if (!(version <= key.sent)) this.report.fail('phantom', `${name} has the version ${version}`)
    if (version < acknowledged && acknowledged > Math.max(key.mayMiss, key.mayLose)) {
      const rule = deletes.has(acknowledged) ? 'resurrection' : 'old-value'
      this.report.fail(rule, `${name} has version ${version} of ${acknowledged} at ${consistency}`)
    }
    return true
  }
}
