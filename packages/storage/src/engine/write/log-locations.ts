import { resized } from '../../words'

const CAPACITY_MIN = 64

/** The log locations of a memtable's large cells, sorted by the cells' addresses in memory. */
export interface LogLocationsImage {
  /** The cell's address in the arena. */
  readonly chunks: Uint32Array
  readonly offsets: Uint32Array
  readonly segments: Float64Array
  /** The cell's offset in its log segment. `checksums` has the cell's CRC-32. */
  readonly segmentOffsets: Uint32Array
  readonly checksums: Uint32Array
}

/** Records where a memtable's large cells lie in the log, so that a flush need not copy them. */
export class LogLocations {
  count = 0
  private chunks = new Uint32Array(CAPACITY_MIN)
  private offsets = new Uint32Array(CAPACITY_MIN)
  private segments = new Float64Array(CAPACITY_MIN)
  private segmentOffsets = new Uint32Array(CAPACITY_MIN)
  private checksums = new Uint32Array(CAPACITY_MIN)

  /** Add cells in the order in which they were appended to the arena. */
  add(
    chunk: number,
    offset: number,
    segment: number,
    segmentOffset: number,
    checksum: number,
  ): void {
    const index = this.count
    if (index === this.chunks.length) this.grow(index * 2)
    this.chunks[index] = chunk
    this.offsets[index] = offset
    this.segments[index] = segment
    this.segmentOffsets[index] = segmentOffset
    this.checksums[index] = checksum
    this.count = index + 1
  }

  /** Removes all locations, so that the values are copied from memory to tables. */
  clear(): void {
    this.count = 0
  }

  image(): LogLocationsImage {
    const { count } = this
    return {
      chunks: this.chunks.slice(0, count),
      offsets: this.offsets.slice(0, count),
      segments: this.segments.slice(0, count),
      segmentOffsets: this.segmentOffsets.slice(0, count),
      checksums: this.checksums.slice(0, count),
    }
  }

  private grow(capacity: number): void {
    this.chunks = resized(this.chunks, new Uint32Array(capacity))
    this.offsets = resized(this.offsets, new Uint32Array(capacity))
    this.segments = resized(this.segments, new Float64Array(capacity))
    this.segmentOffsets = resized(this.segmentOffsets, new Uint32Array(capacity))
    this.checksums = resized(this.checksums, new Uint32Array(capacity))
  }
}

/** @returns the index of the cell at this address; -1 when the list does not have it. Pure. */
export function findLocation(locations: LogLocationsImage, chunk: number, offset: number): number {
  const { chunks, offsets } = locations
  let low = 0
  let high = chunks.length
  while (low < high) {
    const middle = (low + high) >>> 1
    const isBelow =
      chunks[middle]! < chunk || (chunks[middle] === chunk && offsets[middle]! < offset)
    if (isBelow) low = middle + 1
    else high = middle
  }
  return chunks[low] === chunk && offsets[low] === offset ? low : -1
}
