import { layoutOf } from './cluster-layout'
import {
  type ClusterOptions,
  checkClusterOptions,
  type SimulatedClusterOptions,
} from './cluster-options'
import { LoopbackCluster } from './loopback-cluster'
import { SimulatedCluster } from './simulated-cluster'

/**
 * Starts a whole cluster in this process, for tests. It is ready to serve requests when the promise
 * resolves.
 *
 * By default the nodes are real ones on loopback. The operating system chooses their ports, and
 * their data is in a temporary directory that `close` removes. With `simulated: true`, clock,
 * network and disks are simulated: time passes only in `advance` and `run`, links can be cut, nodes
 * can be killed and paused, and the seed replays everything.
 *
 * @throws CassioError CASSIO_CONFIG, also for an option that would have no effect, such as `secret`
 *   outside of `node`.
 * @example
 * import { CassioClient } from '@cassiopeia/client'
 * import { startCluster } from '@cassiopeia/server'
 *
 * const cluster = await startCluster({ simulated: true, seed: 7 })
 * const { contactPoints } = cluster
 * const client = new CassioClient({ contactPoints, ports: cluster.clientPorts() })
 * await cluster.run(client.connect())
 * cluster.kill(0)
 * await cluster.run(client.set('pet:1', 'Momo'))
 * await cluster.run(client.disconnect())
 * await cluster.close()
 */
export async function startCluster(options: SimulatedClusterOptions): Promise<SimulatedCluster>
/** Starts real nodes on loopback. */
export async function startCluster(
  options?: ClusterOptions & { readonly simulated?: false },
): Promise<LoopbackCluster>
export async function startCluster(
  options: SimulatedClusterOptions | (ClusterOptions & { readonly simulated?: false }) = {},
): Promise<SimulatedCluster | LoopbackCluster> {
  checkClusterOptions(options)
  const layout = layoutOf(options)
  if (options.simulated !== true) return LoopbackCluster.startIn(layout)
  const world = {
    seed: options.seed ?? 1,
    tuning: options.tuning,
    virtualTimers: options.virtualTimers ?? true,
    virtualDate: options.virtualDate ?? false,
  }
  return SimulatedCluster.startIn(layout, world, options.latencyMs ?? 0)
}
