import type { CassioClient } from '@cassiopeia/client'
import { partitionOfKey } from '@cassiopeia/placement'
import { cellKey, isSerial, ReplicaOutcome } from '@cassiopeia/protocol'
import type { SimulatedCluster } from '@cassiopeia/server'
import { RespClient } from '../../../../../redis/test/resp-client'
import { askReplica, Step, StepKind, stepWith } from '../../../../src/replication/paxos/steps/step'
import type { LocalReplica } from '../../../../src/replication/replica/local-replica'
import { connectClient, withCluster } from '../../../node/support'
import { partsOf } from '../../transactions/internals'

/** One way between two datacenters. */
export const LATENCY_MS = 40
const LOCAL = Object.freeze({ consistency: 'LOCAL_QUORUM' } as const)

/** A cluster whose home is east. */
export class Scene {
  private names = 0

  constructor(readonly cluster: SimulatedCluster) {}

  /** Returns a function that sends a command to a node, at LOCAL_QUORUM, and runs the cluster. */
  async redis(datacenter: string, index = 0) {
    const client = await this.dial(datacenter, index)
    return (...words: (string | number)[]) => this.cluster.run(client.ask(...words))
  }

  async dial(datacenter: string, index = 0): Promise<RespClient> {
    const { cluster } = this
    const name = this.nameIn(datacenter)
    const client = await RespClient.dial(cluster, cluster.nodesIn(datacenter)[index], name)
    await cluster.run(client.ask('CASSIO.CONSISTENCY', 'LOCAL_QUORUM'))
    return client
  }

  sdk(datacenter: string): Promise<CassioClient> {
    const { cluster } = this
    const contactPoints = cluster.nodesIn(datacenter).map((node) => cluster.contactPoints[node]!)
    const name = this.nameIn(datacenter)
    return connectClient(cluster, { name, contactPoints, datacenter, ...LOCAL })
  }

  /** Returns the result of some work, and how many whole round trips between datacenters it took. */
  async trips<Result>(work: () => Promise<Result>): Promise<[Result, number]> {
    const nowMs = (): number => partsOf(this.cluster, 0).time.refresh()
    const beganMs = nowMs()
    const result = await this.cluster.run(work)
    return [result, Math.round((nowMs() - beganMs) / (2 * LATENCY_MS))]
  }

  private nameIn(datacenter: string): string {
    const name = `client-${this.names++}`
    this.cluster.clientPorts(name, datacenter)
    return name
  }
}

export function withScene(
  body: (scene: Scene, cluster: SimulatedCluster) => Promise<void>,
  options: Parameters<typeof withCluster>[0] = {},
): Promise<unknown> {
  const layout = { seed: 1, datacenters: { east: 3, west: 3 }, latencyMs: LATENCY_MS, ...options }
  const node = { partitionBits: 10, home: layout.datacenters && 'east', ...options.node }
  return withCluster({ ...layout, node }, (cluster) => body(new Scene(cluster), cluster))
}

/** The replicas of a datacenter get no plain cells, as if these were still on their way. */
export function losePlain(cluster: SimulatedCluster, datacenter: string): void {
  for (const node of cluster.nodesIn(datacenter)) {
    const local: LocalReplica = partsOf(cluster, node).local
    const write = local.write.bind(local)
    local.write = (mode, cell, at, ...rest) =>
      isSerial(cell, at) ? write(mode, cell, at, ...rest) : ReplicaOutcome.overloaded
  }
}

/** Decided cells leave the home only with answers. */
export function loseDecided(cluster: SimulatedCluster): void {
  cluster.contactPoints.forEach((_, node) => {
    partsOf(cluster, node).serial.home.spreader.add = () => {}
  })
}

/** Gives a decided cell to one replica. */
export function acceptIn(cluster: SimulatedCluster, node: number, cell: Buffer): Promise<unknown> {
  const { map, table } = cluster.node(node).context.view
  const partition = partitionOfKey(cellKey(cell, 0), table.partitionBits)
  const accept = stepWith(StepKind.accept, { epoch: map.epoch, partition }, cell)
  return askReplica(partsOf(cluster, node).serial.steps, accept)
}

/** Returns the cell that each of these nodes has of a key. */
export function cellsIn(
  cluster: SimulatedCluster,
  name: string,
  nodes = cluster.contactPoints.map((_, node) => node),
): Promise<(Buffer | undefined)[]> {
  const key = Buffer.from(name)
  const cellOf = async (node: number) => {
    const { map, table } = cluster.node(node).context.view
    const look = new Step(StepKind.look, map.epoch, partitionOfKey(key, table.partitionBits), key)
    return (await askReplica(partsOf(cluster, node).serial.steps, look)).cell
  }
  return cluster.run(Promise.all(nodes.map(cellOf)))
}
