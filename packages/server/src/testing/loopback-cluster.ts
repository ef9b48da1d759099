import {
  emitWarning,
  type Logger,
  nodePortsWithHttp,
  type Ports,
  silentLogger,
  temporaryDirectory,
  UnsyncedDisk,
} from '@cassiopeia/env'
import { cassandraAddresses, type Node, type NodeOptions } from '@cassiopeia/kv'
import { CassioError, formatAddress, hideFields } from '@cassiopeia/protocol'
import { startNode } from '../layers/start-node'
import { clusterCa } from './cluster-ca'
import { type ClusterLayout, NodeSites } from './cluster-layout'
import type { ClusterOptions } from './cluster-options'
import { checkNodeOptions } from './cluster-options'
import { MemberChanges } from './member-changes'
import { until } from './until'

/** The most attempts to start a cluster. Another process may take a chosen port first. */
const ATTEMPTS_MAX = 5

/** Real nodes on loopback, all in this process. Created by `startCluster`. */
export class LoopbackCluster {
  private readonly nodes: (Node | undefined)[] = []
  /** The addresses of all nodes, HOST:PORT, by index. */
  readonly contactPoints: readonly string[]
  /** Changes the cluster's members. `add`, `drain`, `remove` and `replace` are shortcuts to it. */
  readonly members: MemberChanges

  private constructor(
    private readonly founders: readonly string[],
    private readonly options: Partial<NodeOptions>,
    private readonly sites: NodeSites,
    private readonly directory: { readonly path: string; remove(): Promise<void> },
    private readonly ports: Ports,
  ) {
    hideFields<LoopbackCluster>(this, ['contactPoints'])
    this.contactPoints = [...founders]
    this.members = new MemberChanges({
      contactPoints: this.contactPoints,
      node: (index) => this.node(index),
      isRunning: (index) => this.nodes[index] !== undefined,
      startNewcomer: (changes) => this.startNewcomer(changes),
      end: async (index) => {
        if (this.nodes[index] !== undefined) await this.stop(index)
      },
    })
  }

  static start(count: number, options: Partial<NodeOptions>): Promise<LoopbackCluster> {
    return LoopbackCluster.startIn({ options, datacenters: Array(count).fill(undefined) })
  }

  /** @internal */
  static async startIn(layout: ClusterLayout): Promise<LoopbackCluster> {
    const ports = { ...nodePortsWithHttp({ logger: silentLogger }), disk: new UnsyncedDisk() }
    for (let attempt = 1; ; attempt += 1) {
      const directory = await temporaryDirectory('cassiopeia')
      const addresses = await newAddresses(layout.datacenters.length, [], layout.options, ports)
      const sites = new NodeSites(layout)
      const cluster = new LoopbackCluster(addresses, layout.options, sites, directory, ports)
      try {
        const starts = addresses.map((_, at) => cluster.startNode(at, { foundImmediately: true }))
        // If one start fails, `close` must also find the nodes that start after the failure.
        await Promise.allSettled(starts)
        const nodes = await Promise.all(starts)
        await Promise.all(nodes.map((node) => node.formed))
        await cluster.whenConnected()
        return cluster
      } catch (error) {
        await cluster.close()
        const isTaken = (error as CassioError).code === 'CASSIO_ADDRESS_IN_USE'
        if (!isTaken || layout.options.cassandra || attempt === ATTEMPTS_MAX) throw error
      }
    }
  }

  /**
   * Returns a running node.
   * @throws CassioError CASSIO_CLOSED if the node is stopped.
   */
  node(index: number): Node {
    const node = this.nodes[index]
    if (node === undefined) throw new CassioError('CASSIO_CLOSED', `node ${index} is stopped`)
    return node
  }

  /** The indexes of the nodes in a datacenter. */
  nodesIn(datacenter: string): number[] {
    return this.sites.nodesIn(datacenter)
  }

