import { type Timers, within } from '@cassiopeia/env'
import type { ClusterView } from '../../../cluster/topology/cluster-view'

/** A healthy replica may take long for its answer. This often, a request checks for a slow one. */
const CHECK_MS = 20

/**
 * Hedges one request that covers many partitions: a page of a scan, or a look-up in an index. A
 * late answer proves nothing here, so a replica is left only if its pings show that it is slow.
 */
export class ScanHedge {
  /** The members that were left behind. Each is left once, which bounds the hedges. */
  private readonly left = new Set<number>()

  constructor(private readonly timers: Timers) {}

  /**
   * Waits for `answers`. Returns undefined as soon as other replicas should be asked instead.
   * @param pending Returns the members that owe an answer.
   * @param choose Returns the members that would be asked now.
   */
  async wait<Answers>(
    view: ClusterView,
    answers: Promise<Answers>,
    pending: () => readonly number[],
    choose: () => readonly number[],
  ): Promise<Answers | undefined> {
    for (;;) {
      const answered = await within(this.timers, CHECK_MS, answers)
      if (answered !== undefined) return answered
      for (const member of pending()) view.peers[member]?.pingSoon()
      const slow = pending().filter((member) => view.isSlow(member) && !this.left.has(member))
      if (slow.length === 0) continue
      const others = choose()
      const spared = slow.filter((member) => !others.includes(member))
      for (const member of spared) this.left.add(member)
      if (spared.length > 0) return undefined
    }
  }
}
