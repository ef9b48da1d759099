import { tuningOf } from '@cassiopeia/env'
import {
  cellKey,
  cellSize,
  invariant,
  isSerial,
  type PackedPage,
  type PageParams,
  shareCqlPartition,
} from '@cassiopeia/protocol'
import { usesShortcut } from '../../base/common/shortcuts'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { parsePageAnswer } from '../coordinator/scans/scan-messages'
import { PAGE_CELLS_MAX } from '../replica/page-reader'
import { cqlPartitionEnd } from '../whole/whole-rule'
import type { MoverPorts } from './mover-ports'
import { isUrgent, type MovingPartitions, type PartitionTask } from './moving-partitions'
import type { Pace } from './pace'
import type { StepResult } from './work-loop'

/** The most partitions in one request. */
const BATCH_MAX = 64
const PAGE_MS_MAX = 10_000
/** Each replica in this datacenter is asked this many times before a remote replica is asked. */
const NEAR_ATTEMPTS = 3

/**
 * Step 3 of `mover.ts`: fetches the cells of partitions that this node joins. The comparison that
 * follows finds all missing cells, unless `PartitionTask.copiedFrom` says that the copy is complete. This
 * node pulls each page of cells, so no cells of an abandoned copy arrive late.
 *
 * With datacenters (`Row.scheme`) there may be no comparison afterwards, so the copy is never
 * skipped. The copied cells are then made durable before this node reports the copy as done,
 * because every holder must have the cells that repair has proven.
 */
