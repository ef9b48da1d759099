import {
  CELL_STAMP_AT,
  ChangeMark,
  type ChangesAnswer,
  cellKey,
  ROUND_BYTES,
  replicaBits,
  STAMP_BYTES,
  stampText,
  unpackCells,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import { avoidsHome, seatsAmong } from '../../cluster/topology/row-levels'
import { rowOfKey } from './feed-scope'
import { isCounted, type ReplicaChange, type Replicas } from './key-versions'
import { factorOf, type WatchLevel } from './watched-replicas'

/** Whether `replica` is in the watch's quorum, and got cells from another datacenter by repair. */
export function hasCopies(
  view: ClusterView,
  replica: string,
  { cells, marks }: ChangesAnswer,
  level: WatchLevel,
): boolean {
  if (!marks.includes(ChangeMark.copied)) return false
  return unpackCells(cells).some((cell, i) => {
    if (marks[i] !== ChangeMark.copied) return false
    const row = rowOfKey(view, cellKey(cell, 0))
    return seatsAmong(row, quorumOf(row, level).present.replicas).includes(view.seatOf(replica))
  })
}

/**
 * Decodes a member's changes. Each change comes with its key's replicas.
 * @param view This node's cluster map. Its placement must be at least as new as the member's.
 */
export function* decodeChanges(
  view: ClusterView,
  replica: string,
  { cells, marks, rounds }: ChangesAnswer,
  level: WatchLevel,
): Generator<readonly [ReplicaChange, Replicas]> {
  const seat = view.seatOf(replica)
  let roundAt = 0
  for (const [i, cell] of unpackCells(cells).entries()) {
    const mark = marks[i]!
    if (mark === ChangeMark.copied) continue
    const stamp = stampText(cell, CELL_STAMP_AT)
    const isLate = (mark & ChangeMark.late) !== 0
    const isAtomic = (mark & ChangeMark.atomic) !== 0
    let ballot = stamp
    let parent: string | undefined
    if (isAtomic) {
      ballot = stampText(rounds!, roundAt)
      parent = stampText(rounds!, roundAt + STAMP_BYTES)
      roundAt += ROUND_BYTES
    }
    const row = rowOfKey(view, cellKey(cell, 0))
    const replicas = replicasOf(view, row, level)
    const isHolder = row.holders.includes(seat) && isCounted(replicas, replica)
    // A joining node counts in Paxos rounds, but may lack earlier changes, so its plain writes are
    // skipped. Other nodes that are not replicas now may have been so when they got the change.
    if (!isAtomic && row.move?.joiner === seat) continue
    const isValueless = (mark & ChangeMark.valueless) !== 0
    const change = { cell, isValueless, replica, stamp, isAtomic, isLate, isHolder, ballot, parent }
    yield [row.scheme === undefined ? change : inDatacenters(change, mark, row, level), replicas]
  }
}

/** Adds the facts that matter for a key that is replicated across datacenters. */
function inDatacenters(
  change: ReplicaChange,
  mark: number,
  row: Row,
  level: WatchLevel,
): ReplicaChange {
  const mayBeFromAfar = (mark & ChangeMark.hinted) !== 0 && row.scheme!.length > 1
  if (!change.isAtomic || !avoidsHome(row, level)) return { ...change, mayBeFromAfar }
  // Only the *home* datacenters run Paxos. The watched datacenter may have been the home earlier,
  // and may still hold a proposal that only the new home can decide.
  if ((mark & ChangeMark.decided) === 0) return { ...change, mayBeFromAfar, ballot: undefined }
  return { ...change, mayBeFromAfar, isDecided: true, ballot: change.stamp, parent: undefined }
}

function replicasOf(view: ClusterView, row: Row, level: WatchLevel): Replicas {
  const idAt = (seat: number) => view.memberAt(seat)?.id ?? ''
  const { present, next, joint } = quorumOf(row, level)
  const isMajority = (some: ReadonlySet<string>) =>
    joint.isMet(replicaBits(row.targets, (seat) => some.has(idAt(seat))))
  const factor = factorOf(view, row, level)
  if (row.scheme === undefined) return { ids: row.targets.map(idAt), factor, isMajority }
  const ids = seatsAmong(row, present.replicas | next.replicas).map(idAt)
  return { ids, factor, isMajority, counted: seatsAmong(row, present.replicas).map(idAt) }
}
