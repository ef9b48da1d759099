import {
  CELL_STAMP_AT,
  type ConsistencyCode,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  compareStamps,
  isTombstone,
  reconcile,
  stampJustAfter,
} from '@cassiopeia/protocol'
import { quorumOf } from '../../cluster/topology/cluster-view'
import type { Coordinator } from '../../replication/coordinator/coordinator'
import type { Requester } from '../../replication/coordinator/operation'
import type { PlacedCell } from '../../replication/replica/local-replica'

/** A write whose stamp was given by the client, which saw it in an earlier answer. */
export interface StampedWrite extends PlacedCell {
  readonly level: ConsistencyCode
  readonly deadlineMs: number
  /** Whether the client gave a time to live. Each attempt then has a different expiry. */
  readonly hasTtl: boolean
}

/**
 * Writes a cell whose stamp may already name a version of the key. The key is read first, because a
 * version must not change under its stamp. If the read finds a version with that stamp:
 *
 * - A write with the same content is a repeat. The read has made sure that enough replicas have the
 *   version, so nothing is written.
 * - A write that wins the tie-break (`reconcile`) gets the next stamp.
 * - A write that loses is superseded, and is not sent: a store that keeps the version in a value
 *   file would mistake the write for a repeat (`reconcileStored`).
 */
export function putWithStamp(
  { reads, writes, shared }: Coordinator,
  requester: Requester,
  token: number,
  write: StampedWrite,
): void {
  const { cell, partition, hash, level, deadlineMs } = write
  const put = () => writes.put(requester, token, level, deadlineMs, cell, 0, partition, hash)
  const reader: Requester = {
    // An expired value keeps its stamp too.
    readsRemovals: true,
    onFound(_token, found, at) {
      const isTied = compareStamps(found, at + CELL_STAMP_AT, cell, CELL_STAMP_AT) === 0
      const isRepeat = isTied && isRepeatOf(write, found, at)
      if (isRepeat || (isTied && reconcile(cell, 0, found, at) < 0)) {
        const { required } = quorumOf(shared.view!.rowOf(partition), level).present
        requester.onWritten(token, required, required, !isRepeat, cell, CELL_STAMP_AT)
        return
      }
      if (isTied) stampJustAfter(cell, 0)
      // Deferred, because the store may still be in the middle of this read.
      shared.ports.timers.soon(put)
    },
    onNotFound: () => shared.ports.timers.soon(put),
    onFailed: (_token, error) => requester.onFailed(token, error),
    onWritten() {},
    spanOf: () => requester.spanOf?.(token),
  }
  const key = cellKey(cell, 0)
  reads.get(reader, token, level, deadlineMs, key, 0, key.length, partition, hash)
}

function isRepeatOf({ cell, hasTtl }: StampedWrite, found: Buffer, at: number): boolean {
  if (isTombstone(found, at)) return isTombstone(cell, 0)
  if (isTombstone(cell, 0) || cellKind(cell, 0) !== cellKind(found, at)) return false
  const expiryMs = cellExpiryMs(found, at)
  const expiresAlike = hasTtl ? expiryMs > 0 : expiryMs === cellExpiryMs(cell, 0)
  return expiresAlike && cellValue(cell, 0).equals(cellValue(found, at))
}
