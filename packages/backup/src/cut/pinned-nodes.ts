import { CassioError, type CutNode, type NodeCause, type ReadGroup } from '@cassiopeia/protocol'

/** A node is given up (no longer read from) after this many failed calls in a row. */
export const FAILURES_MAX = 8
/** This many partitions in a row are read from the same nodes, which saves them seeks. */
const SAME_NODES_PARTITIONS = 16

/** Too few nodes still hold their part of a cut (a cluster snapshot). A new cut may succeed. */
export class LostCut extends CassioError {}

/** Tracks the failures of a cut's nodes, and chooses the nodes to read for a partition. Pure. */
export class PinnedNodes {
  private readonly failures: number[]
  private readonly causes = new Map<number, NodeCause>()

  constructor(
    readonly all: readonly CutNode[],
    private readonly groupsOf: (partition: number) => readonly ReadGroup[],
  ) {
    this.failures = all.map(() => 0)
  }

  /**
   * Returns the fewest nodes that suffice for a partition. Nodes take turns, but local nodes are
   * preferred to remote ones, and both to nodes that have failed.
   * @throws LostCut CASSIO_UNAVAILABLE if too many nodes were given up.
   */
  choose(partition: number): number[] {
    const { failures } = this
    const turn = Math.floor(partition / SAME_NODES_PARTITIONS)
    const chosen: number[] = []
    for (const { nodes, needed } of this.groupsOf(partition)) {
      const rank = (node: number) =>
        chosen.includes(node) ? -1 : 2 * failures[node]! + (this.all[node]!.isRemote ? 1 : 0)
      const best = nodes
        .map((_, i) => nodes[(i + turn) % nodes.length]!)
        .filter((node) => failures[node]! < FAILURES_MAX)
        .sort((a, b) => rank(a) - rank(b))
        .slice(0, needed)
      if (best.length < needed) throw this.tooFew()
      chosen.push(...best.filter((node) => !chosen.includes(node)))
    }
    return chosen
  }

  /**
   * Repeats an earlier choice.
   * @param stalls How many reads in a row have failed with this choice before their first page.
   * @throws LostCut if these are too many, or if one of the nodes was given up.
   */
  keep(chosen: readonly number[], stalls: number): readonly number[] {
    const failures = Math.max(stalls, ...chosen.map((node) => this.failures[node]!))
    if (failures >= FAILURES_MAX) throw this.tooFew()
    return chosen
  }

  onAnswer(node: number): void {
    if (this.failures[node]! >= FAILURES_MAX) return
    this.failures[node] = 0
    this.causes.delete(node)
  }

  /** @returns the node's earlier consecutive failures, for the backoff; 0 if it is given up. */
  onFailure(node: number, { code, message }: CassioError): number {
    const before = this.failures[node]!
    if (before >= FAILURES_MAX) return 0
    // A node whose snapshot is gone or damaged is given up immediately.
    const hasLostSnapshot = code === 'CASSIO_REFUSED' || code === 'CASSIO_CORRUPT'
    this.failures[node] = hasLostSnapshot ? FAILURES_MAX : before + 1
    this.causes.set(node, { node: this.all[node]!.address, code, message })
    return this.failures[node] === FAILURES_MAX ? 0 : before
  }

  private tooFew(): LostCut {
    const causes = [...this.causes.values()]
    const reasons = causes.map(({ node, message }) => `${node}: ${message}`).join('; ')
    const message = `the cut cannot be read: too few replicas are left (${reasons})`
    return new LostCut('CASSIO_UNAVAILABLE', message, { causes, advice: 'Try again.' })
  }
}
