/** Tells whether some members alone could acknowledge writes to a keyspace. Pure. */
import { ConsistencyLevel, keyspaceById, keyspaceNumber, replicaBits } from '@cassiopeia/protocol'
import { type ClusterView, quorumOf, type Row } from './cluster-view'

/** Returns the rows of those of the keyspaces that have not been purged. */
export function rowsOfKeyspaces(view: ClusterView, ids: readonly number[]): Row[] {
  const exists = (id: number) => id === 0 || keyspaceById(view.map, id) !== undefined
  return ids.filter(exists).flatMap((id) => view.rowsOfBlock(keyspaceNumber(id)))
}

/**
 * Whether the members with these addresses could acknowledge a write to one of the rows. Removed
 * nodes count on their side, since these may only be cut off. Removed nodes alone do not count:
 * the operator has given up their data.
 */
export function haveQuorum(
  view: ClusterView,
  addresses: readonly string[],
  rows: readonly Row[],
): boolean {
  if (addresses.length === 0) return false
  const isNamed = (seat: number) =>
    view.memberAt(seat) === undefined || addresses.includes(view.addressOf(seat))
  return rows.some((row) =>
    quorumOf(row, ConsistencyLevel.QUORUM).present.isMet(replicaBits(row.targets, isNamed)),
  )
}
