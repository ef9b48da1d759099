import { CassioError, isSerial, ReplicaOutcome } from '@cassiopeia/protocol'

/** Maps the results of this node's store to the answers that a coordinator counts. */

/** The byte after a newer version's stamp in an answer, unless `RecentCells` disputes the write. */
export const UNDISPUTED = 1

/** A refusal that is reported to the sink, because `LocalReplica.write` has already returned. */
export class LateRefusal extends CassioError {
  constructor(readonly outcome: ReplicaOutcome) {
    super('CASSIO_OVERLOADED', 'the replica cannot take the cell now')
  }
}

/**
 * Returns a replica's answer after it has written a cell.
 * @param newest A newer version that the store already had, at `newest[at]`.
 */
export function writtenOutcome(newest: Buffer | undefined, at: number): ReplicaOutcome {
  if (newest === undefined) return ReplicaOutcome.applied
  return isSerial(newest, at) ? ReplicaOutcome.serialStands : ReplicaOutcome.dominated
}

/** Returns a replica's answer when its store has refused a write. */
export function writeRefusal(error: CassioError): ReplicaOutcome {
  if (error instanceof LateRefusal) return error.outcome
  if (error.applied === 'unknown') return ReplicaOutcome.storage
  switch (error.code) {
    case 'CASSIO_OVERLOADED':
      return ReplicaOutcome.overloaded
    case 'CASSIO_DISK_FULL':
      return ReplicaOutcome.diskFull
    default:
      return ReplicaOutcome.storage
  }
}

/** Returns a replica's answer when its store could not read a key. */
export function readRefusal(error: CassioError): ReplicaOutcome {
  if (error.code === 'CASSIO_OVERLOADED') return ReplicaOutcome.overloaded
  if (error.code === 'CASSIO_TIMEOUT') return ReplicaOutcome.expired
  return error.code === 'CASSIO_CORRUPT' ? ReplicaOutcome.damaged : ReplicaOutcome.storage
}
