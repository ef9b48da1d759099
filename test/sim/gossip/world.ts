import type { KeyedRandom } from '@cassiopeia/env'
import type { SimulatedCluster } from '@cassiopeia/server'
import type { GossipService } from '../../../packages/kv/src/cluster/gossip/gossip-service'
import type { ClusterView } from '../../../packages/kv/src/cluster/topology/cluster-view'
import type { Membership } from '../../../packages/kv/src/cluster/topology/membership'
import { votersOf } from '../../../packages/kv/src/cluster/topology/voters'
import { insideOf } from '../../inside'

/** With one replica of each key, fewer than half of the others are a node's partners. */
export const NODES = 16
/** A node has 7 partners among 16 members, and 8 among 17. */
const RESTING = 8
export const IDLE_MS = 1_000
export const SECRET = 'the secret of a simulated cluster'
const STEP_MS = 50

/** A broken rule ends the run. The message begins with the rule's name. */
export class Violation extends Error {}

/** A cluster in which most links rest, and the checks that run while time passes in it. */
export class GossipWorld {
  /** Nodes that a fault has hit. They may suspect others, and be suspected. */
  readonly troubled = new Set<number>()

  constructor(
    readonly cluster: SimulatedCluster,
    readonly random: KeyedRandom,
  ) {}

  get nodes(): number[] {
    return this.cluster.contactPoints.map((_, index) => index)
  }

  get healthy(): number[] {
    return this.nodes.filter((index) => !this.troubled.has(index))
  }

  pick(among = this.nodes): number {
    return among[this.random.below(among.length)]!
  }

  membershipOf(index: number): Membership {
    return Reflect.get(this.cluster.node(index), 'membership')
  }

  gossipOf(index: number): GossipService {
    return insideOf(this.cluster.node(index)).gossipService
  }

  viewOf(index: number): ClusterView {
    return this.membershipOf(index).view!
  }

  sees(observer: number, index: number): boolean {
    return this.cluster.node(observer).sees([this.cluster.contactPoints[index]!])
  }

  /** The nodes to which this one's links rest. */
  restingOf(index: number): number[] {
    const { contactPoints } = this.cluster
    return this.nodes.filter(
      (each) => this.membershipOf(index).peerAt(contactPoints[each]!)?.isResting,
    )
  }

  check(rule: string, holds: boolean, what: string): void {
    if (!holds) throw new Violation(`${rule}: ${what}, at ${this.cluster.simulation.nowMs} ms`)
  }

  /** Lets time pass, in which no healthy node may suspect another one. */
  async pass(ms: number): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += STEP_MS) {
      await this.cluster.advance(STEP_MS)
      const seats = this.healthy.map((index) => this.viewOf(index).ownIndex)
      for (const observer of this.healthy) {
        const { suspected } = this.viewOf(observer)
        const seat = seats.find((each) => suspected[each])
        this.check('false-suspicion', seat === undefined, `node ${observer} suspects seat ${seat}`)
      }
    }
  }

  /** Lets time pass until `holds`, which must be so within `limitMs`. */
  async within(limitMs: number, rule: string, holds: () => boolean): Promise<void> {
    for (let passedMs = 0; !holds(); passedMs += STEP_MS) {
      this.check(rule, passedMs < limitMs, `not so within ${limitMs} ms`)
      await this.pass(STEP_MS)
    }
  }

  /** After a fault all nodes must use each other again, and the links that it has woken must rest. */
  async settle(): Promise<void> {
    const { cluster, nodes } = this
    const all = cluster.contactPoints
    await this.within(8_000, 'live-again', () =>
      nodes.every((each) => cluster.node(each).sees(all)),
    )
    this.troubled.clear()
    // Voters also use their links to the leader.
    const voters = votersOf(this.viewOf(0).map)
    const restsAll = (index: number) =>
      voters.includes(cluster.node(index).nodeId) || this.restingOf(index).length === RESTING
    await this.within(10_000, 'links-rest', () => nodes.every(restsAll))
  }
}
