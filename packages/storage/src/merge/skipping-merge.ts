import { compareKeyOf } from '@cassiopeia/protocol'
import type { CellCursor, SkippingCursor } from './cell-cursor'
import { MergeIterator } from './merge-iterator'

/** Merges cursors that can skip forward. A skip moves only the cursors below its target. */
export class SkippingMerge extends MergeIterator {
  private hasBegun = false

  constructor(private readonly cursors: readonly SkippingCursor[]) {
    super(cursors as readonly (SkippingCursor & CellCursor)[])
  }

  /** Moves forward to the first cell at or above (partition, key). See `SkippingCursor`. */
  skipTo(partition: number, key: Buffer): boolean {
    if (!this.hasBegun) {
      this.hasBegun = true
      for (let input = 0; input < this.cursors.length; input += 1) this.move(input, partition, key)
    }
    while (this.count > 0 && isBelow(this.cursors[this.order[0]!]!, partition, key)) {
      const input = this.order[0]!
      this.removeFirst(1)
      this.move(input, partition, key)
    }
    if (this.pending.length > 0) return false
    this.choose()
    return true
  }

  private move(input: number, partition: number, key: Buffer): void {
    const cursor = this.cursors[input]!
    if (!cursor.skipTo(partition, key)) this.pending.push(input)
    else if (!cursor.ended) this.insert(input)
  }
}

export function isBelow(
  { partition, buffer, at }: Pick<CellCursor, 'partition' | 'buffer' | 'at'>,
  otherPartition: number,
  key: Buffer,
): boolean {
  if (partition !== otherPartition) return partition < otherPartition
  return compareKeyOf(buffer, at, key) < 0
}
