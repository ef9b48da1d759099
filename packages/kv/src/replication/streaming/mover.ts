import type { MoveReport } from '@cassiopeia/protocol'
import { isBusyWith } from '../../base/common/busy'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { RepairService } from '../repair/repair-service'
import { ClientActivity } from './client-activity'
import { DiskGuard } from './disk-guard'
import type { MoverPorts } from './mover-ports'
import { leadsMove, MovingPartitions } from './moving-partitions'
import { Pace } from './pace'
import { PartitionComparer } from './partition-comparer'
import { PartitionCopier } from './partition-copier'
import { PartitionOpener } from './partition-opener'
import { PartitionProver } from './partition-prover'
import { type StepResult, WorkLoop } from './work-loop'

/** How many copies run at the same time. Each fetches some partitions from one replica. */
const COPIES_MAX = 3
/** Comparisons that run at the same time. While one waits for other nodes, the next can work. */
const COMPARISONS_MAX = 2
/** Reports to the Raft leader, and work that waits for another node, are repeated this often. */
const LATER_MS = 1_000

/**
 * Streams partitions to this node when members join or leave, and deletes the partitions that this
 * node has left. Every step follows from the cluster map, in which each partition has a *row*. The
 * row names the partition's *holders* (its present replicas), the node that joins or leaves, and
 * the stage of that move. The `Rebalancer` writes the rows.
 *
 * 1. **Empty** (`PartitionOpener`): a node that joins or has left a partition deletes its data of the
 *    partition. Otherwise an old value could come back after the others have purged its tombstone.
 * 2. **Open** (`PartitionOpener`): a joining node takes over a holder's repair cutoff, the stamp up to
 *    which writes are refused, and then accepts writes. The cutoff is made durable first, so that
 *    no cell gets in whose tombstone the holders may have purged.
 * 3. **Copy** (`PartitionCopier`): the node fetches the cells of one holder, and writes most of
 *    them straight to SSTables (`StagedCopy`).
 * 4. **Compare** (`PartitionComparer`): the node compares itself with the other replicas.
 *    Afterwards a majority of the future holders has every acknowledged write.
 * 5. **Report**: the node tells the Raft leader that the row is ready for its next stage.
 *
 * A new datacenter does not count for consistency levels yet, so it is filled without step 4.
 * Before the datacenter begins to count, one of its nodes runs a full repair of the partition
 * (`PartitionProver`), and then does steps 4 and 5.
 *
 * Invariants:
 *
 * - The node stores only the repair cutoff, and whether it has opened the partition. With
 *   datacenters it also stores the row's version at the time of opening. All other work can be
 *   interrupted, and begins again.
 * - A partition that has been opened is not emptied again during the move, because this node's
 *   acknowledgements may have counted towards a quorum.
 *
 * Rejected: holders that push their cells, because the cells of an abandoned copy could arrive
 * late. Also rejected: sending whole SSTables, because each holds a range of partitions, of which
 * the joining node needs only some.
 *
 * `MovingPartitions` lists the work, `Pace` limits how fast it is done, and `DiskGuard` stops it
 * before the disk is full. docs/internals/moving.md shows why no write is lost, and why no deleted
 * value comes back.
 */
export class Mover {
  /**
   * Tells the Raft leader that rows are ready for their next stage. Rejects if that fails. The
   * report is repeated until the cluster map shows the next stage.
   */
  onReport: (report: MoveReport) => Promise<void> = async () => {}
  private readonly rows: MovingPartitions
  private readonly pace: Pace
  private readonly guard: DiskGuard
  private readonly loops: readonly WorkLoop[]
  private reportedMs = Number.NEGATIVE_INFINITY

