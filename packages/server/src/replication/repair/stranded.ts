import { hasMajority } from '../../cluster/members/rebalance/row-moves'
import type { ClusterView, Row } from '../../cluster/topology/cluster-view'

/**
 * Whether a partition in the stage 'joining' has lost its majority to removals. No Paxos round can
 * end then, so the move must not wait for one.
 *
 * A replica therefore takes copied cells that its promise would keep out, and keeps the promise.
 * This is safe while the removed nodes stay stopped. Steps of earlier versions of the row are
 * refused, and those of this version find no majority. So a result that was proposed under the
 * promised ballot is either on a remaining replica, and is copied as the newest cell, or is gone.
 */
export function isStranded(view: ClusterView, row: Row): boolean {
  if (row.move?.stage !== 'joining') return false
  return !hasMajority(row, (seat) => view.memberAt(seat) !== undefined, row.scheme && row.sites?.of)
}