export class PartitionCopier {
  /** The tasks of running batches. */
  private readonly taken = new Set<PartitionTask>()
  /** Whether copying is on. It is only a shortcut: the comparison would find the cells too. */
  private readonly isUsed: boolean
  private readonly batchMax: number
  private readonly pageCellsMax: number

  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: MoverPorts,
    private readonly pace: Pace,
    private readonly onCopied: () => void,
  ) {
    this.isUsed = usesShortcut(ports, 'moves.copy')
    this.batchMax = tuningOf(ports).threshold('moves.copied-partitions', BATCH_MAX, 8)
    this.pageCellsMax = tuningOf(ports).threshold('moves.page-cells', PAGE_CELLS_MAX, 1)
  }

  readonly step = async (): Promise<StepResult> => {
    const view = this.rows.view!
    const waiting = this.rows.waiting('copy').filter((task) => !this.taken.has(task))
    if (waiting.length === 0) return 'idle'
    const skipped = this.isUsed ? [] : waiting.filter(({ row }) => row.scheme === undefined)
    if (skipped.length > 0) {
      this.finish(skipped, undefined)
      return 'more'
    }
    const first = waiting.find((task) => sourceOf(view, task) >= 0)
    if (first === undefined) return 'later'
    const source = sourceOf(view, first)
    const batch: PartitionTask[] = []
    for (const task of waiting) {
      if (sourceOf(view, task) === source) batch.push(task)
      if (batch.length === this.batchMax) break
    }
    for (const task of batch) this.taken.add(task)
    try {
      await this.copy(source, batch)
    } catch (error) {
      // The next attempt asks another holder.
      for (const task of batch) task.failures += 1
      throw error
    } finally {
      for (const task of batch) this.taken.delete(task)
    }
    return 'more'
  }

  private async copy(source: number, batch: readonly PartitionTask[]): Promise<void> {
    invariant(source !== this.rows.view!.ownIndex, 'a joiner copies from another node')
    const { calls, clock, store, relay } = this.ports
    let left = batch
    let afterKey: Buffer | undefined
    const refused = new Map<PartitionTask, Error>()
    for (;;) {
      const first = left[0]
      left = left.filter((task) => this.rows.isCurrent(task))
      if (left.length === 0) break
      if (left[0] !== first) afterKey = undefined
      const view = this.rows.view!
      const peer = view.peers[source]
      if (peer === undefined) break
      const request: PageParams = {
        epoch: view.map.epoch,
        partitions: left.map(({ partition }) => partition),
        ...(afterKey && { afterKey }),
        limit: this.pageCellsMax,
        keysOnly: false,
        packed: true,
        withHidden: true,
        wholeBytesMax: this.ports.limits.wholeBytes,
      }
      const startedMs = clock.monotonicMs()
      const isRemote = view.isRemote(source)
      const answer = isRemote
        ? await relay().fetchPage(view, source, request)
        : await calls.call(peer, 'page', request, PAGE_MS_MAX)
      const page = parsePageAnswer(answer, request)
      const { until } = page
      const cut = until?.isCut === true && this.ports.own.streams?.() ? until : undefined
      await this.write(left, page, cut?.afterKey, refused)
      const done = left.filter(
        ({ partition }) => until === undefined || partition < until.partition,
      )
      if (done.some(({ row }) => row.scheme !== undefined)) await store.sync()
      const whole = done.filter((task) => !refused.has(task))
      this.finish(whole, isRemote ? undefined : source)
      left = left.slice(done.length)
      afterKey = until?.afterKey
      const rest = (bytes: number, tookMs: number) =>
        this.pace.spend(bytes, tookMs, isUrgent(view, batch), isRemote)
      await rest(page.cells.length, clock.monotonicMs() - startedMs)
      if (cut === undefined || left.length === 0 || !this.rows.isCurrent(left[0]!)) continue
      const { partition, afterKey: key } = cut
      const onPage = (bytes: number, tookMs: number) => {
        this.ports.counters.bytesMoved += bytes
        return rest(bytes, tookMs)
      }
      const all = { epoch: request.epoch, partition, key, fromMs: 0, aboveMs: 0 }
      await this.ports.streams().receive(source, all, { onPage })
      afterKey = cqlPartitionEnd(key)
    }
    for (const error of refused.values()) throw error
  }

  /**
   * Writes a page's cells to the store.
   * @param cutKey A key of the page's last CQL partition, if a stream will bring its plain cells.
   * @param refused Collects each task for which a cell could not be written. Other tasks continue.
   */
  private async write(
    tasks: readonly PartitionTask[],
    { cells, ends }: PackedPage,
    cutKey: Buffer | undefined,
    refused: Map<PartitionTask, Error>,
  ): Promise<void> {
    const { applyAll, counters, local } = this.ports
    const byPartition = new Map(tasks.map((task) => [task.partition, task]))
    const copying = tasks.filter(
      (task) => this.rows.isCurrent(task) && task.row.move?.stage === 'copying',
    )
    // This node does not count for any consistency level yet, so its Paxos promises have no effect,
    // and would only keep out the copied cells.
    local.promises.forget(new Set(copying.map(({ partition }) => partition)))
    const writes: Promise<unknown>[] = []
    const written: PartitionTask[] = []
    const end = cutKey === undefined ? cells.length : startOfPlain(cells, cutKey)
    let from = 0
    for (let at = 0; at < ends.length; at += 8) {
      const partition = ends.readUInt32BE(at)
      const to = ends.readUInt32BE(at + 4)
      const task = byPartition.get(partition)
      if (task !== undefined && this.rows.isCurrent(task)) {
        invariant(!local.closed.has(partition), 'cells are copied only to an opened partition')
        writes.push(applyAll(partition, cells.subarray(from, Math.min(to, end))))
        written.push(task)
      }
      from = to
    }
    const ended = await Promise.allSettled(writes)
    counters.bytesMoved += cells.length
    ended.forEach((each, i) => {
      // If the partition's replicas have changed meanwhile, a refusal is not a failure.
      const task = written[i]!
      if (each.status === 'rejected' && this.rows.isCurrent(task)) refused.set(task, each.reason)
    })
  }

  private finish(tasks: readonly PartitionTask[], copiedFrom: number | undefined): void {
    for (const task of tasks) {
      invariant(task.work === 'copy', 'a partition is copied once')
      task.copiedFrom = copiedFrom
      task.work = task.row.move!.stage === 'copying' ? 'report' : 'compare'
    }
    if (tasks.length > 0) this.onCopied()
  }
}

/** Returns the offset of the key's CQL partition in a page, behind its atomic header if any. */
function startOfPlain(cells: Buffer, key: Buffer): number {
  let at = 0
  while (
    at < cells.length &&
    (isSerial(cells, at) || !shareCqlPartition(key, cellKey(cells, at)))
  ) {
    at += cellSize(cells, at)
  }
  return at
}

/**
 * Returns the holder to copy from. Tasks are spread over the holders, and a task turns to the next
 * holder after each failure. Remote holders are asked only if the holders in this datacenter are
 * all down or have all failed. A lane of this machine comes first, since that needs no network.
 * @returns -1 if no holder is live.
 */
function sourceOf(view: ClusterView, { partition, row, failures }: PartitionTask): number {
  const live = row.holders.filter((seat) => view.isLive(seat))
  const sibling = live.find((seat) => view.isOnOwnMachine(seat))
  if (sibling !== undefined && failures === 0) return sibling
  const near = live.filter((seat) => !view.isRemote(seat))
  const sources = failures < NEAR_ATTEMPTS * near.length ? near : live
  return sources[(partition + failures) % sources.length] ?? -1
}
