import type { CassioError } from '@cassiopeia/protocol'
import type { ClusterOptions, SimulatedCluster } from '@cassiopeia/server'

/** A node that has stopped or was refused is started again after this time. */
const RESTART_MS = 4_000

interface Start {
  readonly atMs: number
  isPending: boolean
  refusal?: CassioError
}

/** Plays the service manager of each machine: it keeps the node running, unless that is off. */
export class Machines {
  /** The nodes that are stopped on purpose. */
  readonly off = new Set<number>()
  /** The nodes that the cluster has removed. */
  readonly removed = new Set<number>()
  private readonly starts = new Map<number, Start>()
  private readonly endedMs = new Map<number, number>()

  constructor(private readonly cluster: SimulatedCluster) {}

  get all(): number[] {
    return [...this.cluster.contactPoints.keys()]
  }

  get running(): number[] {
    return this.all.filter((node) => this.cluster.isRunning(node))
  }

  /** The error of the node's last start, if that has failed. */
  refusalOf(node: number): CassioError | undefined {
    return this.starts.get(node)?.refusal
  }

  /** The lines that the node has logged since its last start. */
  logOf(node: number) {
    const atMs = this.starts.get(node)?.atMs ?? 0
    return this.cluster
      .machine(node)
      .logLines()
      .filter(({ timeMs }) => timeMs >= atMs)
  }

  async stop(node: number, how: 'kill' | 'close'): Promise<void> {
    const { cluster } = this
    this.off.add(node)
    if (how === 'close' && cluster.isRunning(node)) {
      // A damaged node may fail to stop in order. The service manager then kills it.
      const closed = cluster.node(node).close()
      await Promise.race([closed.catch(() => {}), cluster.simulation.sleep(10_000)])
    }
    cluster.kill(node)
  }

  start(node: number, options?: ClusterOptions['node']): void {
    const start: Start = { atMs: this.cluster.simulation.nowMs, isPending: true }
    this.starts.set(node, start)
    this.off.delete(node)
    this.removed.delete(node)
    this.endedMs.delete(node)
    void this.cluster
      .restart(node, options)
      .catch((error: CassioError) => {
        start.refusal = error
      })
      .finally(() => {
        start.isPending = false
      })
  }

  /** Called once a second. A refused start is left to the operator. */
  tick(): void {
    const { cluster, endedMs } = this
    const { nowMs } = cluster.simulation
    for (const node of this.all) {
      const { isPending, refusal } = this.starts.get(node) ?? {}
      if (cluster.isRunning(node) || this.off.has(node) || isPending || refusal) continue
      const stop = this.logOf(node).findLast(({ event }) => event === 'the node stops')
      if (stop === undefined) continue
      if (!endedMs.has(node)) endedMs.set(node, nowMs)
      if (stop.fields.code === 'CASSIO_REFUSED') this.removed.add(node)
      else if (nowMs >= endedMs.get(node)! + RESTART_MS) this.start(node)
    }
  }
}
