import type { Position } from './position'
import type { TableInfo } from './table-info'

/** A set of partitions, as a bitmap from its lowest to its highest member. Immutable. Pure. */
export class PartitionSet {
  private readonly first: number
  private readonly size: number
  private readonly words: Uint32Array

  /** @param partitions At least one, in rising order. */
  constructor(readonly partitions: Uint32Array) {
    this.first = partitions[0]!
    this.size = partitions.at(-1)! - this.first + 1
    this.words = new Uint32Array(Math.ceil(this.size / 32))
    for (const partition of partitions) {
      const bit = partition - this.first
      this.words[bit >>> 5]! |= 1 << (bit & 31)
    }
  }

  static of(partitions: Uint32Array | undefined): PartitionSet | undefined {
    return partitions === undefined ? undefined : new PartitionSet(partitions)
  }

  has(partition: number): boolean {
    const bit = partition - this.first
    return bit >= 0 && bit < this.size && (this.words[bit >>> 5]! & (1 << (bit & 31))) !== 0
  }
}

/** The share of a table's partitions that are dropped (`hidden`), counted from `after` on. */
export function droppedShare(table: {
  readonly info: Pick<TableInfo, 'first' | 'last'>
  readonly after: Position | undefined
  readonly hidden?: Uint32Array | undefined
}): number {
  const { info, after, hidden } = table
  if (hidden === undefined) return 0
  const first = Math.max(info.first.partition, after?.partition ?? 0)
  return hidden.length / (info.last.partition - first + 1)
}

/**
 * The dropped share that is assumed for a table once a whole keyspace in it is dropped. It is below
 * 1, because 1 means that the table has no visible cell.
 */
export const PURGED_SHARE = 0.99

/**
 * Estimates the share of a table's bytes that are dropped. Each keyspace has `keyspaceSize`
 * partitions, and only partitions of the same keyspace are of similar size. If the table spans
 * several keyspaces, any one may have nearly all the bytes, so the keyspace with the highest
 * dropped share decides.
 */
export function droppedBytesShare(
  table: Parameters<typeof droppedShare>[0],
  keyspaceSize: number,
): number {
  const share = droppedShare(table)
  const { info, after, hidden } = table
  if (hidden === undefined || share === 1 || info.last.partition < keyspaceSize) return share
  const counts = new Map<number, number>()
  for (const partition of hidden) {
    const start = partition - (partition % keyspaceSize)
    counts.set(start, (counts.get(start) ?? 0) + 1)
  }
  const first = Math.max(info.first.partition, after?.partition ?? 0)
  const shares = [...counts].map(([start, count]) => {
    const end = Math.min(start + keyspaceSize, info.last.partition + 1)
    return count / (end - Math.max(start, first))
  })
  return Math.min(PURGED_SHARE, Math.max(...shares))
}
