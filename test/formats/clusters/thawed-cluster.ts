import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import { parseAddress } from '@cassiopeia/protocol'
import type { NodeOptions, SimulatedCluster } from '@cassiopeia/server'
import { readIdentity } from '../../../packages/kv/src/cluster/topology/node-identity'
import { LaneCluster } from '../../../packages/kv/test/lanes/lane-cluster'
import { RespClient } from '../../../packages/redis/test/resp-client'
import { httpCall } from '../../sim/files/http-call'
import { IS_DEEP } from '../../tiers'
import { thaw } from '../frozen'
import { expectContents, type Reach, type Reader } from './contents'
import { type FrozenCluster, readCluster, SECRET } from './frozen-clusters'

const FOUNDERS = 3
/** How long the operator takes to replace the programs. */
const DOWNTIME_MS = 5_000
/** Whatever a test waits for happens within this much virtual time. */
export const LIMIT_MS = 300_000

/** Simulated machines with the addresses and the files of a frozen cluster. */
export class ThawedCluster {
  readonly frozen: FrozenCluster
  readonly lanes: LaneCluster
  readonly cluster: SimulatedCluster

  /** Starts no node. */
  constructor(name: string, seed: string | number = name) {
    this.frozen = readCluster(name)
    const { nodes, cores, frozenAtMs } = this.frozen
    this.lanes = new LaneCluster({
      seed,
      epochMs: frozenAtMs + DOWNTIME_MS,
      cores: Array(FOUNDERS).fill(cores),
      hostOf: (machine) => parseAddress(nodes[machine]!.address).host,
      // Comparisons in the background would take most of the gate's time.
      node: { secret: SECRET, antiEntropy: IS_DEEP },
    })
    this.cluster = this.lanes.cluster
    for (const [machine, { files }] of nodes.entries()) {
      if (machine >= FOUNDERS) this.lanes.addMachine(cores)
      for (const [path, bytes] of thaw(files)) {
        const [, lane = 0, inLane] = /^(?:lanes\/(\d+)\/)?(.*)$/.exec(path)!
        const { disk } = this.cluster.machine(this.lanes.indexOf(machine, Number(lane)))
        disk.put(`/data/${inLane}`, bytes)
      }
    }
  }

  get machines(): number[] {
    return [...this.frozen.nodes.keys()]
  }

  /** Starts the lanes of these machines. Resolves when all serve, and needs virtual time. */
  async launch(machines: readonly number[], changes: Partial<NodeOptions> = {}): Promise<void> {
    const { lanes, cluster } = this
    // A machine has the id of its first lane. Its supervisor reads that id for the others.
    for (const [at, machine] of lanes.machines.entries()) {
      if (!machine.hasSupervisor || machine.id !== undefined) continue
      const { disk } = cluster.machine(lanes.indexOf(at)).ports
      machine.id = (await readIdentity(disk, '/data'))!.nodeId
    }
    const lanesOf = (machine: number) => [...lanes.machines[machine]!.nodes.keys()]
    await Promise.all(
      machines.flatMap((at) => lanesOf(at).map((lane) => lanes.startLane(at, lane, changes))),
    )
  }

  /** Starts machines, and returns the virtual milliseconds until all of them serve. */
  async start(machines = this.machines, changes?: Partial<NodeOptions>): Promise<number> {
    const { cluster } = this
    const startedMs = cluster.simulation.nowMs
    await cluster.run(this.launch(machines, changes), LIMIT_MS)
    const tookMs = cluster.simulation.nowMs - startedMs
    await cluster.run(this.lanes.connected(), LIMIT_MS)
    return tookMs
  }

  /** Returns root's client. */
  async client(options: ClientOptions = {}): Promise<CassioClient> {
    return (await readerOf(this.cluster, options)).client
  }

  /** Checks all that the release has written, by reads at ALL unless `options` say otherwise. */
  async expectContents(reach: Reach, options: ClientOptions = {}): Promise<void> {
    const reader = await readerOf(this.cluster, { consistency: 'ALL', ...options })
    await this.cluster.run(() => expectContents(reader, this.frozen.records, reach), LIMIT_MS)
    expect(this.cluster.fatalErrors).toEqual([])
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster.close()
  }
}

/** Connects to a simulated cluster that has `SECRET`. The clients end with the simulation. */
export async function readerOf(
  cluster: SimulatedCluster,
  options: ClientOptions = {},
): Promise<Reader> {
  const running = [...cluster.contactPoints.keys()].filter((node) => cluster.isRunning(node))
  const contactPoints = running.map((node) => cluster.contactPoints[node]!)
  const ca = await cluster.run(cluster.ca())
  const logIn = async (login: ClientOptions) => {
    const client = new CassioClient({ contactPoints, ports: cluster.clientPorts(), ...login })
    await client.connect()
    return client
  }
  const redis = await RespClient.dial(cluster, running[0])
  await cluster.run(redis.ask('AUTH', SECRET))
  return {
    client: await cluster.run(logIn({ secret: SECRET, ...options })),
    logIn: (login) => logIn({ tls: { ca }, ...login }),
    async redis(command) {
      const answer = await redis.ask(...command)
      if (answer instanceof Error) throw answer
      return answer
    },
    http: (call) => httpCall(cluster.clientPorts(), contactPoints[0]!, call),
    sleep: (ms) => cluster.simulation.sleep(ms),
  }
}
