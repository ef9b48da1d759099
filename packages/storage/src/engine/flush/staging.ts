import { nextTurn, type Timers } from '@cassiopeia/env'
import { CELL_HEADER_BYTES, cellKeyLength, cellSize } from '@cassiopeia/protocol'
import type { MemtableImage } from '../../jobs/job'
import type { MemtableWithLog } from '../memtable-with-log'

/** Sizes are rounded up to a multiple of this, so that buffers can be reused. */
const STEP_BYTES = 4 * 1024

/**
 * Memory that the event loop shares with the flush thread. A memtable is copied here for its flush.
 * The buffers ("pieces") are reused for each flush, because a released buffer would stay allocated
 * until the thread's garbage collector runs, which may take long.
 */
export class StagingMemory {
  /** Allocated memory. */
  bytes = 0
  private free: Uint8Array[] = []
  private taken: Uint8Array[] = []

  /**
   * @param bytesMax The most memory to keep between flushes. Without a limit, large cells would
   * accumulate pieces of many sizes.
   * @param allocate Allocates memory that is shared with threads.
   */
  constructor(
    private readonly bytesMax: number,
    private readonly allocate: (bytes: number) => Uint8Array,
  ) {}

  /** Returns a view of `bytes` bytes into a piece, which the caller may use until `reset`. */
  take(bytes: number): Uint8Array {
    let best = -1
    for (let i = 0; i < this.free.length; i += 1) {
      const { length } = this.free[i]!
      if (length >= bytes && (best < 0 || length < this.free[best]!.length)) best = i
    }
    const piece = best < 0 ? this.make(bytes) : this.free.splice(best, 1)[0]!
    this.taken.push(piece)
    return piece.subarray(0, bytes)
  }

  /** Makes all pieces available again. */
  reset(): void {
    this.free = [...this.taken, ...this.free]
    this.taken = []
    this.dropFree(this.bytesMax)
  }

  /**
   * Releases free pieces, the least recently used first, until at most `bytes` bytes are allocated.
   */
  private dropFree(bytes: number): void {
    while (this.bytes > bytes && this.free.length > 0) this.bytes -= this.free.pop()!.length
  }

  private make(bytes: number): Uint8Array {
    const size = Math.max(1, Math.ceil(bytes / STEP_BYTES)) * STEP_BYTES
    // Release free pieces that are too small, instead of exceeding the limit.
    this.dropFree(this.bytesMax - size)
    this.bytes += size
    return this.allocate(size)
  }
}

/** Bytes copied per turn of the event loop. Copying more to new memory takes milliseconds. */
const BYTES_PER_TURN = 256 * 1024
/** This many pages of a memtable's index have about `BYTES_PER_TURN` bytes. */
const PAGES_PER_TURN = 3

/**
 * Copies a memtable to memory that is shared with the flush thread, a part in each turn of the
 * event loop. If a large cell can be read from the log, only its header and key are copied.
 */
export async function stageMemtable(
  mem: MemtableWithLog,
  staging: StagingMemory,
  timers: Timers,
): Promise<MemtableImage> {
  const { arena, memtable, locations } = mem
  const { chunks: locationChunks, offsets } = locations.image()
  const chunks: Uint8Array[] = []
  let index = 0
  for (let i = 0; i < arena.buffers.length; i += 1) {
    const chunk = arena.chunk(i)
    // Ask for the size of the whole chunk, not of its used part. Chunks have few different sizes,
    // so the piece can be reused for the next memtable.
    const copy = staging.take(arena.buffers[i]!.length).subarray(0, chunk.length)
    for (let at = 0; at < chunk.length; ) {
      const cell = locationChunks[index] === i ? offsets[index]! : chunk.length
      const keyEnd =
        cell < chunk.length ? cell + CELL_HEADER_BYTES + cellKeyLength(chunk, cell) : cell
      for (; at < keyEnd; at += BYTES_PER_TURN) {
        copy.set(chunk.subarray(at, Math.min(keyEnd, at + BYTES_PER_TURN)), at)
        if (keyEnd - at > BYTES_PER_TURN) await nextTurn(timers)
      }
      at = cell < chunk.length ? cell + cellSize(chunk, cell) : cell
      if (cell < chunk.length) index += 1
    }
    await nextTurn(timers)
    chunks.push(copy)
  }
  const slotPages: Uint32Array[] = []
  for (const [i, page] of memtable.pages.slots.entries()) {
    slotPages.push(stageWords(page, staging))
    if ((i + 1) % PAGES_PER_TURN === 0) await nextTurn(timers)
  }
  const partitionHeads = stageWords(memtable.pages.heads, staging)
  return { keys: memtable.keys, chunks, slotPages, partitionHeads, localLinks: memtable.localLinks }
}

function stageWords(words: Uint32Array, staging: StagingMemory): Uint32Array {
  const { buffer, byteOffset } = staging.take(words.byteLength)
  const copy = new Uint32Array(buffer, byteOffset, words.length)
  copy.set(words)
  return copy
}
