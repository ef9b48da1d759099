import {
  BEHIND,
  BEHIND_PARTS,
  isWholeToken,
  KeyPart,
  keyWithin,
  PARTITION_KEY_AT,
  PostingJudge,
  TOKEN_END,
  tablePrefix,
} from '@cassiopeia/cql'
import { tuningOf } from '@cassiopeia/env'
import { partitionOfKey } from '@cassiopeia/placement'
import { afterPrefix, cellKey, cellSize, copyOf, totalLength } from '@cassiopeia/protocol'
import { Pacer, WORK_SHARE } from '../sweep/pacer'
import type { IndexParts } from './index-parts'
import type { StoredIndex } from './stored-index'
import { type Pace, rowOfPosting, type Span, termOfPosting, walk, walkPage } from './walk'

/** This many postings of each page are checked. If a quarter of them are stale, all are checked. */
const SAMPLES = 8
/**
 * A pass begins after this many changes for each posting that the last pass has kept; after one for
 * each if none was stale and no cell was swept, as in a table that only grows.
 */
const CHANGES_SHARE = 1 / 4
/** The time between the passes of an index with many changes, and with a few or with moves. */
const BUSY_PAUSE_MS = 5_000
const CALM_PAUSES = 720
/** At most this many spans of look-ups are cleaned at a time, and begun in a second. */
const SUSPECTS_MAX = 4
/** The cleaner must keep up with writes, each of which costs about as much as a check. */
const CLEANING_SHARE = 1 / 2
/** The cleaner rests after reading this many rows, or as many cells as cost the same. */
const SLICE_ROWS = 64
const ROW_CELLS = 16

interface Task {
  readonly index: StoredIndex
  span: Span
  /** Undefined for the span of a look-up. */
  readonly pass?: Pass
  /** If set, these postings are checked instead of the span. */
  readonly postings?: Buffer[]
}

/** A walk over all postings of an index. The first three fields tell how things were at its start. */
interface Pass {
  readonly changes: number
  readonly bytes: number
  readonly epoch: number
  keptPostings: number
  keptBytes: number
  foundStale?: true
  endedMs: number
}

/**
 * Removes the postings that overwrites, deletes and moves have left. It takes no locks:
 *
 * 1. Take a local stamp, and wait until all earlier writes are visible.
 * 2. Let `PostingJudge` see the cells of each row. If they cannot be read, its postings stay.
 * 3. Write tombstones with the stamp of step 1. Any cell that step 2 has missed was written after
 *    step 1, so its postings win against these tombstones.
 *
 * Walking a posting costs far less than reading its row, so the cleaner samples each page first.
 * Passes over a whole index bound its size. The spans that look-ups have just read are cleaned too,
 * because stale postings crowd under few terms, such as a queue's status "new".
 */
export class Cleaner {
  private readonly passes = new WeakMap<StoredIndex, Pass>()
  /** Tasks take turns, one page at a time. */
  private readonly tasks = new Map<StoredIndex | string, Task>()
  private suspects: Task[] = []
  private readonly pacer: Pacer
  private share = WORK_SHARE
  private spent = 0
  private running: Promise<void> | undefined

  constructor(private readonly parts: IndexParts) {
    this.pacer = new Pacer(parts.ports.timers, () => parts.time.refresh())
  }

  /** Notes a span of postings that a look-up has read. */
  suspect(index: StoredIndex, { partition, lower, upper }: Span): void {
    // The further look-ups of a query keep one bound. They must not crowd out other queries.
    const continues = ({ span, postings }: Task) =>
      !postings && ((lower && span.lower?.equals(lower)) || (upper && span.upper?.equals(upper)))
    if (this.suspects.length >= SUSPECTS_MAX || this.suspects.some(continues)) return
    this.suspects.push({ index, span: { partition, lower, upper } })
  }

  /** Notes scattered postings, many of which may be stale. */
  suspectPostings(index: StoredIndex, postings: Buffer[]): void {
    const span = { partition: index.partition, lower: cellKey(postings.at(-1)!, 0) }
    if (this.suspects.length < SUSPECTS_MAX) this.suspects.push({ index, span, postings })
  }

  tick(nowMs: number): void {
    const { catalogue, node } = this.parts
    const { tasks } = this
    const { epoch } = node.view.map
    for (const index of catalogue.indexes.values()) {
      if (!index.isBuilt || tasks.has(index) || !this.isDue(index, nowMs, epoch)) continue
      const { changes, bytes, partition } = index
      const pass = { changes, bytes, epoch, keptPostings: 0, keptBytes: 0, endedMs: 0 }
      tasks.set(index, { index, span: { partition }, pass })
      index.isSwept = false
    }
    for (const task of this.suspects.splice(0)) {
      const name = task.span.lower!.toString('latin1')
      const isFull = [...tasks.values()].filter(({ pass }) => !pass).length >= SUSPECTS_MAX
      if (!isFull && !tasks.has(name)) tasks.set(name, task)
    }
    if (tasks.size === 0) return
    this.running ??= this.run().finally(() => {
      this.running = undefined
    })
  }

  async close(): Promise<void> {
    this.pacer.close()
    await this.running
  }

