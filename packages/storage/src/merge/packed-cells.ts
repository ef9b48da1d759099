import { cellSize, compareKeyOf } from '@cassiopeia/protocol'
import type { Position } from '../table/position'
import type { CellCursor } from './cell-cursor'

/** Cells packed for sending to a thread: one version of each key, in (partition, key) order. */
export interface PackedCells {
  /** The cells, back to back. */
  readonly bytes: Uint8Array
  /** The partition of each cell. */
  readonly partitions: Uint32Array
}

/** Walks over packed cells. A seek is a linear search, so this suits walks that go forward. */
export class PackedCursor implements CellCursor {
  readonly buffer: Buffer
  at = 0
  private index = 0
  private readonly partitions: Uint32Array
  /** Where the cell before the current one begins. */
  private previousAt = 0

  constructor({ bytes, partitions }: PackedCells) {
    this.buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength)
    this.partitions = partitions
  }

  get ended(): boolean {
    return this.index >= this.partitions.length
  }

  get partition(): number {
    return this.partitions[this.index] ?? 0
  }

  async seek(after: Position | undefined): Promise<void> {
    if (
      after === undefined ||
      (this.index > 0 && this.isAbove(this.index - 1, this.previousAt, after))
    ) {
      this.index = 0
      this.at = 0
    }
    while (after !== undefined && !this.ended && !this.isAbove(this.index, this.at, after)) {
      this.advance()
    }
  }

  advance(): boolean {
    this.previousAt = this.at
    this.at += cellSize(this.buffer, this.at)
    this.index += 1
    return true
  }

  /** Does nothing, because all cells are in memory. */
  async load(): Promise<void> {}

  async close(): Promise<void> {
    this.index = this.partitions.length
  }

  private isAbove(index: number, at: number, { partition, key }: Position): boolean {
    return (this.partitions[index]! - partition || compareKeyOf(this.buffer, at, key)) > 0
  }
}
