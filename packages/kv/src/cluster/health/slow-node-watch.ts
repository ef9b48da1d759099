import type { NodeDelays } from '@cassiopeia/protocol'
import { RecentDelays } from '../../base/telemetry/recent-delays'
import type { GossipCore } from '../gossip/gossip-core'
import type { ClusterView } from '../topology/cluster-view'
import type { Finding } from './own-problems'
import { findSlowNodes, typicalPingMs } from './slow-nodes'

/** A peer's delays are compared only if they have arrived within this time. */
const CURRENT_MS = 3_000
/**
 * A node is reported once it has been slow for this long. When the load of all nodes rises, a node
 * sees its own delays rise before the reports of its peers do.
 */
const CONFIRMED_MS = 5_000
/** The store remembers its slowest sync for up to this long. */
const SLOWEST_SYNC_KEPT_MS = 60_000

/** Measures this node's delays, and gives them to `findSlowNodes` with those of its peers. */
export class SlowNodeWatch {
  delays: NodeDelays = {}
  findings: readonly Finding[] = []
  private readonly loop = new RecentDelays()
  private readonly disk = new RecentDelays()
  private readonly ping = new RecentDelays()
  private starvedMs = Number.NEGATIVE_INFINITY
  /** When each finding was first made. */
  private foundMs = new Map<string, number>()

  constructor(private readonly gossip: Pick<GossipCore, 'stateOf' | 'arrivedMs'>) {}

  /** Call it once a second, with the present delays. `diskMs` is 0 if nothing was written. */
  tick(view: ClusterView, nowMs: number, loopMs: number, diskMs: number): void {
    this.loop.add(loopMs)
    this.disk.add(diskMs)
    const { near, all } = this.peersOf(view, nowMs)
    this.ping.add(typicalPingMs(near.map(({ latestMs }) => latestMs).filter((ms) => ms > 0)))
    this.delays = {
      loopMs: Math.max(1, Math.ceil(this.loop.recurringMs)),
      ...(this.disk.recurringMs > 0 && { diskMs: Math.ceil(this.disk.recurringMs) }),
      ...(this.ping.recurringMs > 0 && { pingMs: Math.ceil(this.ping.recurringMs) }),
    }
    const found = findSlowNodes({
      address: view.addressOf(view.ownIndex),
      own: this.delays,
      // Another datacenter may have other hardware and load. It counts only if this one has no peer.
      peers: (near.length > 0 ? near : all).flatMap(
        (peer) => (peer.isCurrent && peer.delays) || [],
      ),
      isReported: (kind) => this.findings.some((each) => each.kind === kind),
    })
    if (found.some(({ kind }) => kind === 'processor-slow')) this.starvedMs = nowMs
    this.foundMs = new Map(found.map(({ kind }) => [kind, this.foundMs.get(kind) ?? nowMs]))
    this.findings = found.filter(({ kind }) => nowMs - this.foundMs.get(kind)! >= CONFIRMED_MS)
  }

  /** Whether a slow processor may have caused the store's `slowestSyncMs`. */
  wasStarved(nowMs: number): boolean {
    return nowMs - this.starvedMs <= SLOWEST_SYNC_KEPT_MS
  }

  /** The live, connected members on other machines. `near` are those in this node's datacenter. */
  private peersOf(view: ClusterView, nowMs: number) {
    const seats = view.everyone.filter(
      (seat) => view.peers[seat]?.open && view.isLive(seat) && !view.isOnOwnMachine(seat),
    )
    const all = seats.map((seat) => {
      const { id, datacenter } = view.memberAt(seat)!
      const { latestMs } = view.peers[seat]!.roundTrips
      return {
        datacenter,
        latestMs,
        delays: this.gossip.stateOf(id)?.load.delays,
        isCurrent: nowMs - this.gossip.arrivedMs(id) <= CURRENT_MS,
      }
    })
    const own = view.memberAt(view.ownIndex)?.datacenter
    return { all, near: all.filter(({ datacenter }) => datacenter === own) }
  }
}
