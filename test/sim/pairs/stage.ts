import { isDeepStrictEqual } from 'node:util'
import type { CassioClient } from '@cassiopeia/client'
import {
  type ClusterMap,
  decodeClusterMap,
  encodeClusterMap,
  type MembersRequest,
} from '@cassiopeia/protocol'
import { Site } from '../../../packages/backup/test/restore/world'
import { MapExchange } from '../../../packages/kv/src/cluster/topology/map-exchange'
import { LaneCluster, type LaneClusterOptions } from '../../../packages/kv/test/lanes/lane-cluster'
import { acceptAsReported } from '../../../packages/kv/test/node/acceptance'
import { chooseSeed } from '../../seed'
import { type Copy, copyOf, putBack } from '../damage/damages'
import { MachineRules } from '../lanes/machine-rules'

const WAIT_MS_MAX = 300_000
const RESTART_MS = 500
const KEYS: readonly string[] = Array.from({ length: 60 }, (_, i) => `key-${i}`)

/**
 * Machines with lanes, on which a test stages one schedule. Each decided map is judged by
 * `MachineRules`, and each answer of `load` by the acknowledged writes.
 */
export class Stage {
  /** For each key, the values that a read may return. */
  private readonly allowed = new Map<string, unknown[]>()
  private readonly broken: string[] = []
  private readonly maps = new Map<number, ClusterMap>()
  private writes = 0
  private readonly sum = { least: 0, most: 0 }
  private loading: Promise<void> | undefined
  private isLoaded = false
  private readonly onDecided = MapExchange.prototype.onDecided

  private constructor(
    readonly lanes: LaneCluster,
    readonly site: Site,
  ) {
    const rules = new MachineRules((rule, message) => this.broken.push(`${rule} ${message}`))
    const { onDecided } = this
    const check = (map: ClusterMap) => {
      // The order of a map's fields depends on whether it came from a snapshot.
      const [known, stored] = [this.maps.get(map.epoch), decodeClusterMap(encodeClusterMap(map))]
      if (known === undefined) rules.check(map)
      else if (!isDeepStrictEqual(known, stored))
        this.broken.push(`epoch ${map.epoch} has two maps`)
      this.maps.set(map.epoch, stored)
    }
    const { clusterId } = lanes.map
    MapExchange.prototype.onDecided = function (this: MapExchange, ...call) {
      if (call[0].clusterId === clusterId) check(call[0])
      onDecided.apply(this, call)
    }
  }

  /** Starts the machines, and writes all keys. */
  static async start(options: LaneClusterOptions, from?: Stage): Promise<Stage> {
    const node = { antiEntropy: false, repairLagMs: 100, ...options.node }
    const seed = chooseSeed() + (from === undefined ? 0 : 1)
    const lanes = await LaneCluster.start({ seed, ...options, node })
    const stage = new Stage(lanes, await Site.on(lanes.cluster, node.secret, from?.site))
    if (from === undefined) await stage.run(Promise.all(KEYS.map((key) => stage.write(key))))
    await lanes.cluster.advance(2_000)
    return stage
  }

  get client(): CassioClient {
    return this.site.client
  }

  run<Result>(work: Promise<Result> | (() => Promise<Result>)): Promise<Result> {
    return this.lanes.cluster.run(work, 2 * WAIT_MS_MAX)
  }

  sleep(ms: number): Promise<void> {
    return this.lanes.cluster.simulation.sleep(ms)
  }

  async until(isSo: () => unknown, everyMs = 2): Promise<void> {
    for (let ms = 0; !isSo(); ms += everyMs) {
      if (ms > WAIT_MS_MAX) throw new Error(`never: ${isSo}; ${this.unfinished()}`)
      await this.sleep(everyMs)
    }
  }

  disk(machine: number, lane = 0) {
    return this.lanes.cluster.machine(this.lanes.indexOf(machine, lane)).disk
  }

