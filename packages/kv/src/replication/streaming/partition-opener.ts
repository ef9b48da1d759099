import {
  CassioError,
  invariant,
  type MoveCutoffs,
  type MoveCutoffsParams,
} from '@cassiopeia/protocol'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import type { LocalReplica } from '../replica/local-replica'
import type { MoverPorts } from './mover-ports'
import type { MovingPartitions, PartitionTask } from './moving-partitions'
import type { StepResult } from './work-loop'

/**
 * Steps 1 and 2 of `mover.ts`: deletes the partitions that this node has left or is joining, and
 * then opens the joined ones for writes.
 *
 * An old value on this node could come back if the other replicas have purged its tombstone. So a
 * joining node deletes everything first. Then it takes over the repair cutoff of a replica that
 * knows of the move, so that both refuse the same old cells.
 */
export class PartitionOpener {
  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: MoverPorts,
    private readonly onOpened: () => void,
  ) {}

  readonly step = async (): Promise<StepResult> => {
    // An 'enter' task means that this node holds the partition, so the partition accepts writes
    // again. No emptying is under way, because only this loop empties partitions.
    for (const task of this.rows.waiting('enter')) this.finish(task)
    const leaving = this.rows.waiting('empty')
    const joining = this.rows.waiting('open')
    if (leaving.length + joining.length === 0) return 'idle'
    const { local, logger, state, store } = this.ports
    const partitions = [...leaving, ...joining]
      .map(({ partition }) => partition)
      .sort((a, b) => a - b)
    const view = this.rows.view!
    for (const partition of partitions) {
      invariant(local.closed.has(partition), 'a partition is closed to writes before it is emptied')
      invariant(
        !view.rowOf(partition).holders.includes(view.ownIndex),
        'a holder never empties its replica',
      )
      state.leave(partition)
    }
    // After a crash from here on, half-emptied partitions must not count as joined.
    await state.save()
    // Cells that were passed to the store before the map changed are visible after this.
    await store.sync()
    await store.drop(partitions)
    local.promises.forget(new Set(partitions))
    // Outdates what is known about the partitions' cells.
    for (const partition of partitions) local.cutoffs.arrivals[partition]! += 1
    for (const task of leaving) this.finish(task)
    const left = leaving.filter(({ isFromStart }) => !isFromStart).length
    this.ports.counters.partitionsLeft += left
    if (left > 0) logger.info('partitions left', { partitions: left })
    if (joining.length > 0) await this.open(joining)
    return 'more'
  }

  private finish(task: PartitionTask): void {
    if (!this.rows.isCurrent(task)) return
    this.ports.local.closed.delete(task.partition)
    this.rows.end(task)
  }

  private async open(tasks: readonly PartitionTask[]): Promise<void> {
    const { local, state, logger } = this.ports
    const cutoffs = await this.fetch(tasks)
    for (const [{ partition }, repairCutoffMs] of cutoffs)
      local.purges?.onJoined(partition, repairCutoffMs)
    if (cutoffs.size > 0) await local.purges?.save()
    const ready = tasks.filter((task) => cutoffs.has(task) && this.rows.isCurrent(task))
    for (const task of ready) {
      const { scheme, version } = task.row
      state.join(task.partition, cutoffs.get(task)!, scheme === undefined ? undefined : version)
    }
    await state.save()
    let opened = 0
    for (const task of ready) {
      if (!this.rows.isCurrent(task)) continue
      invariant(
        state.hasJoined(task.partition),
        'a joiner has its repair cutoff before it accepts writes',
      )
      local.closed.delete(task.partition)
      task.work = 'copy'
      opened += 1
    }
    if (opened > 0) {
      logger.info('partitions begin to arrive', { partitions: opened })
      this.onOpened()
    }
    const missing = tasks.find((task) => this.rows.isCurrent(task) && !cutoffs.has(task))
    if (missing !== undefined) {
      throw new Error(`no replica of partition ${missing.partition} has sent its repair cutoff`)
    }
  }

  /** Fetches the repair cutoff of each partition from any live holder. */
  private async fetch(tasks: readonly PartitionTask[]): Promise<Map<PartitionTask, number>> {
    const view = this.rows.view!
    const cutoffs = new Map<PartitionTask, number>()
    const asked = new Map<PartitionTask, Set<number>>(tasks.map((task) => [task, new Set()]))
    for (;;) {
      const shares = new Map<number, PartitionTask[]>()
      for (const task of tasks) {
        if (cutoffs.has(task) || !this.rows.isCurrent(task)) continue
        const tried = asked.get(task)!
        const seat = task.row.holders.find((each) => !tried.has(each) && view.isLive(each))
        if (seat === undefined) continue
        tried.add(seat)
        const share = shares.get(seat)
        if (share === undefined) shares.set(seat, [task])
        else share.push(task)
      }
      if (shares.size === 0) return cutoffs
      await Promise.all(
        [...shares].map(async ([seat, mine]) => {
          const partitions = mine.map(({ partition }) => partition)
          const call = { epoch: view.map.epoch, partitions }
          const found = await fetchCutoffs(this.ports.calls, view.peers[seat]!, call).catch(
            () => [],
          )
          found.forEach((ms, i) => void cutoffs.set(mine[i]!, ms))
        }),
      )
    }
  }
}

const TIMEOUT_MS = 10_000

/**
 * Answers a joining node's request for the repair cutoffs of partitions. While a partition moves,
 * its holders must not raise its repair cutoff. This node follows that rule only if it knows of the
 * move, so this node's cluster map must be at least as new as the joining node's.
 *
 * @throws CassioError CASSIO_INVALID for a malformed call, or for partitions that this node does
 * not hold.
 */
export function answerCutoffs(
  { cutoffs, distrusted }: Pick<LocalReplica, 'cutoffs' | 'distrusted'>,
  view: ClusterView,
  params: unknown,
): MoveCutoffs {
  const { partitions } = (params ?? {}) as Partial<MoveCutoffsParams>
  const isHeld = (partition: unknown) =>
    Number.isInteger(partition) &&
    (partition as number) >= 0 &&
    (partition as number) < cutoffs.partitions &&
    !distrusted.has(partition as number) &&
    view.rowOf(partition as number).holders.includes(view.ownIndex)
  if (!Array.isArray(partitions) || partitions.length === 0 || !partitions.every(isHeld)) {
    throw new CassioError('CASSIO_INVALID', 'the request for repair cutoffs is malformed')
  }
  return { fencesMs: partitions.map((partition) => cutoffs.cutoffOf(partition)) }
}

/** Asks a holder for its repair cutoffs. @throws CassioError. */
async function fetchCutoffs(
  calls: PeerCalls,
  peer: PeerLink,
  params: MoveCutoffsParams,
): Promise<readonly number[]> {
  const answer = (await calls.call(peer, 'move-fences', params, TIMEOUT_MS)) as Partial<MoveCutoffs>
  const { fencesMs } = answer ?? {}
  const isValid =
    Array.isArray(fencesMs) &&
    fencesMs.length === params.partitions.length &&
    fencesMs.every((ms) => Number.isSafeInteger(ms) && ms >= 0)
  if (!isValid) throw new CassioError('CASSIO_PROTOCOL', `${peer.name}: its answer is malformed`)
  return fencesMs
}
