import type { ClusterView } from '../topology/cluster-view'

/**
 * How long a node waits for the others once it knows the cluster map. A longer wait means that a
 * link between two nodes is broken, so the node then serves requests through the remaining nodes.
 */
const PATIENCE_MS = 60_000

type UsesSeat = (seat: number) => boolean

/**
 * Whether the other members send requests to this node. Every heartbeat says which members its
 * sender uses. Pure.
 *
 * A node that has started reaches the others before all of them reach it. If an operator stops
 * another node at that moment, the third one has too few replicas. So a started node becomes ready
 * only when it uses every live member, and every live member uses it. This is checked only once
 * after the start. Later, a broken link between two nodes would otherwise make both unready,
 * although both can serve requests through the third.
 */
export class PeerReadiness {
  /** By node id: whether the node uses a seat; undefined if its release does not say. */
  private readonly reported = new Map<string, UsesSeat | undefined>()
  private wasComplete = false
  private untilMs = Number.POSITIVE_INFINITY

  /**
   * Starts the waiting time, because there is a cluster map. @param nowMs By the monotonic clock.
   */
  begin(nowMs: number): void {
    this.untilMs = Math.min(this.untilMs, nowMs + PATIENCE_MS)
  }

  /** Handles a node's heartbeat. @param uses Its seats; undefined from earlier releases. */
  onReport(nodeId: string, uses: readonly unknown[] | UsesSeat | undefined): void {
    this.reported.set(nodeId, typeof uses === 'object' ? (seat) => uses.includes(seat) : uses)
  }

  /**
   * Why this node is not ready yet; undefined once all nodes use each other, or the waiting time is
   * over.
   */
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
      return this.reported.has(view.map.seats[seat]!) && uses(seat)?.(ownIndex) !== false
    }
    return everyone.filter((seat) => seat !== ownIndex && !isDone(seat)).length
  }
}
