import { CassioClient } from '@cassiopeia/client'
import { type SimProcess, Simulation } from '@cassiopeia/env'
import type { CassioError, MembersRequest } from '@cassiopeia/protocol'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'

const KEYS = Array.from({ length: 20 }, (_, index) => `order-${index}`)

/** Nodes that all have the same options, as in Kubernetes. The first three are the founders. */
export class Pods {
  readonly simulation: Simulation
  readonly addresses: string[]
  readonly machines: SimProcess[]
  readonly nodes: (Node | undefined)[] = []
  /** The errors with which starts have failed, by pod. */
  readonly failures: (CassioError | undefined)[] = []
  /** The ids of all clusters that a node has formed or joined. */
  readonly clusterIds = new Set<string>()
  /** Whether a node that has left is started again, as `cassio node` does. */
  restartsLeavers = true
  private client!: CassioClient

  private constructor(seed: number, count: number) {
    this.simulation = new Simulation({ seed })
    const hosts = Array.from({ length: count }, (_, index) => `${index + 1}.invalid`)
    this.addresses = hosts.map((host) => `${host}:9000`)
    this.machines = hosts.map((host, index) => this.simulation.process(`pod-${index}`, { host }))
  }

  /** A cluster in which all pods have their share of some keys. */
  static async install(seed: number, count: number): Promise<Pods> {
    const pods = new Pods(seed, count)
    const { simulation, addresses } = pods
    for (const index of addresses.keys()) pods.start(index, { foundImmediately: true })
    await pods.until(() => addresses.every((_, index) => pods.isReady(index)))
    const { ports } = simulation.process('client')
    const client = new CassioClient({ contactPoints: addresses, ports })
    pods.client = client
    await simulation.run(client.connect())
    await simulation.run(Promise.all(KEYS.map((key) => client.set(key, 'paid'))))
    if (count > 3) await pods.change({ add: addresses.slice(3) })
    await pods.untilMoved()
    return pods
  }

  /** Kills the pod if it runs, and begins to start it. */
  start(index: number, more: Partial<NodeOptions> = {}): void {
    this.kill(index)
    this.failures[index] = undefined
    const onFatal = async (): Promise<void> => {
      const node = await starting
      await node.close()
      this.nodes[index] = undefined
      if (node.willRejoin && this.restartsLeavers) {
        this.simulation.at(this.simulation.nowMs + 1, () => this.start(index))
      }
    }
    const starting = startNode({
      members: this.addresses.slice(0, 3),
      join: this.addresses,
      rejoin: true,
      listen: this.addresses[index]!,
      dataDirectory: '/data',
      partitionBits: 10,
      antiEntropy: false,
      ports: this.machines[index]!.restart(),
      onFatal: () => void onFatal(),
      ...more,
    })
    starting.then(
      (node) => {
        this.nodes[index] = node
        node.formed.then(({ clusterId }) => this.clusterIds.add(clusterId)).catch(() => {})
      },
      (error: CassioError) => {
        this.failures[index] = error
      },
    )
  }

  kill(index: number): void {
    if (this.machines[index]!.alive) this.machines[index]!.kill()
    this.nodes[index] = undefined
  }

  loseVolume(index: number): void {
    this.kill(index)
    this.machines[index]!.disk.wipe()
  }

  idOf(index: number): string {
    return this.nodes[index]!.nodeId
  }

  isMember(index: number): boolean {
    return (this.nodes[index]?.epoch ?? 0) > 0
  }

  unreadiness(index: number): string | undefined {
    const node = this.nodes[index]
    return node === undefined ? 'the port is closed' : node.unreadiness('QUORUM')
  }

  isReady(index: number): boolean {
    return this.unreadiness(index) === undefined
  }

  until(isDone: () => boolean): Promise<void> {
    return this.simulation.runUntil(isDone, 120_000)
  }

  /** Begins a change through a pod, once dead nodes no longer count as live. */
  async change(wish: MembersRequest, through = 0): Promise<void> {
    await this.simulation.advance(1_000)
    const node = this.nodes[through]!
    const call = node.onClientCall('members', { action: 'change', wish }, node.nowMs() + 60_000)
    const { epoch } = (await this.simulation.run(call)) as { epoch: number }
    await this.until(() => node.epoch >= epoch)
  }

  untilMoved(): Promise<void> {
    return this.until(() => this.nodes.every((node) => (node?.movement ?? null) === null))
  }

  /** The keys that cannot be read with their value. */
  async lostKeys(): Promise<string[]> {
    const values = await this.simulation.run(this.client.getMany(KEYS))
    return KEYS.filter((_, at) => values[at] !== 'paid')
  }
}
