import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { MoverPorts } from './mover-ports'
import { leadsMove, type MovingPartitions, type PartitionTask } from './moving-partitions'
import type { Pace } from './pace'
import type { StepResult } from './work-loop'

/** The most partitions in one comparison. */
const BATCH_MAX = 64

/**
 * Runs a full repair of partitions before a newly filled datacenter begins to count for quorums.
 * The repair proves that the replicas agree up to some stamp, so the comparison in the move's
 * `joining` stage reads only later cells. Since the repair is only an optimization, each partition
 * gets one attempt, and is skipped if a replica is down.
 */
export class PartitionProver {
  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: MoverPorts,
    private readonly pace: Pace,
    private readonly onProven: () => void,
  ) {}

  readonly step = async (): Promise<StepResult> => {
    const view = this.rows.view!
    const waiting = this.rows.waiting('prove')
    if (waiting.length === 0) return 'idle'
    const led = waiting.filter(({ row }) => leadsMove(view, row))
    if (led.length === 0) return 'later'
    const due = led.filter((task) => this.isDue(view, task))
    const batch = due.slice(0, BATCH_MAX)
    const left = new Set(due.slice(BATCH_MAX))
    let keys = 0
    try {
      const partitions = batch.map(({ partition }) => partition)
      if (batch.length > 0) keys = await this.ports.prove(view, partitions)
    } finally {
      for (const task of led) if (!left.has(task)) task.work = 'report'
      this.onProven()
    }
    await this.pace.giveWay(keys, 0, false, true)
    return 'more'
  }

  private isDue(view: ClusterView, { partition, row }: PartitionTask): boolean {
    return this.ports.state.isFullDue(partition) && row.holders.every((seat) => view.isLive(seat))
  }
}
