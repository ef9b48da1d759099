import type { NodeId } from './configuration'
import type { Sender } from './messages'

/** How many nodes to remember. Beyond this, the node that was silent longest is forgotten. */
const NODES_MAX = 1_000

/**
 * Detects a node whose disk was restored from an old copy, or has lost synced writes. Such a node
 * has forgotten votes and entries that others rely on, so its messages must not count.
 *
 * Each saved state has a rising number, `State.saves`, and no message is sent before the state that
 * it depends on is durable. So after a correct restart, a node starts from a number at least as
 * high as any that others have seen. This class remembers the highest number seen from each node.
 */
export class RollbackDetector {
  private readonly seen = new Map<NodeId, { readonly life: number; readonly saves: number }>()

  /**
   * Records the sender of a message. `life` identifies the sender's incarnation, and `born` is the
   * number of the state that this incarnation started from.
   * @returns the highest number seen from another incarnation, if `born` is below that number. The
   * message then predates a restart, or the sender's disk has lost state.
   */
  overtaken({ from, life, born, saves }: Sender): number | undefined {
    const known = this.seen.get(from)
    if (known !== undefined && known.life !== life && born < known.saves) return known.saves
    this.seen.delete(from)
    if (this.seen.size >= NODES_MAX) this.seen.delete(this.seen.keys().next().value!)
    this.seen.set(from, { life, saves: Math.max(saves, known?.saves ?? 0) })
    return undefined
  }
}
