import { CassioError } from '@cassiopeia/client'
import { Cluster, type ClusterPlan, type NodeProcess, type Secret } from '../integration/processes'
import type { Caller } from '../integration/workload'
import { CLIENT_DEADLINES, type Cleanup, NODE_DEADLINE_FLAGS } from '../integration/world'
import { type Released, unpackReleased } from './released'

/** Real clusters in which some nodes run the released version and others the present build. */

export interface MixedCluster {
  readonly cluster: Cluster
  readonly released: Released
}

/**
 * Starts a cluster whose first nodes, `releasedNodes` of them, run the released version, and waits until all see each
 * other.
 */
export async function startMixedCluster(
  cleanup: Cleanup,
  releasedNodes: number,
  plan: ClusterPlan = {},
  secret?: Secret,
): Promise<MixedCluster> {
  const released = await unpackReleased(await cleanup.directory())
  const flags = [...NODE_DEADLINE_FLAGS, ...(plan.flags ?? [])]
  const cluster = await Cluster.plan(cleanup, { ...plan, flags }, secret)
  for (const node of cluster.nodes.slice(0, releasedNodes)) node.program = released.program
  await cluster.startAll()
  return { cluster, released }
}

/**
 * Stops a node, lets `meanwhile` happen without it, starts it with another command (`CASSIO`, or that of `Released`)
 * on the same data, and waits until the cluster is whole.
 */
export async function exchangeProgram(
  cluster: Cluster,
  node: NodeProcess,
  program: string,
  meanwhile?: () => Promise<void>,
): Promise<void> {
  const { code, stderr } = await node.stop()
  if (code !== 0) throw new Error(`${node.address} ended with ${code}:\n${stderr}`)
  await meanwhile?.()
  node.program = program
  node.start()
  await cluster.untilWhole()
}

/** A connected client of the released SDK. */
export async function releasedClient(
  { cluster, released }: MixedCluster,
  cleanup: Cleanup,
): Promise<InstanceType<Released['sdk']['CassioClient']>> {
  const { addresses: contactPoints, secret } = cluster
  const client = new released.sdk.CassioClient({ contactPoints, secret, ...CLIENT_DEADLINES })
  cleanup.add(() => client.disconnect())
  await client.connect()
  return client
}

/** The same for a `Workload`, with errors told as those of the present SDK. */
export async function releasedCaller(mixed: MixedCluster, cleanup: Cleanup): Promise<Caller> {
  const client = await releasedClient(mixed, cleanup)
  const told = (error: CassioError) => {
    throw new CassioError(error.code, error.message, { applied: error.applied })
  }
  return {
    get: (key) => client.get(key).catch(told),
    set: (key, value) => client.set(key, value).catch(told),
    del: (key) => client.del(key).catch(told),
  }
}
