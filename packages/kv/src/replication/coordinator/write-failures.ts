import {
  CassioError,
  type ErrorDetails,
  formatStamp,
  invariant,
  type NodeCause,
} from '@cassiopeia/protocol'
import { type Coordination, failureCode, replicaCause, shortfall } from './coordination'
import type { HintedWrites } from './hinted-writes'
import type { WriteOperation } from './operation'

/** Why a write fails: a code, or a whole error if this node itself refuses the write. */
type Reason = 'CASSIO_TIMEOUT' | 'CASSIO_FAILED' | CassioError

/**
 * Ends writes that have failed, and builds their errors. An error's `applied` is 'none' only if no
 * replica can hold the write. Otherwise it is 'unknown', and the replicas that lack the write get a
 * hint.
 */
export class WriteFailures {
  constructor(
    private readonly shared: Coordination,
    private readonly hinted: Pick<HintedWrites, 'onEnded'>,
  ) {}

  /** Handles a write whose replicas cannot reach its consistency level. */
  fail(write: WriteOperation): void {
    if (write.isOverdue) this.timeOut(write)
    // The write starts again when the newer map arrives.
    else if (write.core.isOutdated) this.shared.awaitMap()
    else this.giveUp(write, 'CASSIO_FAILED')
  }

  timeOut(write: WriteOperation): void {
    this.shared.counters.timeouts += 1
    this.giveUp(write, 'CASSIO_TIMEOUT')
  }

  /** Ends the write, and answers its client with an error. */
  giveUp(write: WriteOperation, reason: Reason): void {
    invariant(!write.acknowledged, 'an acknowledged write never fails')
    const error = this.errorOf(write, reason)
    // A write that is reported as not applied gets no hints: it must never take effect.
    if (error.applied === 'unknown') {
      this.shared.keepHints(write, write.cell, write.cellAt)
      this.hinted.onEnded(write)
    }
    this.shared.fail(write, error)
  }

  /** Builds the error, with a cause for each replica that has failed. The write goes on. */
  errorOf(write: WriteOperation, reason: Reason): CassioError {
    const { core, view, members, required, cell, stampAt } = write
    const causes: NodeCause[] = []
    const isLate = reason === 'CASSIO_TIMEOUT'
    members.forEach((member, replica) => {
      if (typeof reason !== 'string' || core.isHeldBy(replica) || !core.counts(replica)) return
      // Before the deadline, a live replica that has not answered yet has not failed.
      if (!isLate && core.isPending(replica) && view.isLive(member)) return
      causes.push(replicaCause(view, member, core.outcomeOf(replica)))
    })
    const what = core.dominated ? 'hold the write, below a newer version' : 'acknowledged the write'
    const isUnknown = write.restamps > 0 || write.isSpread || core.mayBeApplied()
    invariant(
      isUnknown || (core.holding | core.pending) === 0,
      'no replica may hold a write that is reported as not applied',
    )
    if (isUnknown) this.shared.serial?.failedWrites.note(cell, write.cellAt)
    const details: ErrorDetails = isUnknown
      ? { applied: 'unknown', causes, stamp: formatStamp(cell, stampAt) }
      : { applied: 'none', causes }
    if (typeof reason !== 'string') return new CassioError(reason.code, reason.message, details)
    const code = failureCode(reason, causes, isUnknown)
    return shortfall(code, what, core.received, required, details)
  }
}
