import type { ClusterView } from '../../cluster/topology/cluster-view'
import { leadingMember } from '../../cluster/topology/leadership'
import type { Participant } from './repair-calls'

/**
 * Partitions for which some replica is known to lack data. Each waits here until the node that
 * leads its repair has been notified. The set is only in memory: after a crash, the next regular
 * comparison finds the differences anyway.
 */
export class DirtyPartitions {
  private readonly waiting = new Set<number>()
  private all = false

  add(partition: number): void {
    this.waiting.add(partition)
  }

  /**
   * Marks all partitions of keyspace 0. Call it if it is unknown which partitions lack data. Other
   * keyspaces need no mark: a replica that has the missing cells tracks their partition in
   * `UnprovenPartitions`.
   */
  addAll(): void {
    this.all = true
  }

  /**
   * Notifies the leading nodes. Partitions whose leader cannot be reached stay for the next call.
   * @param participant Returns the replica of a member.
   */
  async report(view: ClusterView, participant: (member: number) => Participant): Promise<void> {
    if (this.all) {
      this.all = false
      for (let i = 0; i < view.table.partitionCount; i += 1) this.waiting.add(i)
    }
    if (this.waiting.size === 0) return
    const shares = new Map<number, number[]>()
    for (const partition of [...this.waiting].sort((a, b) => a - b)) {
      const leader = leadingMember(view, partition)
      if (leader === undefined) {
        // The partition's keyspace was purged.
        this.waiting.delete(partition)
        continue
      }
      const share = shares.get(leader)
      if (share === undefined) shares.set(leader, [partition])
      else share.push(partition)
    }
    await Promise.all(
      [...shares].map(async ([member, partitions]) => {
        for (const partition of partitions) this.waiting.delete(partition)
        try {
          await participant(member).peer.mark({ epoch: view.map.epoch, partitions })
        } catch {
          for (const partition of partitions) this.waiting.add(partition)
        }
      }),
    )
  }
}
