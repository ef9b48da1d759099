import {
  CELL_STAMP_AT,
  type ConsistencyCode,
  ConsistencyLevel,
  cellExpiryMs,
  cellKey,
  cellKind,
  cellValue,
  compareStamps,
  FeatureLevel,
  featureLevelOf,
  isSerial,
  isTombstone,
  type Offset,
  type Partition,
  reconcile,
  stampJustAfter,
  stampText,
  versionOf,
  withoutRecord,
} from '@cassiopeia/protocol'
import { quorumOf } from '../../cluster/topology/cluster-view'
import { includesMajority } from '../../cluster/topology/row-levels'
import type { Coordinator } from '../../replication/coordinator/coordinator'
import type { Requester } from '../../replication/coordinator/operation'
import type { PlacedCell } from '../../replication/replica/local-replica'
import { markStrength } from '../../replication/replica/weak-writes'
import { claimStamp, contentOf, stampBeside } from './stamp-claims'

/** How long a write waits for the replicas that its consistency level does not need. */
const LOOK_MS = 100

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
 *
 * Otherwise another version with that stamp may be under way: see `makeStampUnique`.
 */
export function putWithStamp(
  coordinator: Coordinator,
  requester: Requester,
  token: number,
  write: StampedWrite,
): void {
  const { reads, writes, shared } = coordinator
  const { cell, partition, hash, level, deadlineMs } = write
  const put = () => writes.put(requester, token, level, deadlineMs, cell, 0, partition, hash)
  const putUnique = () => {
    if (featureLevelOf(shared.view!.map) < FeatureLevel.stampClaims) put()
    else void makeStampUnique(coordinator, write).then(put)
  }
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
      if (isTied) {
        stampJustAfter(cell, 0)
        markGiven(coordinator, cell, 0, partition, level)
      }
      // Deferred, because the store may still be in the middle of this read.
      shared.ports.timers.soon(isTied ? put : putUnique)
    },
    onNotFound: () => shared.ports.timers.soon(putUnique),
    onFailed: (_token, error) => requester.onFailed(token, error),
    onWritten() {},
    spanOf: () => requester.spanOf?.(token),
  }
  const key = cellKey(cell, 0)
  reads.get(reader, token, level, deadlineMs, key, 0, key.length, partition, hash)
}

/**
 * Changes the write's stamp if a single replica or a claim (`stamp-claims.ts`) has it for another
 * content. The write that wins the tie-break ends up with the higher stamp. Never rejects.
 */
async function makeStampUnique(coordinator: Coordinator, write: StampedWrite): Promise<void> {
  const { shared } = coordinator
  const { cell, partition, level, deadlineMs, hasTtl } = write
  const content = contentOf(cell, hasTtl)
  const untilMs = (shared.ports.time.refresh() + deadlineMs) / 2
  try {
    const rival = await findRival(coordinator, write, untilMs)
    const order = rival
      ? reconcile(cell, 0, rival, 0)
      : content.compare(await claimStamp(shared, cell, content, untilMs))
    if (order === 0) return
    if (order > 0) stampJustAfter(cell, 0)
    else stampBeside(cell, content, -1n)
  } catch {
    // A write at ONE must not need a majority. It gets a stamp that only its content can have.
    stampBeside(cell, content, 1n)
  }
  markGiven(coordinator, cell, 0, partition, level)
}

/** Returns a version with the write's stamp and another content, if a replica reports one soon. */
async function findRival(
  { shared }: Coordinator,
  write: StampedWrite,
  untilMs: number,
): Promise<Buffer | undefined> {
  const stamp = stampText(write.cell, CELL_STAMP_AT)
  let rival: Buffer | undefined
  const note = (held?: Buffer) => {
    if (held === undefined || versionOf(held, 0) !== stamp) return true
    const plain = isSerial(held, 0) ? withoutRecord(held, 0) : held
    if (!isRepeatOf(write, plain, 0)) rival = plain
    return true
  }
  const { nowMs } = shared.ports.time
  const endMs = nowMs + Math.min(LOOK_MS, (untilMs - nowMs) / 2)
  // ALL asks no replica if one is down.
  const levels = [ConsistencyLevel.QUORUM, ConsistencyLevel.ALL]
  await Promise.all(
    levels.map((level) => shared.serial!.awaitCell(cellKey(write.cell, 0), level, note, endMs)),
  )
  return rival
}

/** Marks whether a write is weak, in a tag that this node has made from the write's content. */
export function markGiven(
  { shared: { view } }: Coordinator,
  cell: Buffer,
  at: Offset,
  partition: Partition,
  level: ConsistencyCode,
): void {
  if (view?.marksWeakWrites) markStrength(cell, at, !includesMajority(view.rowOf(partition), level))
}

function isRepeatOf({ cell, hasTtl }: StampedWrite, found: Buffer, at: number): boolean {
  if (isTombstone(found, at)) return isTombstone(cell, 0)
  if (isTombstone(cell, 0) || cellKind(cell, 0) !== cellKind(found, at)) return false
  const expiryMs = cellExpiryMs(found, at)
  const expiresAlike = hasTtl ? expiryMs > 0 : expiryMs === cellExpiryMs(cell, 0)
  return expiresAlike && cellValue(cell, 0).equals(cellValue(found, at))
}
