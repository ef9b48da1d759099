import type { Node } from '@cassiopeia/server'
import { repairStateOf } from './node-gauges'

/**
 * Which tombstones a replica may lack. One that it held itself may be gone up to what it knows to be proven. One
 * that it never had may be missing up to what was proven before it joined the partition:
 *
 * - By that proof each replica of then held the tombstone, or something newer, and nothing older; so any of them may
 *   have forgotten it before the newcomer asked what there is.
 * - Nothing as old can come back: their cutoffs are at the proof or above, a newcomer is emptied and takes over such a
 *   cutoff before its first cell, and so does whoever joins after it.
 *
 * The newcomer itself learns what was proven with its next comparison only, and when all replicas are newcomers nobody
 * knows it any more. So the rig remembers it. What was proven after it had joined counts only if it knows it: then
 * it had the tombstone.
 */
export class Proofs {
  /** By partition: the highest that any node has known. */
  private readonly provenMs = new Map<number, number>()
  /** By node and partition: what that was when the node joined. */
  private readonly joinedMs = new Map<number, Map<number, number>>()

  /** A node has come to life. */
  adopt(node: number, running: Node): void {
    const state = repairStateOf(running)
    const { cutoffs } = state
    const joined = this.joinedMs.get(node) ?? new Map<number, number>()
    this.joinedMs.set(node, joined)
    const joins = (partition: number) => joined.set(partition, this.provenMs.get(partition) ?? 0)
    const join = state.join.bind(state)
    state.join = (partition, ...rest) => {
      joins(partition)
      join(partition, ...rest)
    }
    const prove = cutoffs.prove.bind(cutoffs)
    cutoffs.prove = (partition, ms) => {
      this.provenMs.set(partition, Math.max(ms, this.provenMs.get(partition) ?? 0))
      return prove(partition, ms)
    }
    // It may have begun to join before it was looked at.
    for (let partition = 0; partition < cutoffs.partitions; partition += 1) {
      if (state.hasJoined(partition) && !joined.has(partition)) joins(partition)
    }
  }

  /** Up to which stamps, in milliseconds, the node may lack tombstones of a partition. */
  limitMsOf(node: number, running: Node, partition: number): number {
    const state = repairStateOf(running)
    const joinedMs = state.hasJoined(partition) ? this.joinedMs.get(node)?.get(partition) : 0
    return Math.max(state.cutoffs.provenOf(partition), joinedMs ?? 0)
  }
}
