import type { CellSource } from './cell-source'
import { MemoryCells } from './memory-cells'
import { mergeSources } from './merge-sources'
import type { Scratch } from './scratch'
import { SpilledCells } from './spilled-cells'

/** Cells are sorted in memory up to this size. */
const RUN_BYTES = 16 * 1024 * 1024
/** The approximate memory, per cell, of the objects that the sort allocates. */
const OVERHEAD_BYTES = 160

/** An external merge sort: it writes sorted runs to scratch files, and merges those. */
export class CellSorter {
  private readonly runs: CellSource[] = []
  private cells: Buffer[] = []
  private bytes = 0

  constructor(
    private readonly partitionBits: number,
    private readonly scratch: Scratch,
    private readonly runBytes: number = RUN_BYTES,
  ) {}

  /** @param cell Kept by reference, not copied. */
  add(cell: Buffer): void {
    this.cells.push(cell)
    this.bytes += cell.length + OVERHEAD_BYTES
  }

  /** Call it after each page of cells, to keep the memory bounded. */
  async spillIfFull(): Promise<void> {
    if (this.bytes < this.runBytes) return
    this.runs.push(await SpilledCells.copy(this.takeRun(), this.scratch))
  }

  /** Returns all cells that were added. Add none afterwards. */
  finish(): CellSource {
    return mergeSources([this.takeRun(), ...this.runs], this.scratch)
  }

  private takeRun(): CellSource {
    const run = MemoryCells.of(this.cells, this.partitionBits)
    this.cells = []
    this.bytes = 0
    return run
  }
}
