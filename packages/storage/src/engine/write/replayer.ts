import { CELL_HEADER_BYTES, cellKeyLength, cellSize, crc32, keyHash } from '@cassiopeia/protocol'
import type { ReplayTarget } from '../../commit-log/replay'
import type { ChunkPool } from '../../memtable/chunk-pool'
import { cellPartition, type PartitionOf } from '../../memtable/key-bytes'
import { PREFETCH_MAX } from '../../memtable/memtable'
import { isSeparable } from '../../values/reference'
import { MemtableWithLog } from '../memtable-with-log'

/** This many cells are added to a memtable's index together. */
const INDEX_BATCH_CELLS = 512

export interface ReplayerSettings {
  /** At the start of a log segment, a new memtable begins if the current one has this size. */
  readonly memtableBytes: number
  readonly partitionOf: PartitionOf
  /** Values of at least this size may stay in the log after a flush. With 0, no value stays. */
  readonly valueFileBytesMin: number
}

/**
 * Rebuilds memtables from the log. Copies cells to the memtable's arena as they are read, many at a
 * time, and adds them to the memtable's index in groups.
 */
export class Replayer implements ReplayTarget {
  /** Oldest first, at least one; complete after `finish`. */
  readonly memtables: MemtableWithLog[] = []
  private current: MemtableWithLog
  /** Bytes of log that the current memtable will receive. */
  private bytesExpected = 0
  private segment = 0
  /** The number of queued cells, which are not in the index yet. The next fields describe them. */
  private count = 0
  private bytes = 0
  private readonly chunks = new Uint32Array(INDEX_BATCH_CELLS)
  private readonly offsets = new Uint32Array(INDEX_BATCH_CELLS)
  private readonly hashes = new Float64Array(INDEX_BATCH_CELLS)

  constructor(
    private readonly settings: ReplayerSettings,
    private readonly pool: ChunkPool,
  ) {
    this.current = this.begin()
  }

  beginSegment(number: number, bytesAhead: number): void {
    this.indexQueued()
    this.segment = number
    if (this.current.usedBytes >= this.settings.memtableBytes) this.current = this.begin()
    if (this.current.firstSegment !== undefined) return
    this.current.firstSegment = number
    this.bytesExpected = Math.min(bytesAhead, this.settings.memtableBytes)
  }

  cells(bytes: Buffer, from: number, to: number, segmentOffset: number): void {
    const { arena } = this.current
    for (let at = from; at < to; ) {
      const end = endOfWholeCells(bytes, at, to, arena.freeBytes)
      const offset = arena.append(bytes, at, end - at)
      const chunk = arena.buffers[arena.tailChunk]!
      this.enqueue(chunk, arena.tailChunk, offset, offset + end - at)
      this.noteLocations(chunk, offset, offset + end - at, segmentOffset + at - from - offset)
      at = end
    }
  }

  /** Call it after the last cell. */
  finish(): void {
    this.indexQueued()
    // The replayed cells come from the log, so mark them as logged.
    for (const { arena } of this.memtables) arena.takeRanges()
  }

  /** Queues the cells in `cells[from..to)`, which is arena chunk number `chunk`, for the index. */
  private enqueue(cells: Buffer, chunk: number, from: number, to: number): void {
    for (let at = from; at < to; ) {
      if (this.count === INDEX_BATCH_CELLS) this.indexQueued()
      const { count } = this
      const size = cellSize(cells, at)
      const keyAt = at + CELL_HEADER_BYTES
      this.chunks[count] = chunk
      this.offsets[count] = at
      this.hashes[count] = keyHash(cells, keyAt, keyAt + cellKeyLength(cells, at))
      this.count = count + 1
      this.bytes += size
      at += size
    }
  }

  /** @param shift The offset in the segment minus the offset in the chunk. */
  private noteLocations(chunk: Buffer, from: number, to: number, shift: number): void {
    const { valueFileBytesMin } = this.settings
    if (valueFileBytesMin === 0 || to - from < valueFileBytesMin) return
    const { locations, arena } = this.current
    for (let at = from; at < to; at += cellSize(chunk, at)) {
      if (!isSeparable(chunk, at, valueFileBytesMin)) continue
      const crc = crc32(chunk.subarray(at, at + cellSize(chunk, at)))
      locations.add(arena.tailChunk, at, this.segment, at + shift, crc)
    }
  }

  private indexQueued(): void {
    const { count, chunks, offsets, hashes } = this
    const { partitionOf } = this.settings
    const { memtable, arena } = this.current
    if (memtable.keys === 0 && count > 0) {
      // Assume that all keys are different: an oversized index costs less than resizing it later.
      memtable.reserve(Math.floor((this.bytesExpected * count) / this.bytes))
    }
    for (let i = 0; i < count; i += 1) {
      if (i % PREFETCH_MAX === 0) {
        memtable.prefetch(hashes, i, Math.min(i + PREFETCH_MAX, count))
      }
      const hash = hashes[i]!
      const chunk = chunks[i]!
      const at = offsets[i]!
      const partition = cellPartition(partitionOf, hash, arena.buffers[chunk]!, at)
      memtable.apply(hash, partition, chunk, at)
    }
    this.count = 0
    this.bytes = 0
  }

  private begin(): MemtableWithLog {
    const mem = new MemtableWithLog(this.settings.memtableBytes, this.pool)
    this.memtables.push(mem)
    return mem
  }
}

/** Returns the end offset of the cells that fit into `freeBytes`. The first cell always counts. */
function endOfWholeCells(bytes: Buffer, from: number, to: number, freeBytes: number): number {
  if (to - from <= freeBytes) return to
  let end = from + cellSize(bytes, from)
  for (let next = end; next - from <= freeBytes; next += cellSize(bytes, next)) end = next
  return end
}
