import type { ClusterView, Row } from '../../cluster/topology/cluster-view'
import { isHomeLost } from './decided-cells'

/**
 * Whether a partition's home has lost more than half of its replicas, and another datacenter is
 * taking over. No Paxos round can end until then, so the move must not wait for one. A replica
 * therefore takes copied cells that its promise would keep out, and keeps the promise.
 *
 * The operator has accepted the loss of what the old home may have decided. If only half of the
 * replicas are gone, nothing is given up, and rounds go on: see `paxos/proposer/round-quorum.ts`.
 */
export function isStranded(view: ClusterView, row: Row): boolean {
  return row.move?.stage === 'joining' && row.scheme !== undefined && isHomeLost(view, row)
}