  /** Restarts a lane without these files. */
  async lose(machine: number, lane: number, ...files: string[]): Promise<void> {
    this.lanes.cluster.kill(this.lanes.indexOf(machine, lane))
    for (const file of files) this.disk(machine, lane).unlink(`/data/${file}`)
    await this.lanes.startLane(machine, lane)
  }

  accept(machine: number, lane = 0): void {
    acceptAsReported(this.disk(machine, lane))
  }

  copy(machine: number): Copy[] {
    return this.lanes.machines[machine]!.nodes.map((_, lane) => copyOf(this.disk(machine, lane)))
  }

  /** Starts a machine from a copy. Like the supervisor, it restarts the lanes that stop. */
  async rollBack(machine: number, copies: readonly Copy[]): Promise<void> {
    const { lanes } = this
    lanes.kill(machine)
    for (const [lane, copy] of copies.entries()) putBack(this.disk(machine, lane), copy)
    const start = async (_: Copy, lane: number) => {
      await lanes.startLane(machine, lane)
      await this.sleep(4 * RESTART_MS)
      if (!lanes.cluster.isRunning(lanes.indexOf(machine, lane)))
        await lanes.startLane(machine, lane)
    }
    await Promise.all(copies.map(start))
  }

  async change(change: MembersRequest): Promise<void> {
    await this.client.members({ action: 'change', change }, { timeoutMs: 60_000 })
  }

  /** Sets, deletes, increments and reads, until `expectWhole`. Calls may fail. */
  load(): void {
    this.isLoaded = true
    this.loading = (async () => {
      for (let i = 0; this.isLoaded; i += 1) {
        const key = KEYS[i % (KEYS.length / 2)]!
        await this.write(key, i % 7 === 0)
        await Promise.all([this.read(KEYS[(i * 7) % KEYS.length]!), this.increment()])
        await this.sleep(100)
      }
    })()
  }

  /** Waits until all lanes are ready and nothing moves. Then reads each key from each replica. */
  async expectWhole(): Promise<void> {
    await this.sleep(1_000)
    await this.until(() => this.unfinished().length === 0, 500)
    this.isLoaded = false
    await this.loading
    await this.expectKeys(this.client)
  }

  async expectKeys(client: CassioClient): Promise<void> {
    const values = await client.getMany([...KEYS], { consistency: 'ALL', timeoutMs: 20_000 })
    for (const [at, key] of KEYS.entries()) this.judge(key, values[at])
    expect(this.broken).toEqual([])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    MapExchange.prototype.onDecided = this.onDecided
    await this.lanes.cluster.close()
  }

  private unfinished(): string[] {
    const { cluster } = this.lanes
    return cluster.contactPoints.flatMap((address, index) => {
      if (!cluster.isRunning(index)) return []
      const node = cluster.node(index)
      const { rows, before } = node.context.view?.map ?? {}
      const reason = node.unreadiness() ?? ((rows?.size || before) && `${rows?.size} rows move`)
      return reason ? `${address}: ${reason}` : []
    })
  }

  private async write(key: string, isDelete = false): Promise<void> {
    const { client, allowed } = this
    const value = isDelete ? undefined : ++this.writes
    await (isDelete ? client.del(key) : client.set(key, value)).then(
      () => allowed.set(key, [value]),
      () => allowed.set(key, [...(allowed.get(key) ?? [undefined]), value]),
    )
  }

  private async read(key: string): Promise<void> {
    await this.client.get(key).then(
      (value) => this.judge(key, value),
      () => {},
    )
  }

  private async increment(): Promise<void> {
    const { sum } = this
    sum.most += 1
    const next = await this.client.increment('sum').catch(() => undefined)
    if (next === undefined) return
    if (next <= sum.least || next > sum.most) this.broken.push(`sum ${next} after ${sum.least}`)
    sum.least = next
  }

  private judge(key: string, value: unknown): void {
    const allowed = this.allowed.get(key)!
    if (!allowed.includes(value)) this.broken.push(`${key} is ${value}, not one of ${allowed}`)
  }
}
