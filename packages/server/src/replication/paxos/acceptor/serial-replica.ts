import {
  CassioError,
  CELL_STAMP_AT,
  cellSize,
  copyOf,
  invariant,
  isLocked,
  keyHash,
  ReplicaOutcome,
  STAMP_BYTES,
  stampMs,
  WriteMode,
} from '@cassiopeia/protocol'
import type { CellStore, ReadSink, WriteSink } from '@cassiopeia/storage'
import type { Stamper } from '../../../base/clock/stamper'
import type { LocalReplica } from '../../replica/local-replica'
import type { PromiseLog } from '../../replica/promise-log'
import { copyOfStamp, isLater, type OpenPromise } from '../../replica/promises'
import { refusalAbove, type Step, StepAnswer, StepKind, type StepSink, TAKEN } from '../steps/step'

export interface SerialReplicaParts {
  readonly store: Pick<CellStore, 'read' | 'isPending' | 'settled'>
  readonly local: LocalReplica
  readonly log: Pick<PromiseLog, 'keep'>
  readonly stamper: Pick<Stamper, 'isTooFarAhead' | 'observe'>
  readonly monotonicMs: () => number
}

/** A step that goes on once its promise is durable. */
interface PromiseWaiter {
  onKept(): void
  onWriteFailed(token: number, error: CassioError): void
}

/** This node as a replica in SERIAL operations: the acceptor of Paxos. */
export class SerialReplica {
  /** The log's next write, and the steps that wait for it. */
  private kept: Promise<void> | undefined
  private waiting: PromiseWaiter[] = []

  constructor(private readonly parts: SerialReplicaParts) {}

  serve(step: Step, sink: StepSink, token: number): void {
    const { kind, key, partition } = step
    const hash = keyHash(key, 0, key.length)
    if (kind === StepKind.accept) this.accept(step, hash, sink, token)
    // Such a partition has cells from an earlier time when this node held it. They may have been
    // deleted elsewhere since.
    else if (this.parts.local.closed.has(partition)) sink.onFailed(token, beingEmptied())
    else if (kind === StepKind.prepare) this.prepare(step, hash, sink, token)
    else new Reading(this.parts, step, hash, sink, token).begin()
  }

  private prepare(step: Step, hash: number, sink: StepSink, token: number): void {
    const { store, local } = this.parts
    const { partition, key } = step
    const ballot = step.ballot!
    const earlier = local.promises.of(hash, key)
    if (!this.observes(ballot, 0)) sink.onFailed(token, stampAhead())
    else if (stampMs(ballot, 0) <= local.cutoffs.cutoffOf(partition)) {
      sink.onAnswer(token, refusalAbove(this.cutoffOf(partition)))
    } else if (earlier !== undefined && !mayReplace(earlier, ballot)) {
      sink.onAnswer(token, refusalAbove(earlier.ballot))
    } else {
      const kept = this.promise(step, hash, earlier?.isLocked === true)
      const reading = new Reading(this.parts, step, hash, sink, token)
      // Cells that the store took before the promise must be visible to the read.
      if (!store.isPending(hash)) this.afterKept(kept, reading)
      else {
        Promise.all([kept, store.settled()]).then(
          () => reading.begin(),
          (error) => sink.onFailed(token, error),
        )
      }
    }
  }

  private accept(step: Step, hash: number, sink: StepSink, token: number): void {
    const { local } = this.parts
    const { partition, key, ballot: next, parent } = step
    const cell = step.cell!
    if (!this.observes(cell, CELL_STAMP_AT)) {
      sink.onFailed(token, stampAhead())
      return
    }
    if (next !== undefined && !isLater(next, 0, cell, CELL_STAMP_AT)) {
      const message = 'the next ballot does not follow the cell'
      sink.onFailed(token, new CassioError('CASSIO_INVALID', message))
      return
    }
    const writing = new Writing(sink, token, next === undefined ? 1 : 2)
    const outcome = local.write(WriteMode.write, cell, 0, partition, hash, writing, 0, parent)
    if (outcome === undefined) {
      if (next !== undefined) this.afterKept(this.promise(step, hash, isLocked(cell, 0)), writing)
    } else if (outcome === ReplicaOutcome.promised) {
      const promise = local.promises.of(hash, key)
      invariant(promise !== undefined, 'a promise has kept the cell out')
      sink.onAnswer(token, refusalAbove(promise.ballot))
    } else if (outcome === ReplicaOutcome.belowRepairCutoff) {
      sink.onAnswer(token, refusalAbove(this.cutoffOf(partition)))
    } else {
      writing.onWriteFailed(
        0,
        new CassioError('CASSIO_OVERLOADED', 'the replica has too much to do'),
      )
    }
  }

