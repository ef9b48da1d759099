import {
  type Ports,
  type ProcessorCost,
  type SimProcess,
  Simulation,
  type SimulationOptions,
} from '@cassiopeia/env'
import type { Counters, Node, NodeOptions } from '@cassiopeia/kv'
import { CassioError, hideFields } from '@cassiopeia/protocol'
import { startNode } from '../layers/start-node'
import { clusterCa } from './cluster-ca'
import { type ClusterLayout, NodeSites } from './cluster-layout'
import type { ClusterOptions } from './cluster-options'
import { checkNodeOptions } from './cluster-options'
import { LongLinks } from './long-links'
import { LoopbackBridge } from './loopback-bridge'
import { MemberChanges } from './member-changes'
import { Skipper } from './skipper'
import { until } from './until'

const PORT = 9000

/** Nodes on simulated machines, one on each. Created by `startCluster`. */
export class SimulatedCluster {
  /** The simulation itself: faults of links and disks, the trace, further processes. */
  readonly simulation: Simulation
  /** The addresses of all nodes, HOST:PORT, by index. */
  readonly contactPoints: readonly string[]
  /** Changes the cluster's members. `add`, `drain`, `remove` and `replace` are shortcuts to it. */
  readonly members: MemberChanges
  private readonly founders: string[]
  private readonly machines: SimProcess[]
  private readonly nodes: (Node | undefined)[] = []
  /** The errors with which nodes have stopped by themselves. */
  readonly fatalErrors: CassioError[] = []
  private readonly options: Partial<NodeOptions>
  private readonly sites: NodeSites
  private readonly longLinks: LongLinks
  private readonly skipper: Skipper
  private bridge: LoopbackBridge | undefined

  private constructor(layout: ClusterLayout, world: SimulationOptions, latencyMs: number) {
    hideFields<SimulatedCluster>(this, ['contactPoints', 'fatalErrors'])
    this.simulation = new Simulation(world)
    this.skipper = new Skipper(this.simulation)
    this.options = layout.options
    this.sites = new NodeSites(layout)
    this.longLinks = new LongLinks(this.simulation, latencyMs)
    // The machines' host names exist only in the simulation, so a client that was not given
    // `clientPorts` cannot reach a real cluster by mistake.
    this.machines = layout.datacenters.map((_, index) => this.newMachine(index))
    this.founders = this.machines.map(addressOf)
    this.contactPoints = [...this.founders]
    this.members = new MemberChanges({
      contactPoints: this.contactPoints,
      node: (index) => this.node(index),
      isRunning: (index) => this.isRunning(index),
      startNewcomer: (changes) => this.startNewcomer(changes),
      end: (index) => {
        if (this.isRunning(index)) this.kill(index)
      },
    })
  }

  static start(
    count: number,
    options: Partial<NodeOptions>,
    world: SimulationOptions,
  ): Promise<SimulatedCluster> {
    return SimulatedCluster.startIn(
      { options, datacenters: Array(count).fill(undefined) },
      world,
      0,
    )
  }

