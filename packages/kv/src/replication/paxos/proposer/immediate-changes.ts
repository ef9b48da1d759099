import type { Timer, Timers } from '@cassiopeia/env'
import {
  CassioError,
  cellKey,
  invariant,
  isHeaderCell,
  NO_STAMP,
  STAMP_BYTES,
} from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../../base/clock/stamper'
import type { Headers } from '../../large-collections/headers'
import type { PlacedCell } from '../../replica/local-replica'
import type { Task } from '../operations/advance'
import { late } from './round-work'
import { mayFollow, type SoleReplica } from './sole-replica'
import { advanceAlone } from './sole-round'

export interface ImmediateChangesParts {
  readonly sole: SoleReplica
  readonly headers: Headers
  readonly stamper: Pick<Stamper, 'stamp' | 'refusal' | 'servingRefusal'>
  /** Whether this node's rounds are changing the key, or have left state for its next round. */
  readonly hasRounds: (key: Buffer) => boolean
  /** Runs an operation in the key's queue. */
  readonly enqueue: (key: Buffer, operation: Task['run'], deadlineMs: number) => Promise<unknown>
  readonly timers: Timers
  readonly time: { refresh(): number }
  readonly wallMs: () => number
}

/** How often deadlines are checked, and thus how late a timeout may be noticed. */
const POLL_INTERVAL_MS = 20
/** The name (token) for operations here. It need not be unique, since no retry looks for it. */
const UNNAMED = Object.freeze([NO_STAMP])

/**
 * A fast path for atomic operations: runs one synchronously, if this node is the key's only replica
 * and nothing else is in progress for the key. The result is that of a round with this one
 * operation (`sole-round.ts`), but it needs no queue, no timer and no name. An operation that would
 * have to wait is left to the key's queue, before anything has changed.
 */
export class ImmediateChanges {
  /** The number of operations that wait for the store. */
  size = 0
  /** The waiting operations, and some that have ended since the last check of deadlines. */
  private pending: PendingChange[] = []
  private readonly ballot = Buffer.alloc(STAMP_BYTES)
  private timer: Timer | undefined

  constructor(readonly parts: ImmediateChangesParts) {}

  /**
   * @param partition This node must be its only replica.
   * @param operation It may only use `next` and `result` of its `Effect`.
   * @returns undefined if the operation needs the queue. Otherwise as `SerialService.run`.
   */
  run(
    key: Buffer,
    partition: number,
    hash: number,
    operation: Task['run'],
    deadlineMs: number,
  ): Promise<unknown> | undefined {
    const { sole, headers, stamper, time } = this.parts
    const { ballot } = this
    if (this.parts.hasRounds(key) || deadlineMs <= time.refresh()) return undefined
    if ((stamper.refusal() ?? stamper.servingRefusal) !== undefined) return undefined
    const found = sole.find(key, partition, hash)
    if (found === undefined) return undefined
    const wallMs = this.parts.wallMs()
    if (!stamper.stamp(ballot, 0, wallMs) || !mayFollow(ballot, found)) return undefined
    const elements = headers.begin('change')
    const task: Task = {
      tokens: UNNAMED,
      isRepeat: false,
      isNamed: false,
      mayRepeat: true,
      results: undefined,
      run: operation,
    }
    const input = { key, ballot, tasks: [task], wallMs, elements }
    const { done, cells } = advanceAlone(sole, partition, hash, found, input, headers)
    if (!elements.isConfirmed) return undefined
    const outcome = done.outcomes[0]!
    if (outcome.state === 'refused') return Promise.reject(outcome.error)
    invariant(outcome.state === 'done', 'a new operation on a key without a lock is carried out')
    if (!done.hasEffect) {
      this.onDecided(asHeader(found.cell), false)
      return Promise.resolve(outcome.result)
    }
    const pending = new PendingChange(this, key, operation, deadlineMs, outcome.result, cells)
    if (sole.give(cells, pending) !== undefined) return undefined
    this.pending.push(pending)
    this.size += 1
    this.timer ??= this.parts.timers.after(POLL_INTERVAL_MS, this.checkDeadlines)
    return pending.result
  }

  close(): void {
    this.timer?.cancel()
    for (const each of this.pending.splice(0)) {
      each.fail(new CassioError('CASSIO_CLOSED', 'the node is stopping', { applied: 'unknown' }))
    }
  }

  /**
   * Reports a large collection's header as decided. It takes the key from the cell, because the
   * caller's buffer may have been reused.
   */
  onDecided(header: Buffer | undefined, isChanged: boolean): void {
    if (header !== undefined) this.parts.headers.onDecided(cellKey(header, 0), header, isChanged)
  }

  /** Called once for each pending change, when its caller gets an answer. */
  onEnded(): void {
    invariant(this.size > 0, 'a change ends once')
    this.size -= 1
    if (this.size === 0) this.pending = []
  }

  private readonly checkDeadlines = (): void => {
    const { timers, time } = this.parts
    const nowMs = time.refresh()
    for (const each of this.pending) {
      if (!each.isOver && each.deadlineMs <= nowMs) each.fail(late({ mayBeDone: true }))
    }
    this.pending = this.pending.filter(({ isOver }) => !isOver)
    this.timer = this.size > 0 ? timers.after(POLL_INTERVAL_MS, this.checkDeadlines) : undefined
  }
}

/** An operation whose cells the store has taken, but has not confirmed yet. */
class PendingChange implements WriteSink {
  readonly result: Promise<unknown>
  isOver = false
  private cellsLeft: number
  private readonly header: Buffer | undefined
  private resolve!: (result: unknown) => void
  private reject!: (error: Error) => void

  constructor(
    private readonly owner: ImmediateChanges,
    private readonly key: Buffer,
    private readonly operation: Task['run'],
    readonly deadlineMs: number,
    private readonly answer: unknown,
    cells: readonly PlacedCell[],
  ) {
    this.cellsLeft = cells.length
    this.header = asHeader(cells[0]!.cell)
    this.result = new Promise((resolve, reject) => {
      this.resolve = resolve
      this.reject = reject
    })
  }

  /** The change counts as done even if the store has received a newer cell since. */
  onWritten(): void {
    this.cellsLeft -= 1
    if (this.cellsLeft > 0) return
    this.owner.onDecided(this.header, true)
    if (this.end()) this.resolve(this.answer)
  }

  onWriteFailed(_token: number, { code, message, applied }: CassioError): void {
    const { owner, key, operation, deadlineMs } = this
    if (applied !== 'none') this.fail(new CassioError(code, message, { applied: 'unknown' }))
    else if (this.end()) this.resolve(owner.parts.enqueue(key, operation, deadlineMs))
  }

  fail(error: CassioError): void {
    if (this.end()) this.reject(error)
  }

  /** @returns false if the caller has had an answer already. */
  private end(): boolean {
    if (this.isOver) return false
    this.isOver = true
    this.owner.onEnded()
    return true
  }
}

function asHeader(cell: Buffer | undefined): Buffer | undefined {
  return cell !== undefined && isHeaderCell(cell, 0) ? cell : undefined
}
