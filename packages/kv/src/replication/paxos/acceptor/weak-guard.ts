import type { Timers } from '@cassiopeia/env'
import {
  CELL_STAMP_AT,
  cellKey,
  cellSize,
  compareStamps,
  type KeyHash,
  KeySet,
  type Offset,
  type Partition,
  ReplicaOutcome,
  stampMs,
  versionOf,
} from '@cassiopeia/protocol'
import type { WriteSink } from '@cassiopeia/storage'
import type { HintGuard, Verdict } from '../../replica/local-replica'
import { LateRefusal } from '../../replica/outcomes'
import { PlainGuard, type PlainGuardParts } from '../../replica/plain-guard'
import { changedAt, isUnchangedCell, isWeakCell, weakWriteAbove } from '../../replica/weak-writes'

/** The size of the hash table of the times of weak writes. A power of two. */
const SLOTS = 4_096
/** The most rounds at a time. The next hint or repair finds the other writes again. */
const RESCUES_MAX = 1_024

export interface WeakGuardParts extends Omit<PlainGuardParts, 'onKept'> {
  /** Returns the version of a partition's replica set. */
  readonly rowVersion: (partition: Partition) => number
  /** Runs a round that applies a plain cell. */
  readonly apply: (plain: Buffer) => Promise<unknown>
  readonly timers: Timers
}

/** Rules 1 and 4 of `weak-writes.ts`. Only cells of rounds that change nothing cost a read. */
export class WeakGuard extends PlainGuard implements HintGuard {
  /** By the key's hash: the highest time of a weak write that has arrived. */
  private readonly newestMs = new Float64Array(SLOTS).fill(-1)
  /** The keys whose writes are being applied, as latin1. */
  private readonly rescuing = new KeySet()

  constructor(private readonly own: WeakGuardParts) {
    super({ ...own, onKept: (plain) => own.timers.soon(() => void this.rescue(plain)) })
  }

  override judge(cell: Buffer, at: Offset, partition: Partition, hash: KeyHash): Verdict {
    if (isWeakCell(cell, at)) {
      const slot = hash & (SLOTS - 1)
      this.newestMs[slot] = Math.max(this.newestMs[slot]!, stampMs(cell, at + CELL_STAMP_AT))
    } else if (!isUnchangedCell(cell, at)) return 'free'
    return super.judge(cell, at, partition, hash)
  }

  /** A move would miss a cell that is stored after the replica set has changed, so that is refused. */
  override judgeLater(
    cell: Buffer,
    partition: Partition,
    hash: KeyHash,
    onVerdict: (verdict: Verdict) => void,
  ): Promise<void> {
    const version = this.own.rowVersion(partition)
    return super.judgeLater(cell, partition, hash, (verdict) =>
      onVerdict(this.own.rowVersion(partition) === version ? verdict : 'unknown'),
    )
  }

  rescuesHint(hint: Buffer, partition: Partition, held: Buffer, heldAt: Offset): boolean {
    if (!isWeakCell(hint, 0) || !this.covers(partition)) return false
    const missed = this.hiddenBy(held, heldAt, hint, 0)
    if (missed !== undefined) this.own.timers.soon(() => void this.rescue(missed))
    return missed !== undefined
  }

  guardingHint(hint: Buffer, at: Offset, partition: Partition, sink: WriteSink): WriteSink {
    if (sink.ignoresNewer === true || !isWeakCell(hint, at)) return sink
    const copy = Buffer.from(hint.subarray(at, at + cellSize(hint, at)))
    return {
      onWritten: (token, newest, newestAt) => {
        if (newest !== undefined && this.rescuesHint(copy, partition, newest, newestAt)) {
          sink.onWriteFailed(token, new LateRefusal(ReplicaOutcome.hides))
        } else sink.onWritten(token, newest, newestAt)
      },
      onWriteFailed: (token, error) => sink.onWriteFailed(token, error),
    }
  }

  /** The slowest replica of a busy key always has pending cells, but seldom weak ones. */
  protected override mustSettle(cell: Buffer, at: Offset, hash: KeyHash): boolean {
    const mayBeWeak = this.newestMs[hash & (SLOTS - 1)]! >= stampMs(cell, changedAt(cell, at))
    return mayBeWeak && super.mustSettle(cell, at, hash)
  }

  protected override hiddenBy(
    cell: Buffer,
    at: Offset,
    held: Buffer,
    heldAt: Offset,
  ): Buffer | undefined {
    if (compareStamps(held, heldAt + CELL_STAMP_AT, cell, at + CELL_STAMP_AT) >= 0) return undefined
    return weakWriteAbove(versionOf(cell, at), held, heldAt)
  }

  private async rescue(plain: Buffer): Promise<void> {
    const name = cellKey(plain, 0).toString('latin1')
    if (this.rescuing.has(name) || this.rescuing.size >= RESCUES_MAX) return
    this.rescuing.add(name)
    await this.own.apply(plain).catch(() => {})
    this.rescuing.delete(name)
  }
}
