import { FeatureLevel } from '@cassiopeia/protocol'
import type { PartitionOf } from '../memtable/key-bytes'
import type { StoreSettings } from '../options'

/**
 * Computes the partition of a cell that is read from the log, which does not store partitions.
 * Feature level 3 changes the rule that maps keys to partitions, but a cell must stay in the
 * partition in which it was written. So the old rule applies below level 3. Before the level rises,
 * all cells that the new rule would put elsewhere must be flushed to tables.
 */
export class PartitionRule {
  private hasDiffered = false

  constructor(
    private readonly rules: Pick<StoreSettings, 'partitionOf' | 'earlierPartitionOf'>,
    private readonly featureLevel: () => number,
  ) {}

  readonly partitionOf: PartitionOf = (hash, bytes, from, to) => {
    const partition = this.rules.partitionOf(hash, bytes, from, to)
    if (!isEarly(this.featureLevel())) return partition
    const earlier = this.rules.earlierPartitionOf(hash, bytes, from, to)
    if (earlier !== partition) this.hasDiffered = true
    return earlier
  }

  /** Whether the log may have a cell that a replay at `level` would put in another partition. */
  needsFlushFor(level: number): boolean {
    return this.hasDiffered && isEarly(this.featureLevel()) && !isEarly(level)
  }
}

function isEarly(level: number): boolean {
  return level < FeatureLevel.colocatedKeys
}