  /** @internal */
  static async startIn(
    layout: ClusterLayout,
    world: SimulationOptions,
    latencyMs: number,
  ): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster(layout, world, latencyMs)
    await cluster.run(async () => {
      const nodes = await Promise.all(
        cluster.machines.map((machine, index) =>
          cluster.startNode(index, machine.ports, { foundImmediately: true }),
        ),
      )
      await Promise.all(nodes.map((node) => node.formed))
      await until(nodes[0]!.timers, () => nodes.every((node) => node.sees(cluster.contactPoints)))
    })
    return cluster
  }

  /**
   * Returns a running node.
   * @throws CassioError CASSIO_CLOSED if the node is not running.
   */
  node(index: number): Node {
    const node = this.nodes[index]
    if (node === undefined) throw new CassioError('CASSIO_CLOSED', `node ${index} does not run`)
    return node
  }

  /** The indexes of the nodes in a datacenter. */
  nodesIn(datacenter: string): number[] {
    return this.sites.nodesIn(datacenter)
  }

  /** The certificate of the CA that is derived from the secret, for a client's `tls: { ca }`. */
  ca(): Promise<string> {
    return clusterCa(this.options, this.machine(0).ports.network)
  }

  /** Whether a node has been started, and has not stopped or been killed since. */
  isRunning(index: number): boolean {
    return this.machine(index).alive && this.nodes[index] !== undefined
  }

  /**
   * Returns the simulated I/O for a client on its own machine: `new CassioClient({ ports, … })`.
   * @param datacenter The machine's. By default the machine is near all nodes, and never cut off.
   */
  clientPorts(name = 'client', datacenter?: string): Ports {
    if (datacenter !== undefined) this.longLinks.place(name, datacenter)
    const known = this.simulation.processes.find((process) => process.name === name)
    const machine = known ?? this.simulation.process(name)
    const onStandstill = (listener: (error: Error) => void) =>
      this.simulation.onStandstill(() => listener(standstillError()))
    return { ...machine.ports, onStandstill, skips: this.skipper.portOf(machine) }
  }

  /**
   * Gives each node a real port on loopback, for clients that cannot use `clientPorts`: drivers of
   * CQL, Redis and HTTP, without TLS. Await their requests outside of `run`. While such a client is
   * connected, virtual time passes by itself, as fast as real time, and no seed replays the test.
   * @returns the addresses, HOST:PORT, by index.
   */
  listen(): Promise<string[]> {
    this.bridge ??= new LoopbackBridge(this.simulation, this.clientPorts('loopback'))
    return this.bridge.listen(this.contactPoints)
  }

  /** Lets `ms` of virtual time pass, with all the background work of that time. */
  advance(ms: number): Promise<void> {
    return this.withoutSteps(this.simulation.advance(ms))
  }

  /**
   * Lets `ms` pass, at a cost that does not grow beyond that of 30 s. Values expire, and so do
   * the locks and leases of dead holders. Live clients with `clientPorts` keep theirs.
   * @throws RangeError if `ms` is negative, or more than 1,000 years.
   */
  skip(ms: number): Promise<void> {
    return this.withoutSteps(this.skipper.skip(ms))
  }

  /**
   * Lets virtual time pass until `work` settles, and returns its result or throws its error.
   * @param limitMs After this much virtual time, `work` counts as stuck. Default: one hour.
   */
  run<T>(work: Promise<T> | (() => Promise<T>), limitMs?: number): Promise<T> {
    return this.simulation.run(work, limitMs === undefined ? {} : { limitMs })
  }

  /** Cuts every link between nodes of different groups. Clients can be given by name. */
  partition(groups: readonly (readonly (number | string)[])[]): void {
    this.simulation.partition(groups.map((group) => group.map((each) => this.nameOf(each))))
  }

  /**
   * Cuts the links between a datacenter and all others, until `heal`.
   * @param direction With 'out' or 'in', only messages that leave or enter it are held up.
   */
  cutDatacenter(datacenter: string, direction: 'both' | 'out' | 'in' = 'both'): void {
    this.sites.nodesIn(datacenter)
    this.longLinks.cut(datacenter, direction)
  }

  /** How many bytes have been sent from one datacenter to another; by default between any two. */
  bytesBetween(from?: string, to?: string): number {
    return this.longLinks.bytesSent(from, to)
  }

  /** Restores all links. */
  heal(): void {
    this.simulation.heal()
  }

  /** Kills a node, like `kill -9`. Everything that was written is kept by the operating system. */
  kill(index: number): void {
    this.machine(index).kill()
    this.nodes[index] = undefined
  }

  /** Cuts a machine's power. Data that was not synced may be lost or incomplete. */
  powerCut(index: number): void {
    this.machine(index).powerCut()
    this.nodes[index] = undefined
  }

  /**
   * Starts a node with its old disk, after killing it if it runs. Resolves when the node serves
   * requests; the other nodes may need some more time to reach it. Needs virtual time, so call it
   * in `run`.
   * @param changes Options for this node, which override those of all nodes.
   */
  async restart(index: number, changes: ClusterOptions['node'] = {}): Promise<void> {
    checkNodeOptions(changes)
    this.kill(index)
    return new Promise((resolve, reject) => {
      const stopWatching = this.simulation.onStandstill(() => reject(standstillError()))
      this.startNode(index, this.machine(index).restart(), changes)
        .then((node) => node.formed)
        .then(() => resolve(), reject)
        .finally(stopWatching)
    })
  }

  /**
   * Adds a node. Resolves with its index once it has its share of the data. Like all changes of
   * members this needs virtual time, so call it in `run`.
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

  /** Starts another node, which joins without data. @returns its index. */
  async startNewcomer(changes: ClusterOptions['node'] = {}): Promise<number> {
    const index = this.machines.length
    const machine = this.newMachine(index)
    this.machines.push(machine)
    ;(this.contactPoints as string[]).push(addressOf(machine))
    const node = await this.startNode(index, machine.ports, changes)
    await node.formed
    const running = this.contactPoints.filter((_, each) => this.isRunning(each))
    await until(node.timers, () => node.sees(running))
    return index
  }

  /**
   * Gives a node another port, or the address of another node, from its next `restart` on. A
   * founding node's new port also goes into the `members` option of nodes that start later.
   */
  readdress(index: number, to: number | string): void {
    const address = typeof to === 'string' ? to : `${this.machine(index).host}:${to}`
    ;(this.contactPoints as string[])[index] = address
    if (typeof to === 'number' && index < this.founders.length) this.founders[index] = address
  }

  /** Pauses a node, like SIGSTOP. */
  pause(index: number): void {
    this.machine(index).pause()
  }

  /** Lets a paused node continue, like SIGCONT. */
  resume(index: number): void {
    this.machine(index).resume()
  }

  /**
   * Puts all machines to sleep until `wake`, those of the clients too, as when a laptop's lid is
   * closed. Let virtual time pass before you call `wake`.
   * @param clocks Which clocks count the sleep: 'both' (wall and monotonic), as on macOS and
   * Windows, or only 'wall', as on Linux.
   */
  suspend(clocks: 'both' | 'wall' = 'both'): void {
    this.simulation.suspend(clocks)
  }

  /** Ends the sleep of all machines. */
  wake(): void {
    this.simulation.wake()
  }

  /**
   * Gives a node a slow processor, also after restarts: its work takes virtual time, about `factor`
   * times as much as on a real machine. With 0, the default, work takes no time.
   */
  slowDown(index: number, factor: number): void {
    this.machine(index).setProcessor(factor === 0 ? undefined : processorCost(factor))
  }

  /** Moves a node's wall clock by `ms`, forwards or back. The skew survives restarts. */
  skewClock(index: number, ms: number): void {
    this.machine(index).skewClock(ms)
  }

  /** Returns a node's machine, for faults of its disk and for its log lines. */
  machine(index: number): SimProcess {
    const machine = this.machines[index]
    if (machine === undefined) throw new RangeError(`there is no node ${index}`)
    return machine
  }

  /** Stops all running nodes, also paused ones. */
  async close(): Promise<void> {
    const running = this.nodes.splice(0)
    for (const machine of this.machines) if (machine.alive) machine.resume()
    await this.run(Promise.all(running.map((node) => node?.close())))
    if (this.bridge !== undefined) await this.bridge.close()
  }

  /** Calls `close`, for `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  private withoutSteps(advancing: Promise<void>): Promise<void> {
    this.bridge?.pauseFor(advancing)
    return advancing
  }

  private newMachine(index: number): SimProcess {
    return this.simulation.process(`node-${index}`, { host: `${index + 1}.invalid` })
  }

  private async startNode(
    index: number,
    ports: Ports,
    changes: Partial<NodeOptions> = {},
  ): Promise<Node> {
    const own = this.sites.place(index, changes)
    this.longLinks.place(this.nameOf(index), own.datacenter ?? 'dc1')
    const node = await startNode({
      ...this.options,
      ...own,
      listen: this.contactPoints[index]!,
      ...(index < this.founders.length ? { members: this.founders } : { join: this.founders }),
      dataDirectory: '/data',
      ports: { ...ports, skips: this.skipper.portOf(this.machine(index)) },
      onFatal: (error) => {
        this.fatalErrors.push(error)
        this.nodes[index] = undefined
      },
    })
    this.nodes[index] = node
    this.machine(index).countSteps(() => stepsOf(node.counters))
    return node
  }

  private nameOf(node: number | string): string {
    return typeof node === 'number' ? this.machine(node).name : node
  }
}

function addressOf({ host }: SimProcess): string {
  return `${host}:${PORT}`
}

function standstillError(): Error {
  return new Error(
    'the simulated cluster stands still: its time passes only in cluster.run(…) and cluster.advance(…), ' +
      'so what waits for it must happen inside run, as in: await cluster.run(client.get(key))',
  )
}

/** Rough costs of a node's work on a processor that is `factor` times slower than a real one. */
function processorCost(factor: number): ProcessorCost {
  return { eventMs: 0.01 * factor, kibMs: 0.002 * factor, stepMs: 0.001 * factor }
}

/** The node's work so far, in steps of processor cost. A refused request counts as one step. */
function stepsOf(counters: Counters): number {
  const { requests, reads, writes, cellsTaken, serialReads, serialWrites } = counters
  return requests + 4 * (reads + writes) + 3 * cellsTaken + 100 * (serialReads + serialWrites)
}
