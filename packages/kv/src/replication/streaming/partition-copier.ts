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
import type { PeerLink } from '../../base/transport/peer-link'
import type { ClusterView } from '../../cluster/topology/cluster-view'
import { parsePageAnswer } from '../coordinator/scans/scan-messages'
import { LinkBatches } from '../repair/cell-relay'
import { PAGE_CELLS_MAX } from '../replica/page-reader'
import { cqlPartitionEnd } from '../statement-copies/whole-rule'
import type { DiskGuard } from './disk-guard'
import type { MoverPorts } from './mover-ports'
import { isUrgent, type MovingPartitions, type PartitionTask } from './moving-partitions'
import type { Pace } from './pace'
import { StagedCopy } from './staged-copy'
import type { StepResult } from './work-loop'

/** The most partitions in one request. */
const BATCH_MAX = 64
/** Fewer bytes are not worth an SSTable of their own. */
const STAGED_BYTES_MIN = 128 * 1024
/** Staged cells are committed at the end of a partition once they have this size. */
const STAGED_BYTES = 16 * 1024 * 1024
/** A page's time limit. It doubles with each failure: one large value may need that long. */
const PAGE_MS = 10_000
const PAGE_MS_MAX = 80_000
/** Each replica in this datacenter is asked this many times before a remote replica is asked. */
const NEAR_ATTEMPTS = 3

/**
 * Step 3 of `mover.ts`: fetches the cells of partitions that this node joins. The comparison that
 * follows finds all missing cells. This node pulls each page of cells, so no cells of an abandoned
 * copy arrive late.
 *
 * With datacenters (`Row.scheme`) there may be no comparison afterwards, so the copy is never
 * skipped. The copied cells are then made durable before this node reports the copy as done,
 * because every holder must have the cells that repair has proven.
 */
export class PartitionCopier {
  /** The tasks of running batches. */
  private readonly taken = new Set<PartitionTask>()
  /** Sizes the pages from this datacenter, so that they arrive in time on a slow link too. */
  private readonly link = new LinkBatches(Infinity)
  /** Whether copying is on. It is only a shortcut: the comparison would find the cells too. */
  private readonly isUsed: boolean
  private readonly ingests: boolean
  private readonly batchMax: number
  private readonly pageCellsMax: number
  private readonly stagedBytes: number
  private readonly stagedBytesMin: number

  constructor(
    private readonly rows: MovingPartitions,
    private readonly ports: MoverPorts,
    private readonly pace: Pace,
    private readonly guard: DiskGuard,
    private readonly onCopied: () => void,
  ) {
    this.isUsed = usesShortcut(ports, 'moves.copy')
    this.ingests = usesShortcut(ports, 'moves.ingest')
    this.stagedBytes = tuningOf(ports).threshold('moves.staged-bytes', STAGED_BYTES, 1)
    this.stagedBytesMin = tuningOf(ports).threshold('moves.staged-bytes-min', STAGED_BYTES_MIN, 1)
    this.batchMax = tuningOf(ports).threshold('moves.copied-partitions', BATCH_MAX, 8)
    this.pageCellsMax = tuningOf(ports).threshold('moves.page-cells', PAGE_CELLS_MAX, 1)
  }

  readonly step = async (): Promise<StepResult> => {
    const view = this.rows.view!
    const waiting = this.rows
      .waiting('copy')
      .filter((task) => !this.taken.has(task) && !this.guard.blocks(task))
    if (waiting.length === 0) return 'idle'
    const skipped = this.isUsed ? [] : waiting.filter(({ row }) => row.scheme === undefined)
    if (skipped.length > 0) {
      this.finish(skipped)
      return 'more'
    }
    waiting.sort((a, b) => splitsOf(a) - splitsOf(b))
    const first = waiting.findIndex((task) => sourceOf(view, task, this.batchMax) >= 0)
    if (first < 0) return 'later'
    const source = sourceOf(view, waiting[first]!, this.batchMax)
    const splits = splitsOf(waiting[first]!)
    // A batch takes neighboring partitions, so that its SSTables do not overlap those of others.
    const batch = waiting
      .slice(first, first + Math.max(1, Math.floor(this.batchMax / 2 ** splits)))
      .filter((task) => splitsOf(task) === splits && sourceOf(view, task, this.batchMax) === source)
    for (const task of batch) this.taken.add(task)
    const staged = new StagedCopy(this.ports, (task) => this.rows.isCurrent(task))
    try {
      await this.copy(source, batch, staged)
    } catch (error) {
      // The next attempt asks another holder.
      for (const task of batch) task.failures += 1
      throw error
    } finally {
      await staged.close()
      for (const task of batch) this.taken.delete(task)
    }
    return 'more'
  }