  /** The certificate of the CA that is derived from the secret, for a client's `tls: { ca }`. */
  ca(): Promise<string> {
    return clusterCa(this.options, this.ports.network)
  }

  /** Stops a node cleanly. Its data stays. */
  async stop(index: number): Promise<void> {
    const node = this.node(index)
    this.nodes[index] = undefined
    await node.close()
  }

  /**
   * Starts a stopped node with its data. Resolves when all running nodes see each other.
   * @param changes Options for this node, which override those of all nodes.
   */
  async restart(index: number, changes: ClusterOptions['node'] = {}): Promise<void> {
    checkNodeOptions(changes)
    const node = await this.startNode(index, changes)
    await node.formed
    await this.whenConnected()
  }

  /**
   * Adds a node. Resolves with its index once it has its share of the data.
   * @param changes Options for this node, which override those of all nodes.
   */
  add(changes: ClusterOptions['node'] = {}): Promise<number> {
    return this.members.add(changes)
  }

  /** Moves a node's data to the others, and removes the node. Resolves when it has stopped. */
  drain(index: number): Promise<void> {
    return this.members.drain(index)
  }

  /**
   * Ends a node immediately and for good. Resolves when the other nodes have its share of the data.
   */
  remove(index: number): Promise<void> {
    return this.members.remove(index)
  }

  /**
   * Ends a node immediately and for good, and replaces it by a new one.
   * @returns the index of the new node.
   */
  replace(index: number, changes: ClusterOptions['node'] = {}): Promise<number> {
    return this.members.replace(index, changes)
  }

  private async startNewcomer(changes: ClusterOptions['node']): Promise<number> {
    const [address] = await newAddresses(1, this.contactPoints, this.options, this.ports)
    // A concurrent call may have chosen the same address.
    if (this.contactPoints.includes(address!)) return this.startNewcomer(changes)
    const index = this.contactPoints.length
    ;(this.contactPoints as string[]).push(address!)
    const node = await this.startNode(index, changes)
    await node.formed
    await this.whenConnected()
    return index
  }

  /** Stops all nodes and removes their data. May be called twice. */
  async close(): Promise<void> {
    const running = this.nodes.splice(0)
    await Promise.all(running.map((node) => node?.close()))
    await this.directory.remove()
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  private whenConnected(): Promise<void> {
    const running = this.nodes.filter((node) => node !== undefined)
    const addresses = running.map((node) => node.address)
    return until(this.ports.timers, () => running.every((node) => node.sees(addresses)))
  }

  private async startNode(index: number, changes: Partial<NodeOptions> = {}): Promise<Node> {
    const node = await startNode({
      nodesOnMachine: this.contactPoints.length,
      ...this.options,
      ...this.sites.place(index, changes),
      listen: this.contactPoints[index]!,
      ...(index < this.founders.length ? { members: this.founders } : { join: this.founders }),
      dataDirectory: `${this.directory.path}/${index}`,
      ports: { ...this.ports, logger: quietLogger() },
      onFatal: () => {
        this.nodes[index] = undefined
      },
    })
    this.nodes[index] = node
    return node
  }
}

async function newAddresses(
  count: number,
  taken: readonly string[],
  { cassandra }: Partial<NodeOptions>,
  { network }: Ports,
): Promise<string[]> {
  if (cassandra) return cassandraAddresses(count, taken, network, emitWarning)
  const host = '127.0.0.1'
  const listeners = await Promise.all(
    Array.from({ length: count }, () => network.listen({ host, port: 0 }, (one) => one.destroy())),
  )
  await Promise.all(listeners.map((listener) => listener.close()))
  return listeners.map((listener) => formatAddress(listener.address))
}

/** A silent logger that still has a level, so that a tested program may call `logLevel`. */
function quietLogger(): Logger {
  const levelControl = { usual: 'silent', level: 'silent' } as const
  const logger: Logger = { ...silentLogger, levelControl: { ...levelControl }, child: () => logger }
  return logger
}
