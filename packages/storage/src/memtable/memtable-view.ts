import type { Offset, Partition } from '@cassiopeia/protocol'

/** The slots that a cursor sees: those of a memtable now, or at an earlier moment. */
export interface SlotCells {
  /** Slots from this number on do not exist. */
  readonly keys: number
  cellOf(slot: number): Buffer
  offsetOf(slot: number): Offset
}

/**
 * Some partitions of a memtable, as they were when the view was opened. Slots are numbered in the
 * order of their creation, and cells stay in the arena when they are replaced. So a view needs only
 * the number of slots, and the former address of each cell that has been replaced since. Pure.
 */
export class MemtableView implements SlotCells {
  readonly keys: number
  private replaced: Map<number, { readonly cell: Buffer; readonly at: Offset }> | undefined

  constructor(
    private readonly present: SlotCells,
    private readonly first: Partition,
    private readonly last: Partition,
  ) {
    this.keys = present.keys
  }

  onReplaced(partition: Partition, slot: number, cell: Buffer, at: Offset): void {
    if (partition < this.first || partition > this.last || slot >= this.keys) return
    this.replaced ??= new Map()
    if (!this.replaced.has(slot)) this.replaced.set(slot, { cell, at })
  }

  cellOf(slot: number): Buffer {
    return this.replaced?.get(slot)?.cell ?? this.present.cellOf(slot)
  }

  offsetOf(slot: number): Offset {
    return this.replaced?.get(slot)?.at ?? this.present.offsetOf(slot)
  }
}