  private async copy(
    source: number,
    batch: readonly PartitionTask[],
    staged: StagedCopy,
  ): Promise<void> {
    invariant(source !== this.rows.view!.ownIndex, 'a joiner copies from another node')
    const { clock, store, relay, limits } = this.ports
    let left = batch
    let afterKey: Buffer | undefined
    const refused = new Map<PartitionTask, Error>()
    /** The tasks whose cells have all arrived, but may still be staged. */
    const arrived: PartitionTask[] = []
    const commit = async (): Promise<void> => {
      await staged.commit()
      if (arrived.some(({ row }) => row.scheme !== undefined)) await store.sync()
      this.finish(arrived.splice(0))
    }
    for (;;) {
      const first = left[0]
      left = left.filter((task) => this.rows.isCurrent(task))
      if (left.length === 0) break
      if (left[0] !== first) afterKey = undefined
      const view = this.rows.view!
      const peer = view.peers[source]
      if (peer === undefined) break
      const request = {
        epoch: view.map.epoch,
        partitions: left.map(({ partition }) => partition),
        ...(afterKey && { afterKey }),
        limit: this.pageCellsMax,
        keysOnly: false,
        packed: true,
        withHidden: true,
        wholeBytesMax: Math.min(limits.wholeBytes, this.link.wholeBytesMax),
      } satisfies PageParams
      const startedMs = clock.monotonicMs()
      const isRemote = view.isRemote(source)
      const page = isRemote
        ? parsePageAnswer(await relay().fetchPage(view, source, request))
        : await this.fetchPage(peer, request, left[0]!.failures)
      const firstWithCells = page.ends.length === 0 ? -1 : page.ends.readUInt32BE(0)
      const task = left.find(({ partition }) => partition === firstWithCells)
      try {
        if (task !== undefined) this.guard.admit(task, page.cells.length)
      } catch (error) {
        if (arrived.length > 0) await commit()
        throw error
      }
      const { until } = page
      const cut = until?.isCut === true ? until : undefined
      const isLarge = until !== undefined || staged.bytes + page.cells.length >= this.stagedBytesMin
      const isStaged = this.ingests && isLarge && !view.hasDatacenters
      await this.write(left, page, cut?.afterKey, refused, isStaged ? staged : undefined)
      const done = left.filter(
        ({ partition }) => until === undefined || partition < until.partition,
      )
      arrived.push(...done.filter((task) => !refused.has(task)))
      left = left.slice(done.length)
      const isDue = staged.bytes === 0 || staged.bytes >= this.stagedBytes || left.length === 0
      if (done.length > 0 && isDue) await commit()
      afterKey = until?.afterKey
      const rest = (bytes: number, tookMs: number) =>
        this.pace.spend(bytes, tookMs, isUrgent(view, batch), isRemote)
      await rest(page.cells.length, clock.monotonicMs() - startedMs)
      if (cut === undefined || left.length === 0 || !this.rows.isCurrent(left[0]!)) continue
      const { partition, afterKey: key } = cut
      const streamed = left[0]!
      const onPage = (bytes: number, tookMs: number) => {
        if (!isRemote) this.link.note(bytes, tookMs)
        this.guard.admit(streamed, bytes)
        this.ports.counters.bytesMoved += bytes
        return rest(bytes, tookMs)
      }
      const all = { epoch: request.epoch, partition, key, fromMs: 0, aboveMs: 0 }
      await this.ports.streams().receive(source, all, { onPage, bytesMax: () => this.pageBytesMax })
      afterKey = cqlPartitionEnd(key)
    }
    for (const error of refused.values()) throw error
  }

  private get pageBytesMax(): number {
    return Math.max(1, Math.min(this.link.bytes, this.guard.pageBytesMax))
  }

  private async fetchPage(
    peer: PeerLink,
    request: PageParams,
    failures: number,
  ): Promise<PackedPage> {
    const { calls, clock } = this.ports
    const timeoutMs = Math.min(PAGE_MS * 2 ** failures, PAGE_MS_MAX)
    const startedMs = clock.monotonicMs()
    let bytes = 0
    try {
      const call = { ...request, bytesMax: this.pageBytesMax }
      const page = parsePageAnswer(await calls.call(peer, 'page', call, timeoutMs))
      bytes = page.cells.length
      return page
    } finally {
      this.link.note(bytes, clock.monotonicMs() - startedMs)
    }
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
    staged: StagedCopy | undefined,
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
        const own = cells.subarray(from, Math.min(to, end))
        const mayStage = staged !== undefined && task.row.move?.stage === 'copying'
        writes.push(applyAll(partition, mayStage ? staged.take(task, own) : own))
        written.push(task)
      }
      from = to
    }
    const ended = await Promise.allSettled(writes)
    await staged?.write()
    counters.bytesMoved += cells.length
    ended.forEach((each, i) => {
      // If the partition's replicas have changed meanwhile, a refusal is not a failure.
      const task = written[i]!
      if (each.status === 'rejected' && this.rows.isCurrent(task)) refused.set(task, each.reason)
    })
  }

  private finish(tasks: readonly PartitionTask[]): void {
    for (const task of tasks) {
      invariant(task.work === 'copy', 'a partition is copied once')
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
 * How often the task's batch is halved. If all holders keep failing, one partition may be the
 * cause, for example by a damaged block. The batch then shrinks and waits behind the others, so
 * that in the end only that partition is left.
 */
function splitsOf({ failures, row }: PartitionTask): number {
  return Math.max(0, failures - NEAR_ATTEMPTS * row.holders.length)
}

/**
 * Returns the holder to copy from. Tasks are spread over the holders, and a task turns to the next
 * holder after each failure. Remote holders are asked only if the holders in this datacenter are
 * all down or have all failed. A lane of this machine comes first, since that needs no network.
 * @param span This many neighboring partitions prefer the same holder.
 * @returns -1 if no holder is live.
 */
function sourceOf(view: ClusterView, task: PartitionTask, span: number): number {
  const { partition, row, failures } = task
  const live = row.holders.filter((seat) => view.isLive(seat)).sort((a, b) => a - b)
  const sibling = live.find((seat) => view.isOnOwnMachine(seat))
  if (sibling !== undefined && failures === 0) return sibling
  const near = live.filter((seat) => !view.isRemote(seat))
  const sources = failures < NEAR_ATTEMPTS * near.length ? near : live
  return sources[(Math.floor(partition / span) + failures) % sources.length] ?? -1
}
