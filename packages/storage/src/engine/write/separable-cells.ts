import { crc32 } from '@cassiopeia/protocol'
import type { Checksums } from '../../commit-log/format'
import type { Arena } from '../../memtable/arena'
import type { LogLocations } from './log-locations'

/** The location of a batch's cells in the log. */
export interface BatchLocation {
  readonly cellsSegment: number
  readonly cellsAt: number
}

/**
 * The large cells of a batch. Their values need not be copied to tables, because a table can refer
 * to a value in the log (key-value separation). Each large cell goes to the log as a separate byte
 * range, so that it gets its own checksum. The batch's checksum is derived from its ranges'
 * checksums.
 */
export class SeparableCells {
  /** Each cell's address in the arena, and the index of its range. */
  private readonly chunks: number[] = []
  private readonly offsets: number[] = []
  private readonly ranges: number[] = []
  private known: (number | undefined)[] = []

  /**
   * Adds the arena's last cell, at `offset`. Call `arena.closeRange` before appending that cell.
   */
  add(arena: Arena, offset: number): void {
    this.chunks.push(arena.tailChunk)
    this.offsets.push(offset)
    this.ranges.push(arena.closedRanges)
    arena.closeRange()
  }

  /** The checksums of the large cells among `ranges`; undefined if the batch has no large cell. */
  checksums(ranges: readonly Buffer[]): Checksums | undefined {
    if (this.ranges.length === 0) return undefined
    this.known = new Array(ranges.length).fill(undefined)
    for (const range of this.ranges) this.known[range] = crc32(ranges[range]!)
    return this.known
  }

  /** Adds the cells' locations to `to`, after `ranges` were written. */
  noteLocations(
    ranges: readonly Buffer[],
    { cellsSegment, cellsAt }: BatchLocation,
    to: LogLocations,
  ): void {
    let range = 0
    let segmentOffset = cellsAt
    for (let i = 0; i < this.ranges.length; i += 1) {
      for (; range < this.ranges[i]!; range += 1) segmentOffset += ranges[range]!.length
      to.add(this.chunks[i]!, this.offsets[i]!, cellsSegment, segmentOffset, this.known[range]!)
    }
  }

  clear(): void {
    this.chunks.length = 0
    this.offsets.length = 0
    this.ranges.length = 0
    this.known = []
  }
}
