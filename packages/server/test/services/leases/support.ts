import { CassioClient, type ClientOptions } from '@cassiopeia/client'
import type { SimulatedCluster } from '../../../src'

/** Also fits the type of the built package, which tests outside this one see. */
interface Reporting extends Pick<SimulatedCluster, 'contactPoints' | 'isRunning'> {
  node(index: number): { readonly reports: { metrics(): string } }
}

/** Connects a client in a simulated process with this name. */
export async function connect(
  cluster: SimulatedCluster,
  program: string,
  options: ClientOptions = {},
): Promise<CassioClient> {
  const { contactPoints } = cluster
  const client = new CassioClient({
    contactPoints,
    ports: cluster.clientPorts(program, options.datacenter),
    ...options,
  })
  await cluster.run(client.connect())
  return client
}

export function kill({ simulation }: SimulatedCluster, program: string): void {
  simulation.processes.find(({ name }) => name === program)!.kill()
}

/** @returns the keys as latin1, sorted. */
export function keysIn(
  cluster: SimulatedCluster,
  client: Pick<CassioClient, 'keys'>,
  prefix: Buffer = Buffer.alloc(0),
): Promise<string[]> {
  return cluster.run(async () => {
    const keys: string[] = []
    for await (const key of client.keys({ prefix, keyEncoding: 'buffer' })) {
      keys.push(key.toString('latin1'))
    }
    return keys.sort()
  })
}

/** The sum of a series over the running nodes. */
export function metricOf(cluster: SimulatedCluster, series: string): number {
  const values = cluster.contactPoints.map((_, index) => valueAt(cluster, index, series) ?? 0)
  return values.reduce((sum, value) => sum + value)
}

/** The index of the node whose keeper leads; -1 if there is none. */
export function leaderOf(cluster: Reporting): number {
  return cluster.contactPoints.findIndex(
    (_, index) => valueAt(cluster, index, 'cassiopeia_leases_held') !== undefined,
  )
}

function valueAt(cluster: Reporting, index: number, series: string): number | undefined {
  if (!cluster.isRunning(index)) return undefined
  const lines = cluster.node(index).reports.metrics().split('\n')
  const line = lines.find((each) => each.startsWith(`${series} `))
  return line === undefined ? undefined : Number(line.slice(series.length))
}
