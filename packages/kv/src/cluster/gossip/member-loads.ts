import type { NodeLoad } from '@cassiopeia/protocol'
import type { LoopTime } from '../../base/transport/loop-time'
import type { PeerCalls } from '../../base/transport/peer-calls'
import type { ClusterView } from '../topology/cluster-view'
import { parseStates } from './endpoint-state'
import type { GossipCore } from './gossip-core'

/** If a member does not report its load within this time, its earlier load is shown. */
const ANSWER_MS = 1_000
/** A load report up to this age is not fetched again, so that many callers cause few calls. */
const CURRENT_MS = 2_000

export interface MemberLoadsParts {
  readonly core: GossipCore
  readonly calls: Pick<PeerCalls, 'call'>
  readonly time: LoopTime
  readonly view: () => ClusterView | undefined
  /** Whether heartbeats deliver every member's load once a second. */
  readonly areGossiped: () => boolean
}

/**
 * Provides the loads and problems that members report. In a large cluster, heartbeats carry these
 * reports rarely and only between connected nodes, so this class fetches them on demand.
 */
export class MemberLoads {
  private asking: Promise<void> | undefined

  constructor(private readonly parts: MemberLoadsParts) {}

  readonly of = (nodeId: string): NodeLoad | undefined => this.parts.core.stateOf(nodeId)?.load

  /** A number that changes when the member restarts. */
  generationOf(nodeId: string): number | undefined {
    return this.parts.core.stateOf(nodeId)?.generation
  }

  /** When the member's last report arrived, by the monotonic clock; -Infinity if none has. */
  arrivedMs(nodeId: string): number {
    return this.parts.core.arrivedMs(nodeId)
  }

  /** Fetches the load of each live member whose known load is not current. Never rejects. */
  refresh(): Promise<void> {
    const seats = this.asking === undefined ? this.olderThan(CURRENT_MS) : []
    if (seats.length === 0) return this.asking ?? Promise.resolve()
    this.asking = Promise.allSettled(seats.map((seat) => this.ask(seat))).then(() => {
      this.asking = undefined
    })
    return this.asking
  }

  /** Whether the loads of all live members are about as current as `refresh` keeps them. */
  get areCurrent(): boolean {
    return this.olderThan(CURRENT_MS + ANSWER_MS).length === 0
  }

  private olderThan(ageMs: number): number[] {
    const { core, time, areGossiped } = this.parts
    const view = this.parts.view()
    if (view === undefined || areGossiped()) return []
    const isOld = (seat: number) =>
      view.peers[seat]!.isResting || time.nowMs - core.arrivedMs(view.map.seats[seat]!) > ageMs
    return view.everyone.filter(
      (seat) => seat !== view.ownIndex && view.isLive(seat) && isOld(seat),
    )
  }

  private async ask(seat: number): Promise<void> {
    const { core, calls, time, view } = this.parts
    const answer = await calls.call(view()!.peers[seat], 'states', null, ANSWER_MS)
    for (const state of parseStates(answer)) core.learn(state, time.nowMs)
  }
}
