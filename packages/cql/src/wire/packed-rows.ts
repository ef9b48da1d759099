import type { ResultValue } from '../common/bytes'
import { writeRow } from './body-writer'

/** Chunks grow with the result up to this size, so that little of them stays unused. */
const CHUNK_BYTES_MAX = 64 * 1024

/**
 * Rows in the encoding of the native protocol. They take only their size on the wire, and keep
 * none of the cells alive from which they were selected.
 */
export class PackedRows {
  count = 0
  bytes = 0
  private readonly full: Buffer[] = []
  private last = Buffer.alloc(0)
  private at = 0

  constructor(private readonly width: number) {}

  get chunks(): Buffer[] {
    return [...this.full, this.last.subarray(0, this.at)]
  }

  /** @param bytes The size of `rows` on the wire. */
  add(rows: readonly (readonly ResultValue[])[], bytes: number): void {
    if (this.at + bytes > this.last.length) {
      if (this.at > 0) this.full.push(this.last.subarray(0, this.at))
      const spare = bytes < CHUNK_BYTES_MAX / 8 ? Math.min(this.bytes, CHUNK_BYTES_MAX) : 0
      this.last = Buffer.allocUnsafe(bytes + spare)
      this.at = 0
    }
    for (const row of rows) this.at = writeRow(this.last, this.at, row, this.width)
    this.count += rows.length
    this.bytes += bytes
  }

  unpack(): (Buffer | null)[][] {
    const rows: (Buffer | null)[][] = []
    for (const chunk of this.chunks) {
      let at = 0
      const next = () => {
        const size = chunk.readInt32BE(at)
        at += 4 + Math.max(0, size)
        return size < 0 ? null : chunk.subarray(at - size, at)
      }
      while (at < chunk.length) rows.push(Array.from({ length: this.width }, next))
    }
    return rows
  }
}
