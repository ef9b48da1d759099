/**
 * The pool keeps free memory of up to this many times a memtable's size. The factor exceeds 1
 * because a memtable can outgrow its size while the previous memtable is flushed, and because large
 * cells leave gaps.
 */
const KEPT_SIZE_FACTOR = 1.5

/**
 * Reuses the memory of released memtables for new memtables. The garbage collector would free that
 * memory late, because it sees only the small objects that refer to the memory. With a pool, a
 * store's real memory use matches the store's own accounting. Pure.
 */
export class ChunkPool {
  /** Bytes that are free for reuse. */
  bytes = 0
  private usedBytes = 0
  private readonly free = new Map<number, ArrayBuffer[]>()
  /** The buffers in use, each with its number of loans (see `lend`). */
  private readonly used = new Map<ArrayBufferLike, number>()

  private readonly bytesMax: number

  constructor(memtableBytes: number) {
    this.bytesMax = memtableBytes * KEPT_SIZE_FACTOR
  }

  /** Returns memory that is not zeroed. */
  take(bytes: number): ArrayBuffer {
    const found = this.free.get(bytes)?.pop()
    if (found !== undefined) this.bytes -= bytes
    const memory = found ?? new ArrayBuffer(bytes)
    this.used.set(memory, 0)
    this.usedBytes += bytes
    return memory
  }

  /**
   * Returns how much of the pool's memory lies outside the live memtables, which hold `bytes`. That
   * is the free memory, plus that of a memtable which is flushed but not yet released.
   */
  bytesOutside(bytes: number): number {
    return Math.max(this.bytes, this.bytes + this.usedBytes - bytes)
  }

  /**
   * Lets a reader keep using memory that a memtable has taken. The pool does not reuse the memory
   * before `takeBack`. If the memtable gives it back earlier, it is left to the garbage collector.
   * @returns false when the memory is not in use or not from this pool.
   */
  lend(memory: ArrayBufferLike): boolean {
    const loans = this.used.get(memory)
    if (loans !== undefined) this.used.set(memory, loans + 1)
    return loans !== undefined
  }

  /** Ends one loan of this memory. */
  takeBack(memory: ArrayBufferLike): void {
    const loans = this.used.get(memory)
    if (loans !== undefined) this.used.set(memory, loans - 1)
  }

  /** Leaves at least `bytes` of free memory to the garbage collector, or all that is free. */
  drop(bytes: number): void {
    const keptBytes = this.bytes - bytes
    for (const list of this.free.values()) {
      while (this.bytes > keptBytes && list.length > 0) this.bytes -= list.pop()!.byteLength
    }
  }

  /** Gives memory back to the pool. It may not be read afterwards, unless it was lent. */
  give(memory: ArrayBuffer): void {
    const bytes = memory.byteLength
    const isLent = this.used.get(memory) !== 0
    if (this.used.delete(memory)) this.usedBytes -= bytes
    if (isLent || this.bytes + bytes > this.bytesMax) return
    const list = this.free.get(bytes)
    if (list === undefined) this.free.set(bytes, [memory])
    else list.push(memory)
    this.bytes += bytes
  }
}
