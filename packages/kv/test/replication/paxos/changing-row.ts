import type { KeyedRandom, Simulation } from '@cassiopeia/env'
import {
  CassioError,
  ConsistencyLevel,
  type ReplicaQuorum,
  type ReplicaRow,
  type RowMove,
} from '@cassiopeia/protocol'
import { nextHolders } from '../../../src/cluster/members/rebalance/row-moves'
import { quorumOf, type Row } from '../../../src/cluster/topology/cluster-view'
import type { RepairPeer } from '../../../src/replication/repair/repair-calls'
import { RepairSession } from '../../../src/replication/repair/repair-session'
import { comparisonSet } from '../../../src/replication/streaming/comparison-set'

/** A node that holds the row, or does not. */
export interface RowNode {
  /** The newest version of the row that it knows. */
  version: number
  /** Forgets all that it has. */
  empty(): Promise<void>
  /** What it promised while it copied binds nobody. */
  forgetPromises(): void
}

const FACTOR = 3
/** How often a comparison is tried before the row goes back to the replicas that it had. */
const TRIES_MAX = 20

/**
 * The replicas of all keys, of which one after the other is replaced: what the leader of the voters, `Mover` and the
 * nodes' views do, with the parts that compare replicas.
 */
export class ChangingRow {
  /** How often a replica was replaced. */
  changes = 0
  private readonly rows: Row[] = []

  constructor(
    private readonly nodes: readonly RowNode[],
    private readonly partitions: readonly number[],
    private readonly simulation: Simulation,
    private readonly random: KeyedRandom,
    /** A node's side of a comparison, over the network. */
    private readonly over: (seat: number) => RepairPeer,
  ) {
    this.decide([0, 1, 2])
  }

  /** The latest version. */
  get version(): number {
    return this.rows.length
  }

  rowAt(version: number): Row {
    return this.rows[version - 1]!
  }

  /** By whom a node decides that knows this version. */
  acceptorsAt(version: number): { seats: readonly number[]; quorum: ReplicaQuorum } {
    const row = this.rowAt(version)
    return { seats: row.targets, quorum: quorumOf(row, ConsistencyLevel.QUORUM).joint }
  }

  /** Serves a call that names a version: the node learns a newer one. @throws CassioError CASSIO_STALE_MAP. */
  async reach(seat: number, version: number): Promise<void> {
    const node = this.nodes[seat]!
    while (node.version < version) {
      const [before, now] = [this.rowAt(node.version), this.rowAt(node.version + 1)]
      const hasJoined = now.move?.joiner === seat && before.move?.joiner !== seat
      node.version += 1
      if (before.move?.joiner === seat && before.move.stage === 'copying') node.forgetPromises()
      if (hasJoined || !now.targets.includes(seat)) await node.empty()
    }
    if (node.version === version) return
    throw new CassioError('CASSIO_STALE_MAP', `the row is at version ${node.version}`)
  }

  /** Replaces replicas until `isOver`. */
  async change(isOver: () => boolean): Promise<void> {
    const { random, simulation } = this
    while (!isOver()) {
      await simulation.sleep(random.below(100))
      const { holders } = this.rowAt(this.version)
      const spares = this.nodes.map((_, seat) => seat).filter((seat) => !holders.includes(seat))
      const joiner = spares[random.below(spares.length)]!
      const leaver = holders[random.below(holders.length)]!
      this.decide(holders, { stage: 'copying', joiner, leaver, factor: FACTOR })
      await this.reach(joiner, this.version)
      await simulation.sleep(random.below(20))
      this.decide(holders, { stage: 'joining', joiner, leaver, factor: FACTOR })
      if (await this.compare(joiner)) {
        this.decide(nextHolders(this.rowAt(this.version) as ReplicaRow))
        this.changes += 1
      } else this.decide(holders)
    }
  }

  private decide(holders: readonly number[], move?: RowMove): void {
    const targets = move === undefined ? holders : [...holders, move.joiner]
    const version = this.rows.length + 1
    this.rows.push({
      version,
      holders,
      readReplicas: holders,
      targets,
      factor: FACTOR,
      move,
      quorums: [],
    })
  }

  /** @returns whether the next replicas may count alone. */
  private async compare(joiner: number): Promise<boolean> {
    const { simulation, random, version: epoch } = this
    const row = this.rowAt(epoch)
    for (let tries = 0; tries < TRIES_MAX; tries += 1) {
      await this.reach(joiner, epoch)
      const isUsable = () => !random.chance(0.1)
      const others = comparisonSet(
        row,
        joiner,
        isUsable,
        () => true,
        () => true,
      )
      if (others !== undefined) {
        const participantOf = (seat: number) => ({
          name: `r${seat}`,
          peer: this.over(seat),
        })
        const participants = others.map(participantOf)
        const plan = {
          epoch,
          partitions: this.partitions,
          others: this.partitions.map(() => participants),
          complete: false,
          cutoffMs: 2 ** 48 - 2,
          isMove: true,
        }
        const watch = { onDiffered: () => {}, onCopied: () => {} }
        const outcomes = await new RepairSession(participantOf(joiner), plan, watch).run()
        if (outcomes.every(({ state }) => state === 'compared')) return true
      }
      await simulation.sleep(random.below(20))
    }
    return false
  }
}