  private isDue(index: StoredIndex, nowMs: number, epoch: number): boolean {
    const last = this.passes.get(index)
    if (last === undefined) return true
    const changes = index.changes - last.changes
    const pauseMs = tuningOf(this.parts.ports).threshold('indexes.pause-ms', BUSY_PAUSE_MS, 100)
    const share = last.foundStale || index.isSwept ? CHANGES_SHARE : 1
    const pauses = changes > last.keptPostings * share ? 1 : CALM_PAUSES
    return (changes > 0 || epoch !== last.epoch) && nowMs >= last.endedMs + pauses * pauseMs
  }

  /** Ends when no task has made progress. A page that has failed is repeated after the next tick. */
  private async run(): Promise<void> {
    this.pacer.begin()
    for (let isBusy = true; isBusy; ) {
      isBusy = false
      for (const [name, task] of this.tasks) {
        if (this.pacer.isClosed) return
        const goesOn = task.index.isBuilt && (await this.cleanPage(task).catch(() => undefined))
        if (goesOn === false) this.tasks.delete(name)
        isBusy ||= goesOn === true
      }
    }
  }

  /** @returns whether the task goes on; undefined if it must wait. */
  private async cleanPage(task: Task): Promise<boolean | undefined> {
    const { store, local, ports, node } = this.parts
    const { index, pass } = task
    const page = task.postings ?? []
    const { rest, keys } = task.postings
      ? { rest: undefined, keys: 0 }
      : await walkPage(store, task.span, (cells, at) => {
          page.push(copyOf(cells, at, at + cellSize(cells, at)))
          return true
        })
    await this.pace(keys)
    const stride = tuningOf(ports).threshold(
      'indexes.stride',
      Math.ceil(page.length / SAMPLES) || 1,
      1,
    )
    const offset = Math.floor(ports.random.unit() * stride)
    const sample = page.filter((_, at) => at % stride === offset)
    let stale = await this.staleAmong(index, sample)
    const isDirty = 4 * stale.length >= sample.length
    this.share = isDirty ? CLEANING_SHARE : WORK_SHARE
    if (stale.length > 0) {
      if (local.indexedIngestions > 0) return undefined
      stale = await this.remove(index, isDirty ? page : stale)
    }
    task.span = rest ?? task.span
    if (pass === undefined) return rest !== undefined && isDirty
    if (stale.length > 0) pass.foundStale = true
    pass.keptPostings += page.length - stale.length
    pass.keptBytes += totalLength(page) - totalLength(stale)
    if (rest !== undefined) return true
    index.bytes += pass.keptBytes - pass.bytes
    this.passes.set(index, { ...pass, endedMs: node.nowMs() })
    return false
  }

  /** Steps 1 to 3. Returns the postings that were stale. */
  private async remove(index: StoredIndex, postings: readonly Buffer[]): Promise<Buffer[]> {
    const { store, catalogue } = this.parts
    const stamp = catalogue.writer.takeStamp()
    await this.pacer.idle(store.settled())
    const stale = await this.staleAmong(index, postings)
    const keys = index.isBuilt ? stale.map((posting) => cellKey(posting, 0)) : []
    await this.pacer.idle(catalogue.writer.put(index.partition, keys, undefined, stamp))
    index.observer?.onRemoved(keys)
    return stale
  }

  private async staleAmong(index: StoredIndex, postings: readonly Buffer[]): Promise<Buffer[]> {
    const rows = new Map<string, Map<string, Buffer>>()
    for (const posting of postings) {
      const row = rowOfPosting(posting, 0)
      rows.set(row, (rows.get(row) ?? new Map()).set(termOfPosting(posting, 0), posting))
    }
    const stale: Buffer[] = []
    for (const [row, terms] of rows) {
      const judge = new PostingJudge(index.definition, index.limits, row, new Set(terms.keys()))
      const visit = (cells: Buffer, at: number) => {
        judge.add(cells.subarray(at, at + cellSize(cells, at)))
        return !judge.isDecided
      }
      try {
        for (const span of this.spansOf(index, row)) {
          await walk(this.parts.store, span, visit, this.pace)
        }
      } catch (error) {
        if (this.pacer.isClosed) throw error
        continue
      }
      for (const [term, posting] of terms) if (judge.isStale(term)) stale.push(posting)
    }
    return stale
  }

  /** Returns the cells that a `PostingJudge` needs. */
  private spansOf({ definition }: StoredIndex, row: string): Span[] {
    const key = Buffer.concat([tablePrefix(definition.table), Buffer.from(row, 'latin1')])
    const partition = partitionOfKey(key, this.parts.node.view.table.partitionBits)
    if (isWholeToken(row)) {
      return [{ partition, lower: key, upper: afterPrefix(key.subarray(0, TOKEN_END)) }]
    }
    const prefix = key.subarray(0, PARTITION_KEY_AT + key.readUInt16BE(TOKEN_END))
    const lower = keyWithin(prefix, KeyPart.statics)
    const isOnlyRow = key.length === lower.length
    if (isOnlyRow) return [{ partition, lower, upper: keyWithin(prefix, BEHIND_PARTS) }]
    return [
      { partition, lower, upper: keyWithin(prefix, KeyPart.ranges) },
      { partition, lower: key, upper: keyWithin(key, BEHIND) },
    ]
  }

  private readonly pace: Pace = (keys) => {
    if (this.pacer.isClosed) throw new Error('the node is stopping')
    this.spent += 1 + keys / ROW_CELLS
    if (this.spent < SLICE_ROWS) return undefined
    this.spent = 0
    return this.pacer.rest(this.share)
  }
}
