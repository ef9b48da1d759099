import type { CassioClient } from '@cassiopeia/client'
import type { SimulatedCluster } from '@cassiopeia/server'
import { connectClient, withCluster } from './support'

/** Two programs, `one` and `two`, each on a machine of its own. */
export interface Programs {
  readonly cluster: SimulatedCluster
  readonly one: CassioClient
  readonly two: CassioClient
  sleep(ms: number): Promise<void>
  /** Cuts `one` off until `cluster.heal`. */
  cutOff(): void
  /** Stops the process of `one` for this time. */
  stall(ms: number): Promise<void>
  /** The simulated milliseconds until `work` settles. */
  timeOf(work: Promise<unknown>): Promise<number>
}

/** Runs `body` in the simulated time of a cluster with one node. */
export function withPrograms(body: (programs: Programs) => Promise<void>): Promise<unknown> {
  return withCluster({ nodes: 1, seed: 1, node: { partitionBits: 10 } }, async (cluster) => {
    const { simulation } = cluster
    const one = await connectClient(cluster, { name: 'one' })
    const two = await connectClient(cluster, { name: 'two' })
    const programs: Programs = {
      cluster,
      one,
      two,
      sleep: (ms) => simulation.sleep(ms),
      cutOff: () => cluster.partition([['one'], [0, 'two']]),
      async stall(ms) {
        const machine = simulation.processes.find(({ name }) => name === 'one')!
        machine.pause()
        await simulation.sleep(ms)
        machine.resume()
      },
      async timeOf(work) {
        const beganMs = simulation.nowMs
        await work.catch(() => {})
        return simulation.nowMs - beganMs
      },
    }
    await cluster.run(body(programs))
    await cluster.run(Promise.all([one.disconnect(), two.disconnect()]))
  })
}
