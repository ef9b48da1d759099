import type { Address, Ports, SimProcess, SimulationOptions } from '@cassiopeia/env'
import {
  type ClusterMap,
  formatAddress,
  laneAddress,
  machineOf,
  parseAddress,
} from '@cassiopeia/protocol'
import { type Node, type NodeOptions, startNode } from '@cassiopeia/server'
import { SimulatedCluster } from '../../../server/src/testing/simulated-cluster'

/** A lane gets the connections to its machine's port this far above its own port. */
const PASSED_PORT_OFFSET = 1_000
const POLL_MS = 50

export interface LaneClusterOptions extends Partial<SimulationOptions> {
  /** The cores of each founding machine. A machine with 1 is a plain node. */
  readonly cores: readonly number[]
  readonly node?: Partial<NodeOptions>
  readonly hostOf?: (machine: number) => string
  /** Further options by machine, such as its rack. */
  readonly optionsOf?: (machine: number) => Partial<NodeOptions>
}

export interface SimMachine {
  address: string
  cores: number
  hasSupervisor: boolean
  /** Known once its lane 0 has formed. */
  id?: string | undefined
  /** By lane: the index of its node in the `SimulatedCluster`. */
  readonly nodes: number[]
  options: Partial<NodeOptions>
  /** Whether a firewall lets other hosts reach only the machine's port. */
  isFirewalled?: boolean
  /** The number of connections to the machine's port so far. */
  passed: number
}

interface ClusterInside {
  readonly machines: SimProcess[]
  readonly contactPoints: string[]
  readonly nodes: (Node | undefined)[]
  readonly simulation: {
    readonly fabric: { dial(owner: SimProcess['life'], to: Address, handlers: unknown): unknown }
  }
}

/**
 * Simulated machines with lanes. Each lane is a node of `cluster`; the first nodes are the lanes 0
 * of the founders. A machine's port passes connections to its lanes in turn, with `isPassed`.
 * Its lanes share the disk's space, and the wall clock of lane 0.
 * Call the asynchronous methods in `cluster.run`, except the static ones.
 *
 * @example
 * await using lanes = await LaneCluster.start({ cores: [2, 2, 1] })
 * await lanes.cluster.run(lanes.restart(2, 4).then(() => lanes.add(2)))
 */
export class LaneCluster {
  readonly cluster: SimulatedCluster
  readonly machines: SimMachine[] = []
  private readonly inside: ClusterInside

  /** Starts nothing. */
  constructor(private readonly options: LaneClusterOptions) {
    const { cores, node = {}, optionsOf: _, hostOf, ...world } = options
    const layout = { options: node, datacenters: [] }
    this.cluster = Reflect.construct(SimulatedCluster, [
      layout,
      { seed: 1, virtualTimers: true, ...world },
      0,
    ])
    this.inside = this.cluster as unknown as ClusterInside
    const members = cores.map((_, machine) => addressOf(machine, hostOf))
    for (const each of cores) this.addMachine(each, { members })
    const { fabric } = this.inside.simulation
    const dial = fabric.dial.bind(fabric)
    fabric.dial = (owner, to, handlers) => dial(owner, this.route(owner, to), handlers)
  }

  /** Founds a cluster, and starts only the lanes 0. */
  static async found(options: LaneClusterOptions): Promise<LaneCluster> {
    const lanes = new LaneCluster(options)
    const starts = lanes.machines.map((_, at) => lanes.startLane(at, 0, { foundImmediately: true }))
    await lanes.cluster.run(
      Promise.all(starts).then(() => lanes.connected()),
      60_000,
    )
    return lanes
  }

  /** Founds a cluster, and waits until all lanes have their shares. */
  static async start(options: LaneClusterOptions): Promise<LaneCluster> {
    const lanes = await LaneCluster.found(options)
    const starts = lanes.machines.map((_, machine) => lanes.startOtherLanes(machine))
    await lanes.cluster.run(
      Promise.all(starts).then(() => lanes.settled()),
      120_000,
    )
    return lanes
  }

