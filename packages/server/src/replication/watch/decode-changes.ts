import {
  CELL_STAMP_AT,
  ChangeMark,
  type ChangesAnswer,
  ConsistencyLevel,
  cellKey,
  ROUND_BYTES,
  replicaBits,
  STAMP_BYTES,
  stampText,
  unpackCells,
} from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from '../../cluster/topology/cluster-view'
import { rowOfKey } from './feed-scope'
import type { ReplicaChange, Replicas } from './key-versions'

/** Decodes a member's answer to the call 'changes'. Each change comes with its key's replicas. */
export function* decodeChanges(
  view: ClusterView,
  replica: string,
  { cells, marks, rounds, epoch }: ChangesAnswer,
): Generator<readonly [ReplicaChange, Replicas]> {
  const seat = view.seatOf(replica)
  // With a newer cluster map, a round may need other replicas than this node knows of.
  const isMapKnown = epoch === undefined || epoch <= view.map.epoch
  let roundAt = 0
  for (const [i, cell] of unpackCells(cells).entries()) {
    const mark = marks[i]!
    const stamp = stampText(cell, CELL_STAMP_AT)
    const isLate = (mark & ChangeMark.late) !== 0
    const isAtomic = rounds && (mark & ChangeMark.atomic) !== 0
    // Nodes of earlier releases mark a change as late whenever its ballot is not its stamp.
    let ballot = isAtomic === undefined && isLate ? undefined : stamp
    let parent: string | undefined
    if (isAtomic) {
      ballot = stampText(rounds!, roundAt)
      parent = stampText(rounds!, roundAt + STAMP_BYTES)
      roundAt += ROUND_BYTES
    }
    const row = rowOfKey(view, cellKey(cell, 0))
    const isHolder = row.holders.includes(seat)
    // A node that is only joining the replicas counts in rounds, but may lack earlier changes.
    // Other nodes may have been holders when they took the write, or be holders by a newer map.
    if (isAtomic === false && isMapKnown && row.move?.joiner === seat) continue
    if (!isMapKnown) ballot = undefined
    const isValueless = (mark & ChangeMark.valueless) !== 0
    const change = { cell, isValueless, replica, stamp, isAtomic, isLate, isHolder, ballot, parent }
    yield [change, replicasOf(view, row)]
  }
}

function replicasOf(view: ClusterView, row: Row): Replicas {
  const idAt = (seat: number) => view.memberAt(seat)?.id ?? ''
  const isMajority = (some: ReadonlySet<string>) => {
    const bits = replicaBits(row.targets, (seat) => some.has(idAt(seat)))
    return quorumOf(row, ConsistencyLevel.QUORUM).joint.isMet(bits)
  }
  return { ids: row.targets.map(idAt), factor: row.factor, isMajority }
}
