import { CassioError, type NodeLoad } from '@cassiopeia/protocol'
import { type MoveHeadroom, moveHeadroomOf } from '../../cluster/topology/disk-margin'
import type { MoverPorts } from './mover-ports'
import type { MovingPartitions, PartitionTask } from './moving-partitions'
import type { StepResult } from './work-loop'

/** A copy begins again only with this share of the margin to spare, so that it does not flap. */
const RESUME_SHARE = 1 / 2
/** A comparison may use this share of the margin, so that copied partitions can finish. */
const COMPARISON_SHARE = 1 / 2
/** A page has at most this share of the margin, because pages in flight are not measured yet. */
const PAGE_SHARE = 1 / 8
/** A copied byte takes at most this many on disk: in the commit log, and in a table. */
const DISK_FACTOR = 2
/** With this many oversized partitions the node tries no others, since each costs a compaction. */
const OVERSIZED_MAX = 16
/**
 * Deletes may shrink an oversized partition, and only another copy can show that. It begins after
 * this time, or after `RETRY_FACTOR` times the duration of the failed one if that is longer.
 */
const RETRY_MS_MIN = 600_000
const RETRY_FACTOR = 50

/** The copy of a partition so far. */
interface Arrival {
  readonly startedMs: number
  /** The headroom when the copy began. */
  readonly headroomBytes: number
  bytes: number
}

/** A partition that did not fit. */
interface Oversized {
  /** Another copy is useless without more headroom than this. */
  readonly failedBytes: number
  readonly retryMs: number
}

export type DiskGuardPorts = Pick<MoverPorts, 'store' | 'clock' | 'logger' | 'diskReserveBytes'>

/**
 * Keeps moves from filling this node's disk. Only the measured free space decides, because a
 * partition's size on disk is unknown until it has been copied.
 *
 * 1. Each page must fit above the margin (`disk-margin.ts`). If one does not, the copy ends, and its
 *    partition counts as *oversized*. If little space is left, the node takes no partitions at all.
 * 2. The node's heartbeats say so. The `Rebalancer` gives up these moves, and begins none like them.
 *    So the node deletes the unfinished partitions as after any move, and gets no writes for them.
 * 3. The node compacts its store once. Otherwise the deleted partitions could keep their space,
 *    because merges judge a table by the number of its dropped partitions, not by their size.
 * 4. Once there is more space than before, the node withdraws its report, and the moves begin again.
 *
 * Nothing is stored. After a restart, the node copies until it meets the margin again.
 */
export class DiskGuard {
  private isOutOfSpace = false
  private readonly oversized = new Map<number, Oversized>()
  private readonly arrivals = new WeakMap<PartitionTask, Arrival>()
  private isCompactionDue = false
  private isCompacting = false

  /** @param onChange Called when the node stops or continues to take partitions. */
  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: DiskGuardPorts,
    private readonly onChange: () => void,
  ) {}

  get load(): Pick<NodeLoad, 'isOutOfSpace' | 'oversizedPartitions'> {
    const { isOutOfSpace, oversized } = this
    return {
      ...(isOutOfSpace && { isOutOfSpace }),
      ...(oversized.size > 0 && { oversizedPartitions: [...oversized.keys()] }),
    }
  }

  get pageBytesMax(): number {
    return Math.ceil(this.headroom.marginBytes * PAGE_SHARE)
  }

  /** Whether the task must wait for space. */
  blocks({ partition, work }: PartitionTask): boolean {
    return this.oversized.has(partition) || (this.isOutOfSpace && work === 'copy')
  }

  /**
   * Step 1. Call it before cells of a partition that this node joins are stored.
   * @throws CassioError CASSIO_DISK_FULL if they must not be.
   */
  admit(task: PartitionTask, bytes: number): void {
    const { headroom, oversized } = this
    const { headroomBytes, marginBytes } = headroom
    const nowMs = this.ports.clock.monotonicMs()
    const arrival = this.arrivals.get(task) ?? { startedMs: nowMs, headroomBytes, bytes: 0 }
    this.arrivals.set(task, arrival)
    arrival.bytes += bytes
    const lentBytes = task.work === 'compare' ? marginBytes * COMPARISON_SHARE : 0
    if (bytes <= headroomBytes + lentBytes) return
    this.arrivals.delete(task)
    oversized.set(task.partition, {
      // The second bound matters if another program has taken the space meanwhile.
      failedBytes: Math.max(0, Math.min(arrival.headroomBytes, arrival.bytes * DISK_FACTOR)),
      retryMs: nowMs + Math.max(RETRY_MS_MIN, RETRY_FACTOR * (nowMs - arrival.startedMs)),
    })
    this.isOutOfSpace ||= usableOf(headroom) < 0 || oversized.size >= OVERSIZED_MAX
    this.isCompactionDue = true
    this.onChange()
    throw new CassioError('CASSIO_DISK_FULL', 'the disk has too little space for more partitions')
  }

  /** Steps 3 and 4. */
  readonly step = async (): Promise<StepResult> => {
    const { oversized, rows } = this
    if (!this.isLacking) return 'idle'
    const moving = rows.view!.map.rows
    const usableBytes = usableOf(this.headroom)
    const nowMs = this.ports.clock.monotonicMs()
    const [count, wasOutOfSpace] = [oversized.size, this.isOutOfSpace]
    for (const [partition, { failedBytes, retryMs }] of oversized) {
      const isDue = nowMs >= retryMs && !this.isCompacting
      if (usableBytes >= failedBytes || isDue || !moving.has(partition)) oversized.delete(partition)
    }
    this.isOutOfSpace &&= moving.size > 0 && (usableBytes < 0 || oversized.size >= OVERSIZED_MAX)
    if (this.isCompactionDue && !this.isCompacting && this.hasDeleted) void this.compact()
    if (oversized.size < count || this.isOutOfSpace !== wasOutOfSpace) this.onChange()
    return 'later'
  }

  private get isLacking(): boolean {
    return this.isOutOfSpace || this.oversized.size > 0
  }

  /** Whether step 2 has ended. */
  private get hasDeleted(): boolean {
    const { rows } = this
    const unfinished = [...rows.waiting('copy'), ...rows.waiting('compare')]
    return rows.waiting('empty', 1).length === 0 && !unfinished.some((task) => this.blocks(task))
  }

  private get headroom(): MoveHeadroom {
    return moveHeadroomOf(this.ports.store.stats(), this.ports.diskReserveBytes)
  }

  /** `step` does not await this, because a large store takes hours. Never rejects. */
  private async compact(): Promise<void> {
    this.isCompactionDue = false
    if (!this.isLacking) return
    this.isCompacting = true
    try {
      await this.ports.store.compact()
    } catch (error) {
      const { code, message: reason } = error as CassioError
      if (code !== 'CASSIO_CLOSED') this.ports.logger.warn('no space can be freed', { reason })
    }
    this.isCompacting = false
  }
}

/** The headroom that counts for the decision to continue. */
function usableOf({ headroomBytes, marginBytes }: MoveHeadroom): number {
  return headroomBytes === Infinity ? Infinity : headroomBytes - marginBytes * RESUME_SHARE
}
