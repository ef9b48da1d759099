import type { SweepRule } from '@cassiopeia/cql'
import {
  CELL_HEADER_BYTES,
  ConsistencyLevel,
  cellKey,
  isSerial,
  isTombstone,
  keyHash,
} from '@cassiopeia/protocol'
import type { Pacer } from './pacer'
import { MUTATION_MS, type SweepParts } from './sweep-parts'
import { mayJudge } from './sweep-schedule'

/** Changes wait until there are this many, so that many partitions share one sync of the disk. */
const WAITING_CELLS = 2_048
const WAITING_PASSES = 32
const WAITING_MS = 1_000
/** The most mutations in flight: one of each `Kind` for each pass that has waited. */
export const CHANGE_MUTATIONS_MAX: number = 3 * WAITING_PASSES
/** The most bytes in one mutation, unless it is a single cell; also the most that wait. */
const MUTATION_BYTES = 512 * 1024
/** Changes wait for the end of a comparison in steps of `POLL_MS`, at most `POLLS_MAX` times. */
const POLL_MS = 100
const POLLS_MAX = 100

/** One pass over a partition, as the writer of its changes sees it. */
export interface WritingPass {
  readonly partition: number
  readonly proofMs: number
  /** By this time on the monotonic clock, the reads that began before the proof have ended. */
  readonly notBeforeMs: number
  /** The partition's version in the cluster map when the pass began. */
  readonly version: number
  /** Set by the writer. The pass then ends, and is repeated under the next proof. */
  hasFailed: boolean
}

/**
 * Tombstones pass a full disk only among themselves. And a Paxos promise on a header makes a
 * replica refuse the whole mutation. So each of these kinds has its own mutations.
 */
type Kind = 'tombstones' | 'rewritten' | 'headers'

interface Waiting extends Record<Kind, Buffer[]> {
  readonly rule: SweepRule
}

/** Writes the sweep's changes to all replicas, with the stamp and the check of `SweepRule`. */
export class ChangeWriter {
  private waiting = new Map<WritingPass, Waiting>()
  private cells = 0
  private bytes = 0
  private sinceMs = 0

  constructor(
    private readonly parts: SweepParts,
    private readonly pacer: Pacer,
  ) {}

  /** @param change The cell that replaces `judged`. It still has the stamp of `judged`. */
  add(pass: WritingPass, rule: SweepRule, judged: Buffer, change: Buffer): void {
    if (this.cells === 0) this.sinceMs = this.parts.monotonicMs()
    let waiting = this.waiting.get(pass)
    if (waiting === undefined) {
      waiting = { rule, tombstones: [], rewritten: [], headers: [] }
      this.waiting.set(pass, waiting)
    }
    if (isSerial(judged, 0)) waiting.headers.push(change)
    else waiting[isTombstone(change, 0) ? 'tombstones' : 'rewritten'].push(change)
    this.cells += 1
    this.bytes += change.length
  }

  get isDue(): boolean {
    const { cells, bytes, waiting } = this
    if (cells >= WAITING_CELLS || bytes >= MUTATION_BYTES) return true
    const isOld = cells > 0 && this.parts.monotonicMs() >= this.sinceMs + WAITING_MS
    return isOld || waiting.size >= WAITING_PASSES
  }

  get isEmpty(): boolean {
    return this.cells === 0
  }

  /** Writes all waiting changes. Never rejects: a failure is recorded in its pass. */
  async flush(): Promise<void> {
    const { waiting } = this
    this.waiting = new Map()
    this.cells = 0
    this.bytes = 0
    await this.pacer.idle(Promise.all([...waiting].map((each) => this.writeAll(...each))))
  }

  private async writeAll(pass: WritingPass, waiting: Waiting): Promise<void> {
    const waitMs = pass.notBeforeMs - this.parts.monotonicMs()
    if (waitMs > 0) await this.pacer.sleep(waitMs)
    const writeKind = async (cells: readonly Buffer[]) => {
      for (const group of groupsOf(cells)) await this.write(pass, waiting.rule, group)
    }
    const onError = (error: Error & { code?: string }) => {
      pass.hasFailed = true
      // A comparison has begun on another replica. That is no fault.
      if (error.code !== 'CASSIO_STAMP_OLD' && !this.pacer.isClosed) this.parts.onFailed(error)
    }
    const { tombstones, rewritten, headers } = waiting
    await Promise.all(
      [tombstones, rewritten, headers].map((each) => writeKind(each).catch(onError)),
    )
  }

  private async write(pass: WritingPass, rule: SweepRule, changes: Buffer[]): Promise<void> {
    const { repair, partitions, counters, monotonicMs } = this.parts
    const { partition } = pass
    const { state } = repair
    // A write that has replaced a judged cell is above the proof of the pass. It wins against the
    // changes unless it is proven too. So the cells are read again only under a later proof.
    let checkedMs = pass.proofMs
    let cells = changes
    for (let polls = 0; ; polls += 1) {
      if (polls === POLLS_MAX || !this.isStillHeld(pass)) {
        pass.hasFailed = true
        return
      }
      const proofMs = state.cutoffs.provenOf(partition)
      if (!mayJudge(state, partition)) await this.pacer.sleep(POLL_MS)
      else if (proofMs === checkedMs) break
      else {
        const present = await Promise.all(cells.map((cell) => this.headOf(partition, cell)))
        cells = cells.filter((cell, i) => rule.isUnchanged(cell, present[i]))
        checkedMs = proofMs
      }
    }
    if (cells.length === 0) return
    for (const cell of cells) rule.stamp(cell, checkedMs)
    const deadlineMs = monotonicMs() + MUTATION_MS
    await partitions.mutate(partition, cells, ConsistencyLevel.LOCAL_QUORUM, deadlineMs)
    if (isTombstone(cells[0]!, 0)) counters.rowCellsRemoved += cells.length
    else counters.rowCellsRewritten += cells.length
  }

  /**
   * Whether the partition's replicas are those of the pass's beginning. Otherwise this node may
   * have dropped its cells meanwhile, and the pass may have missed some that a delete hides.
   */
  private isStillHeld({ partition, proofMs, version }: WritingPass): boolean {
    const { view, repair } = this.parts
    const row = view().rowOf(partition)
    const isSame = row.version === version && row.move === undefined
    return isSame && !this.pacer.isClosed && repair.state.cutoffs.provenOf(partition) >= proofMs
  }

  /** Returns a copy of the header of this replica's cell with the key of `change`. */
  headOf(partition: number, change: Buffer): Promise<Buffer | undefined> {
    const key = cellKey(change, 0)
    return new Promise((resolve, reject) => {
      const sink = {
        onRead: (_token: number, cell: Buffer | undefined, at: number) =>
          resolve(cell && Buffer.from(cell.subarray(at, at + CELL_HEADER_BYTES))),
        onReadFailed: (_token: number, error: Error) => reject(error),
      }
      this.parts.store.read(key, 0, key.length, partition, keyHash(key, 0, key.length), sink, 0)
    })
  }
}

function groupsOf(cells: readonly Buffer[]): Buffer[][] {
  const groups: Buffer[][] = []
  let left = 0
  for (const cell of cells) {
    if (cell.length > left || groups.at(-1)!.length === WAITING_CELLS) {
      groups.push([])
      left = MUTATION_BYTES
    }
    groups.at(-1)!.push(cell)
    left -= cell.length
  }
  return groups
}