  /** The addresses of the machines. */
  get contactPoints(): string[] {
    return this.machines.map(({ address }) => address)
  }

  /** The newest map of any running lane. */
  get map(): ClusterMap {
    const [newest] = this.running.sort((a, b) => b.epoch - a.epoch)
    return newest!.coordinator.shared.view!.map
  }

  node(machine: number, lane = 0): Node {
    return this.cluster.node(this.indexOf(machine, lane))
  }

  /** The index of a lane in `cluster`. A new lane gets its process and directory here. */
  indexOf(machine: number, lane = 0): number {
    const { nodes, address } = this.machines[machine]!
    const { machines: processes, contactPoints } = this.inside
    if (nodes[lane] === undefined) {
      nodes[lane] = processes.length
      const { host } = parseAddress(address)
      processes.push(this.cluster.simulation.process(`node-${processes.length}`, { host }))
      contactPoints.push(laneAddress(address, lane))
      shareSpace(nodes.flatMap((node) => processes[node]!.disk))
    }
    return nodes[lane]
  }

  /** Sets up a machine without starting it. @returns its number. */
  addMachine(cores: number, given: Partial<NodeOptions> = { join: this.contactPoints }): number {
    const machine = this.machines.length
    const options = { ...given, ...this.options.optionsOf?.(machine) }
    const address = addressOf(machine, this.options.hostOf)
    this.machines.push({ address, cores, hasSupervisor: cores > 1, nodes: [], options, passed: 0 })
    this.indexOf(machine)
    return machine
  }

  /** Starts a further machine, which joins without a share. @returns its number. */
  async join(cores: number): Promise<number> {
    const machine = this.addMachine(cores)
    await this.restart(machine)
    return machine
  }

  /** Does `members --add`, and waits for the moves. */
  async add(...machines: number[]): Promise<void> {
    await this.connected()
    await this.cluster.members.begin({ add: machines.map((each) => this.contactPoints[each]!) })
    await this.until(() => this.map.before !== undefined, 1)
    await this.settled()
  }

  kill(machine: number): void {
    for (const node of this.machines[machine]!.nodes) this.cluster.kill(node)
  }

  /** Restarts a machine with `--cores`. Higher lanes start too, unless they have left. */
  async restart(machine: number, cores = this.machines[machine]!.cores): Promise<void> {
    const own = this.machines[machine]!
    const hasLeft = (node: number) =>
      this.cluster
        .machine(node)
        .logLines()
        .some(
          ({ event, fields }) => event === 'the node stops' && fields?.code === 'CASSIO_REFUSED',
        )
    while (own.nodes.length > 1 && hasLeft(own.nodes.at(-1)!)) this.cluster.kill(own.nodes.pop()!)
    this.kill(machine)
    own.cores = cores
    own.hasSupervisor = Math.max(cores, own.nodes.length) > 1
    await Promise.all(own.nodes.map((_, lane) => this.startLane(machine, lane)))
    await this.startOtherLanes(machine)
  }

  /** Starts the lanes that have never run. */
  async startOtherLanes(machine: number): Promise<void> {
    const { cores, nodes } = this.machines[machine]!
    const lanes = [...Array(cores).keys()].slice(nodes.length)
    await Promise.all(lanes.map((lane) => this.startLane(machine, lane)))
  }

  /** Starts one lane, after killing it if it runs. Resolves when it has a map. */
  async startLane(
    machine: number,
    lane: number,
    changes: Partial<NodeOptions> = {},
  ): Promise<void> {
    const { cluster, inside } = this
    const own = this.machines[machine]!
    const { address, cores, hasSupervisor, options } = own
    const index = this.indexOf(machine, lane)
    const seeds = [
      laneAddress(address, 0),
      ...((options.join as string[]) ?? options.members ?? []),
    ]
    cluster.kill(index)
    const ports = withWallClockOf(cluster.machine(own.nodes[0]!), cluster.machine(index).restart())
    inside.contactPoints[index] = hasSupervisor ? laneAddress(address, lane) : address
    const node = await startNode({
      partitionBits: 10,
      ...this.options.node,
      ...options,
      ...(lane > 0 && { members: undefined, found: false, join: seeds }),
      ...(hasSupervisor && { lane: { index: lane, cores, machine: own.id } }),
      ...changes,
      listen: address,
      dataDirectory: '/data',
      ports: hasSupervisor ? withPassedConnections(ports) : ports,
      onFatal: (error) => {
        cluster.fatalErrors.push(error)
        inside.nodes[index] = undefined
      },
    })
    inside.nodes[index] = node
    const { members } = await node.formed
    if (lane === 0) own.id = machineOf(members.find(({ id }) => id === node.nodeId)!)
  }