  constructor(private readonly ports: MoverPorts) {
    const { local, state, clock, timers, bytesPerSecondMax, operations } = ports
    const isBusy = () => isBusyWith(operations())
    this.rows = new MovingPartitions({
      closed: local.closed,
      hasJoined: (partition) => state.hasJoined(partition),
      fillVersionOf: (partition) => state.fillVersionOf(partition),
    })
    const activity = new ClientActivity(ports.loads)
    const isIdle = () => activity.isIdle(this.rows.view!.map.members, clock.monotonicMs())
    this.pace = new Pace(bytesPerSecondMax, isBusy, clock, timers, isIdle)
    const wake = (): void => this.wake()
    this.guard = new DiskGuard(this.rows, ports, wake)
    const opener = new PartitionOpener(this.rows, ports, wake)
    const copier = new PartitionCopier(this.rows, ports, this.pace, this.guard, wake)
    const comparer = new PartitionComparer(this.rows, ports, this.pace, this.guard, wake)
    const prover = new PartitionProver(this.rows, ports, this.pace, wake)
    this.loops = [
      this.loop('partitions cannot be emptied or opened', opener.step),
      ...Array.from({ length: COPIES_MAX }, () =>
        this.loop('partitions cannot be copied', copier.step),
      ),
      ...Array.from({ length: COMPARISONS_MAX }, () =>
        this.loop('partitions that move cannot be compared', comparer.step),
      ),
      this.loop('filled partitions cannot be proven', prover.step),
      this.loop('moved partitions cannot be reported', this.report),
      this.loop('the free space cannot be checked', this.guard.step),
    ]
  }

  /** The number of bytes that this node has received for partitions that it joined. */
  get movedBytes(): number {
    return this.pace.bytes
  }

  /** The rate of `movedBytes` over the last seconds. */
  get bytesPerSecond(): number {
    return this.pace.bytesPerSecond
  }

  /** Says which partitions the disk has no space for. It is part of this node's heartbeats. */
  get spaceLoad(): DiskGuard['load'] {
    return this.guard.load
  }

  /** Applies `DiskGuard.admit` to the streams of a partition that this node is joining. */
  admitPulled(partition: number, bytes: number): void {
    const task = this.rows.waiting('compare').find((each) => each.partition === partition)
    if (task !== undefined && task.row.move!.joiner === this.rows.view!.ownIndex) {
      this.guard.admit(task, bytes)
    }
  }

  /**
   * Uses this cluster map from now on. This call closes partitions to writes, so make it before any
   * other part of the node uses the map.
   */
  setView(view: ClusterView): void {
    if (this.rows.update(view)) this.wake()
  }

  async close(): Promise<void> {
    const closing = this.loops.map((loop) => loop.close())
    this.pace.close()
    await Promise.all(closing)
  }

  private wake(): void {
    for (const loop of this.loops) loop.wake()
  }

  private loop(complaint: string, step: () => Promise<StepResult>): WorkLoop {
    const { timers, random, logger } = this.ports
    return new WorkLoop({ timers, random, logger, complaint, laterMs: LATER_MS, step })
  }

  private readonly report = async (): Promise<StepResult> => {
    const ready = this.rows.waiting('report')
    if (ready.length === 0) return 'idle'
    const own = ready.filter(({ row }) => leadsMove(this.rows.view!, row))
    // Every node stores each change of the map, so rows are reported in few, large groups.
    const nowMs = this.ports.clock.monotonicMs()
    const hasWork = (['copy', 'compare'] as const).some((work) =>
      this.rows.waiting(work, 1).some((task) => !this.guard.blocks(task)),
    )
    if (own.length > 0 && (!hasWork || nowMs - this.reportedMs >= LATER_MS)) {
      this.reportedMs = nowMs
      await this.onReport({
        partitions: own.map(({ partition }) => partition),
        versions: own.map(({ row }) => row.version),
      })
    }
    return 'later'
  }
}

export function openMover(
  repair: RepairService,
  bytesPerSecondMax: number,
  node: Pick<MoverPorts, 'loads' | 'ownDamage' | 'diskReserveBytes'>,
): Mover {
  const { store, local, state, calls, counters, operations, ports } = repair.parts
  const { clock, timers, random, logger, tuning } = ports
  const mover = new Mover({
    store,
    local,
    stamper: repair.parts.stamper,
    partitionBits: repair.parts.settings.partitionBits,
    state,
    calls,
    counters,
    operations,
    clock,
    timers,
    random,
    logger,
    own: repair.ownSide,
    ...node,
    applyAll: (partition, cells) => repair.applyAll(partition, cells),
    participant: (view, seat) => repair.participant(view, seat),
    relay: () => repair.relay,
    streams: () => repair.streams,
    prove: (view, partitions) => repair.prove(view, partitions),
    cutoffs: () => repair.cutoffs(),
    bytesPerSecondMax,
    limits: repair.limits,
    tuning,
  })
  repair.admitPulled = (partition, bytes) => mover.admitPulled(partition, bytes)
  return mover
}
