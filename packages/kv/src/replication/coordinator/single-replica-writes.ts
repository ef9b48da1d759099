import type { Timer } from '@cassiopeia/env'
import {
  type CallToken,
  CassioError,
  CELL_STAMP_AT,
  type ConsistencyCode,
  cellKey,
  cellSize,
  invariant,
  type KeyHash,
  type Offset,
  type Partition,
  type ReplicaOutcome,
  STAMP_BYTES,
  WriteMode,
} from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'
import type { MemoryPage } from '../../base/common/memory-pages'
import { Outcome, Verb } from '../../base/telemetry/request-times'
import { writeRefusal, writtenOutcome } from '../replica/outcomes'
import type { Coordination } from './coordination'
import type { Requester } from './operation'

const NOTHING = Buffer.alloc(0)
/** How often deadlines are checked, and thus how late a timeout may be noticed. */
const POLL_INTERVAL_MS = 20

/** A write that the fast path (`SingleReplicaWrites`) hands over. Its cell is a copy. */
export interface SingleReplicaWrite {
  readonly requester: Requester
  readonly token: CallToken
  readonly level: ConsistencyCode
  readonly startedMs: number
  readonly deadlineMs: number
  readonly cell: Buffer
}

export interface SingleReplicaWritesOwner {
  /**
   * This node refuses the write, or holds a newer version. At offset `newestAt`, `newest` contains
   * a stamp: that of the newer version, or the repair cutoff if the write was refused because its
   * stamp is not above that cutoff.
   */
  onRefused(
    write: SingleReplicaWrite,
    outcome: ReplicaOutcome,
    newest?: Buffer,
    newestAt?: number,
  ): void
  /** The deadline has passed, and the store has not answered. */
  onLate(write: SingleReplicaWrite): void
}

/**
 * A fast path for writes whose only replica is this node. Usually the store confirms such a write,
 * and nothing else is to be done. So the write gets no `WriteOperation`, only a number that indexes
 * parallel arrays. If the write is refused, is late or meets a newer version, the
 * `SingleReplicaWritesOwner` takes it over.
 */
export class SingleReplicaWrites implements WriteSink {
  /** The number of writes that have not been answered. */
  size = 0
  /** Indexed by write number. Undefined once the write is answered, or if the number is free. */
  private readonly requesters: (Requester | undefined)[] = []
  private readonly tokens: number[] = []
  private readonly levels: ConsistencyCode[] = []
  private readonly startsMs: number[] = []
  private readonly deadlinesMs: number[] = []
  private readonly cells: Buffer[] = []
  private readonly cellAts: number[] = []
  /**
   * The memory page of each cell that the coordinator has allocated itself. A page is not reused
   * until its writes have ended.
   */
  private readonly pages: (MemoryPage | undefined)[] = []
  private readonly free: number[] = []
  private readonly cutoff = Buffer.alloc(STAMP_BYTES)
  private timer: Timer | undefined

  constructor(
    private readonly shared: Coordination,
    private readonly owner: SingleReplicaWritesOwner,
  ) {}

  /**
   * @param cell Already stamped. It must not change until the requester is answered.
   * @param page The memory page in which the cell lies.
   */
  put(
    requester: Requester,
    token: CallToken,
    level: ConsistencyCode,
    deadlineMs: number,
    cell: Buffer,
    at: Offset,
    partition: Partition,
    hash: KeyHash,
    page: MemoryPage | undefined,
  ): void {
    const { local, ports } = this.shared
    const number = this.free.pop() ?? this.requesters.length
    invariant(this.requesters[number] === undefined, 'a number belongs to one write')
    this.requesters[number] = requester
    this.tokens[number] = token
    this.levels[number] = level
    this.startsMs[number] = ports.time.nowMs
    this.deadlinesMs[number] = deadlineMs
    this.cells[number] = cell
    this.cellAts[number] = at
    this.pages[number] = page
    page?.retain()
    this.size += 1
    this.timer ??= ports.timers.after(POLL_INTERVAL_MS, this.checkDeadlines)
    const sink = this.shared.spanOf(requester, token)?.committing(this) ?? this
    const outcome = local.write(WriteMode.write, cell, at, partition, hash, sink, number)
    if (outcome === undefined) return
    local.writeLimit(outcome, partition, this.cutoff, 0)
    this.refuse(number, outcome, this.cutoff, 0)
  }

