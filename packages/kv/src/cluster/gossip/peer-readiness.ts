import type { ClusterView } from '../topology/cluster-view'

/**
 * How long a starting node that has the cluster map waits for the other members. A longer wait
 * means that a link is broken, so the node then serves requests through the nodes that it reaches.
 */
const PATIENCE_MS = 60_000

type UsesSeat = (seat: number) => boolean

/**
 * Decides when a node that has just started is ready. A node "uses" a member if it considers the
 * member live and sends it requests; every heartbeat lists the members that its sender uses. Pure.
 *
 * A starting node reaches the others before all of them reach it. If it reported ready at that
 * moment, a rolling restart would stop the next node, and a member that does not use the started
 * node yet would have too few replicas. So a started node becomes ready only when it uses every
 * live member, and every live member uses it. Once this condition is met, it is never checked
 * again. Otherwise a broken link between two nodes would make both unready, although both can serve
 * requests through a third.
 */
export class PeerReadiness {
  /** By node id: which members that node uses. */
  private readonly reported = new Map<string, UsesSeat>()
  private wasComplete = false
  private untilMs = Number.POSITIVE_INFINITY

  /** Starts the wait, once there is a cluster map. @param nowMs By the monotonic clock. */
  begin(nowMs: number): void {
    this.untilMs = Math.min(this.untilMs, nowMs + PATIENCE_MS)
  }

  /** Handles a heartbeat. @param uses The seats that its sender uses. */
  onReport(nodeId: string, uses: UsesSeat): void {
    this.reported.set(nodeId, uses)
  }

  /** Why this node is not ready; undefined once all nodes use each other, or the wait is over. */
  reason(view: ClusterView | undefined, nowMs: number): string | undefined {
    if (view === undefined || this.wasComplete || nowMs >= this.untilMs) return undefined
    const missing = this.countMissing(view)
    this.wasComplete = missing === 0
    if (missing === 0) return undefined
    return `${missing} of ${view.everyone.length - 1} other nodes do not use this one yet, since its start`
  }

  /** How many live members do not use this node, or are not used by it. */
  private countMissing(view: ClusterView): number {
    const { ownIndex, everyone } = view
    const live = new Set(everyone.filter((seat) => view.isLive(seat)))
    const uses = (seat: number) => this.reported.get(view.map.seats[seat]!)
    const isLiveToOthers = (seat: number) => [...live].some((each) => uses(each)?.(seat))
    const isDone = (seat: number) => {
      if (!live.has(seat)) return !isLiveToOthers(seat)
      return uses(seat)?.(ownIndex) === true
    }
    return everyone.filter((seat) => seat !== ownIndex && !isDone(seat)).length
  }
}