  /** Waits until all running lanes reach each other, and have a map with their settings. */
  connected(): Promise<void> {
    return this.until(() => {
      const { running, map } = this
      const addresses = running.map(({ address }) => address)
      return running.every((node) => {
        const member = map.members.find(({ id }) => id === node.nodeId)
        const index = this.inside.nodes.indexOf(node)
        const { cores } = this.machines.find(({ nodes }) => nodes.includes(index))!
        const isListed = member?.address === node.address && (member.cores ?? cores) === cores
        return isListed && node.epoch === map.epoch && node.sees(addresses)
      })
    })
  }

  /** Waits until no data moves or is about to. */
  async settled(): Promise<void> {
    await this.until(() => {
      const { before, members } = this.map
      return !before && !members.some((each) => each.awaitsLanes || each.phase === 'draining')
    })
    await this.connected()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.close()
  }

  private get running(): Node[] {
    return this.inside.nodes.flatMap((node) => node ?? [])
  }

  private async until(isSo: () => boolean, everyMs = POLL_MS): Promise<void> {
    while (!isSo()) await this.cluster.simulation.sleep(everyMs)
  }

  /** Plays the supervisor's and the firewall's part in a dial. */
  private route(owner: SimProcess['life'], to: Address): Address {
    const { cluster, inside } = this
    const machine = this.machines.find(({ address }) => parseAddress(address).host === to.host)
    if (machine?.hasSupervisor !== true) return to
    const { nodes, address } = machine
    if (formatAddress(to) !== address) {
      const isLocal = nodes.some((node) => cluster.machine(node).life === owner)
      return machine.isFirewalled && !isLocal ? { ...to, port: 1 } : to
    }
    const serving = nodes.filter(
      (node) => inside.nodes[node]?.epoch && !cluster.machine(node).paused,
    )
    const lane = Math.max(0, nodes.indexOf(serving[machine.passed++ % serving.length]!))
    return { ...to, port: to.port + 1 + lane + PASSED_PORT_OFFSET }
  }
}

function addressOf(machine: number, hostOf = (at: number) => `${at + 1}.invalid`): string {
  return `${hostOf(machine)}:9000`
}

function shareSpace(disks: readonly SimProcess['disk'][]): void {
  const plain = Object.getPrototypeOf(disks[0])
  const get = () => disks.reduce((sum, disk) => sum + Reflect.get(plain, 'usedBytes', disk), 0)
  for (const disk of disks) {
    Object.defineProperty(disk, 'usedBytes', { get, configurable: true })
    disk.freeBytes = () => Math.min(...disks.map((each) => plain.freeBytes.call(each)))
  }
}

function withWallClockOf(first: SimProcess, ports: Ports): Ports {
  const wallMs = () => first.ports.clock.wallMs()
  return { ...ports, clock: Object.assign(Object.create(ports.clock), { wallMs }) }
}

function withPassedConnections(ports: Ports): Ports {
  const { network } = ports
  const listen: typeof network.listen = async (address, accept) => {
    const own = await network.listen(address, accept)
    const port = address.port + PASSED_PORT_OFFSET
    const passed = await network.listen({ ...address, port }, (connection) =>
      accept(Object.assign(connection, { isPassed: true })),
    )
    return { address: own.address, close: () => passed.close().then(() => own.close()) }
  }
  return { ...ports, network: Object.assign(Object.create(network), { listen }) }
}