  onWritten(number: number, newest: Buffer | undefined, newestAt: Offset): void {
    if (newest !== undefined) {
      this.refuse(number, writtenOutcome(newest, newestAt), newest, newestAt + CELL_STAMP_AT)
      return
    }
    const requester = this.requesters[number]
    const cell = this.cells[number]!
    const page = this.pages[number]
    // `settle` releases the page, but the requester still has to read the stamp from it.
    page?.retain()
    this.settle(number)
    this.free.push(number)
    const stampAt = this.cellAts[number]! + CELL_STAMP_AT
    if (requester !== undefined) {
      const { times, slow, ports } = this.shared
      const level = this.levels[number]!
      const startedMs = this.startsMs[number]!
      times.end(Verb.write, level, Outcome.ok, startedMs)
      const tookMs = ports.time.nowMs - startedMs
      if (tookMs >= slow.limitMs) {
        times.judge(Verb.write, level, Outcome.ok, tookMs, cellKey(cell, stampAt - CELL_STAMP_AT))
      }
      requester.onWritten(this.tokens[number]!, 1, 1, false, cell, stampAt)
    }
    page?.release()
  }

  onWriteFailed(number: number, error: CassioError): void {
    this.refuse(number, writeRefusal(error))
  }

  /** Called when the node stops. Rejects the writes that have not been answered. */
  close(): void {
    this.timer?.cancel()
    for (let number = 0; number < this.requesters.length; number += 1) {
      const write = this.take(number)
      const closed = new CassioError('CASSIO_CLOSED', 'the node is stopping', {
        applied: 'unknown',
      })
      write?.requester.onFailed(write.token, closed)
    }
  }

  private refuse(
    number: number,
    outcome: ReplicaOutcome,
    newest?: Buffer,
    newestAt?: number,
  ): void {
    const write = this.take(number)
    this.free.push(number)
    if (write !== undefined) this.owner.onRefused(write, outcome, newest, newestAt)
  }

  private readonly checkDeadlines = (): void => {
    const { time, timers } = this.shared.ports
    const nowMs = time.refresh()
    for (let number = 0; number < this.requesters.length && this.size > 0; number += 1) {
      if (this.deadlinesMs[number]! > nowMs) continue
      // The write's number is not used again until the store has answered.
      const write = this.take(number)
      if (write !== undefined) this.owner.onLate(write)
    }
    this.timer = this.size > 0 ? timers.after(POLL_INTERVAL_MS, this.checkDeadlines) : undefined
  }

  /** @returns undefined if the requester has been answered. */
  private take(number: number): SingleReplicaWrite | undefined {
    const requester = this.requesters[number]
    if (requester === undefined) return undefined
    const cell = this.cells[number]!
    const at = this.cellAts[number]!
    this.settle(number)
    return {
      requester,
      token: this.tokens[number]!,
      level: this.levels[number]!,
      startedMs: this.startsMs[number]!,
      deadlineMs: this.deadlinesMs[number]!,
      // The cell may lie in a page that is reused for other writes.
      cell: Buffer.from(cell.subarray(at, at + cellSize(cell, at))),
    }
  }

  private settle(number: number): void {
    if (this.requesters[number] === undefined) return
    this.requesters[number] = undefined
    // A reference to a cell would keep its whole buffer in memory.
    this.cells[number] = NOTHING
    this.pages[number]?.release()
    this.pages[number] = undefined
    this.size -= 1
    invariant(this.size >= 0, 'a write is answered once')
  }
}
