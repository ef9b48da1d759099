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
import { DEFAULT_TUNING, type PaxosTuning } from '../common/paxos-tuning'
import { isNamedBy } from '../steps/known-cells'
import {
  refusalAbove,
  type Step,
  StepAnswer,
  StepKind,
  type StepSink,
  stepWith,
  TAKEN,
} from '../steps/step'
import { BaseCells } from './base-cells'

export interface SerialReplicaParts {
  readonly store: Pick<CellStore, 'read' | 'isPending' | 'settled'>
  readonly local: LocalReplica
  readonly log: Pick<PromiseLog, 'keep'>
  readonly stamper: Pick<Stamper, 'isTooFarAhead' | 'observe'>
  readonly monotonicMs: () => number
  readonly tuning?: Pick<PaxosTuning, 'largeCellBytes'>
  /** Returns an error if the partition's replicas have changed since the step's epoch. */
  readonly staleError?: (step: Step) => CassioError | undefined
}

/** A request that continues once its Paxos promise is durable. */
interface PromiseWaiter {
  onKept(): void
  onWriteFailed(token: number, error: CassioError): void
}

/**
 * The acceptor of Paxos: serves the steps (requests) of a round on this node's replica.
 *
 * - `prepare` promises durably to accept nothing older than the ballot, and returns the key's cell.
 * - `accept` stores the round's cell, unless a newer ballot is promised. It may also promise the
 *   coordinator's next ballot, so that the next round needs no prepare.
 * - `change` is an accept whose cell arrives as a difference from an earlier cell.
 * - `look` and `collect` return the cell, and promise nothing.
 */
export class SerialReplica {
  /** The next write of the promise log, and the steps that wait for it. */
  private kept: Promise<void> | undefined
  private waiting: PromiseWaiter[] = []
  private readonly bases: BaseCells

  constructor(private readonly parts: SerialReplicaParts) {
    this.bases = new BaseCells(parts.store, (parts.tuning ?? DEFAULT_TUNING).largeCellBytes)
  }

  serve(step: Step, sink: StepSink, token: number): void {
    const { kind, key, partition } = step
    const hash = keyHash(key, 0, key.length)
    if (kind === StepKind.accept) this.accept(step, hash, this.bases.keeping(step, sink), token)
    else if (kind === StepKind.change) this.change(step, hash, sink, token)
    // A closed partition is one that this node is joining and must empty first. It may still have
    // cells from an earlier time when this node held it, which may have been deleted elsewhere
    // since.
    else if (this.parts.local.closed.has(partition)) sink.onFailed(token, beingEmptied())
    else if (this.parts.local.distrusted.has(partition)) sink.onFailed(token, beingEmptied())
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
    // If this node's clock is behind, its own rounds would otherwise keep losing to such promises.
    if (next !== undefined) this.observes(next, 0)
    // An earlier promise of the next ballot would keep the cell itself out.
    const onTaken =
      next && (() => this.afterKept(this.promise(step, hash, isLocked(cell, 0)), writing))
    const writing: Writing = new Writing(sink, token, next === undefined ? 1 : 2, onTaken)
    const outcome = local.write(WriteMode.write, cell, 0, partition, hash, writing, 0, parent)
    if (outcome === undefined) return
    if (outcome === ReplicaOutcome.promised) {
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

  private change(step: Step, hash: number, sink: StepSink, token: number): void {
    this.bases.rebuild(step, hash, (cell) => {
      // The base may have come from the disk. A move that has advanced meanwhile relies on this
      // replica to accept nothing more from coordinators with the earlier map.
      const stale = this.parts.staleError?.(step)
      if (stale !== undefined) sink.onFailed(token, stale)
      else if (cell === undefined) {
        const answer = new StepAnswer()
        answer.isBaseMissing = true
        sink.onAnswer(token, answer)
      } else {
        const accept = stepWith(StepKind.accept, step, cell, step.parent)
        accept.ballot = step.ballot
        this.serve(accept, sink, token)
      }
    })
  }

  /**
   * Promises a step's ballot, in place of an earlier promise for the key. The Paxos promise binds
   * immediately. The returned `Promise` resolves once it is durable.
   */
  private promise(
    { kind, partition, key, ballot }: Step,
    hash: number,
    isKeyLocked: boolean,
  ): Promise<void> {
    const { local, log, monotonicMs } = this.parts
    const earlier = local.promises.of(hash, key)
    invariant(earlier === undefined || mayReplace(earlier, ballot!), 'promises never fall')
    const promise: OpenPromise = {
      partition,
      hash,
      key: copyOf(key, 0, key.length),
      ballot: copyOfStamp(ballot!, 0),
      madeMs: monotonicMs(),
      isLocked: isKeyLocked,
      isSuperseded: false,
      isPrepared: kind === StepKind.prepare,
    }
    local.promises.add(promise)
    return log.keep(promise)
  }

  /** Calls `waiter` when `kept`, a write of the promise log that many steps may share, ends. */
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

  /** Makes later stamps of this node exceed the given one. False if that is too far ahead. */
  private observes(stamps: Buffer, at: number): boolean {
    const { stamper } = this.parts
    if (stamper.isTooFarAhead(stamps, at)) return false
    stamper.observe(stamps, at)
    return true
  }
}

/** Reads the key's cell for a prepare or a look, and answers the step. */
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
    const { ballot, known, partition } = this.step
    const answer = new StepAnswer()
    if (cell !== undefined) {
      if (ballot !== undefined && !isLater(ballot, 0, cell, at + CELL_STAMP_AT)) {
        answer.above = copyOfStamp(cell, at + CELL_STAMP_AT)
      } else if (known !== undefined && isNamedBy(cell, at, known)) answer.isKnown = true
      else answer.cell = cell.subarray(at, at + cellSize(cell, at))
    }
    // `forgottenMs` says up to what time the key's tombstones may have been purged. Call it after
    // the read, to cover a tombstone that was purged just before the read.
    if (ballot !== undefined)
      answer.forgottenMs = this.parts.local.forgottenMs(partition, this.hash)
    this.sink.onAnswer(this.token, answer)
  }

  onReadFailed(_: number, error: CassioError): void {
    this.sink.onFailed(this.token, error)
  }

  onWriteFailed(_: number, error: CassioError): void {
    this.sink.onFailed(this.token, error)
  }
}

/** Answers an accept once its cell and the next ballot's promise, if any, are durable. */
class Writing implements WriteSink, PromiseWaiter {
  private answer = TAKEN

  /** @param left How many writes it waits for. */
  constructor(
    private readonly sink: StepSink,
    private readonly token: number,
    private left: number,
    readonly onTaken: (() => void) | undefined,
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

/**
 * Whether `ballot` may replace the promise: it is later, or equal. A move may have handed the same
 * ballot over before its prepare arrives.
 */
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