  /**
   * Promises a step's ballot, in place of an earlier one for the key. It binds immediately.
   * Resolves once the promise is durable.
   */
  private promise({ partition, key, ballot }: Step, hash: number, isHeld: boolean): Promise<void> {
    const { local, log, monotonicMs } = this.parts
    const earlier = local.promises.of(hash, key)
    invariant(earlier === undefined || mayReplace(earlier, ballot!), 'promises never fall')
    const promise: OpenPromise = {
      partition,
      hash,
      key: copyOf(key, 0, key.length),
      ballot: copyOfStamp(ballot!, 0),
      madeMs: monotonicMs(),
      isLocked: isHeld,
    }
    local.promises.add(promise)
    return log.keep(promise)
  }

  /** All steps whose promises share a write of the log also share the wait for it. */
  private afterKept(kept: Promise<void>, waiter: PromiseWaiter): void {
    if (kept === this.kept) {
      this.waiting.push(waiter)
      return
    }
    const waiting = [waiter]
    this.kept = kept
    this.waiting = waiting
    const take = () => {
      if (this.kept === kept) this.kept = undefined
      return waiting.splice(0)
    }
    kept.then(
      () => {
        for (const each of take()) each.onKept()
      },
      (error) => {
        for (const each of take()) each.onWriteFailed(0, error)
      },
    )
  }

  private cutoffOf(partition: number): Buffer {
    const cutoff = Buffer.alloc(STAMP_BYTES)
    this.parts.local.cutoffs.writeCutoff(partition, cutoff, 0)
    return cutoff
  }

  /** Makes this node's later stamps exceed a stamp. @returns false if it is too far ahead. */
  private observes(stamps: Buffer, at: number): boolean {
    const { stamper } = this.parts
    if (stamper.isTooFarAhead(stamps, at)) return false
    stamper.observe(stamps, at)
    return true
  }
}

/** The read of a prepare or a look. */
class Reading implements ReadSink, PromiseWaiter {
  constructor(
    private readonly parts: SerialReplicaParts,
    private readonly step: Step,
    private readonly hash: number,
    private readonly sink: StepSink,
    private readonly token: number,
  ) {}

  begin(): void {
    const { key, partition } = this.step
    this.parts.store.read(key, 0, key.length, partition, this.hash, this, 0)
  }

  onKept(): void {
    this.begin()
  }

  onRead(_: number, cell: Buffer | undefined, at: number): void {
    const { ballot, partition } = this.step
    const answer = new StepAnswer()
    if (cell !== undefined) {
      if (ballot !== undefined && !isLater(ballot, 0, cell, at + CELL_STAMP_AT)) {
        answer.above = copyOfStamp(cell, at + CELL_STAMP_AT)
      } else answer.cell = cell.subarray(at, at + cellSize(cell, at))
    }
    // This comes after the read, which may have missed a tombstone that was just purged.
    if (ballot !== undefined) answer.fenceMs = this.parts.local.forgottenMs(partition, this.hash)
    this.sink.onAnswer(this.token, answer)
  }

  onReadFailed(_: number, error: CassioError): void {
    this.sink.onFailed(this.token, error)
  }

  onWriteFailed(_: number, error: CassioError): void {
    this.sink.onFailed(this.token, error)
  }
}

/** An accept that waits until its cell is durable, and the promise of its next ballot, if any. */
class Writing implements WriteSink, PromiseWaiter {
  private answer = TAKEN

  /** @param left How many writes it waits for. */
  constructor(
    private readonly sink: StepSink,
    private readonly token: number,
    private left: number,
  ) {}

  onWritten(_: number, newest: Buffer | undefined, at: number): void {
    if (newest !== undefined) this.answer = refusalAbove(copyOfStamp(newest, at + CELL_STAMP_AT))
    this.onKept()
  }

  onKept(): void {
    this.left -= 1
    if (this.left === 0) this.sink.onAnswer(this.token, this.answer)
  }

  onWriteFailed(_: number, error: CassioError): void {
    if (this.left <= 0) return
    this.left = 0
    this.sink.onFailed(this.token, error)
  }
}

/** Earlier releases ask again with the same ballot if the cell did not fit into their answer. */
function mayReplace(promise: OpenPromise, ballot: Buffer): boolean {
  return isLater(ballot, 0, promise.ballot, 0) || ballot.equals(promise.ballot)
}

function beingEmptied(): CassioError {
  return new CassioError('CASSIO_OVERLOADED', 'the partition is being emptied')
}

function stampAhead(): CassioError {
  const message = "the operation is stamped too far ahead of this node's clock"
  return new CassioError('CASSIO_STAMP_AHEAD', message)
}
