/** A read that holds no more than this always goes on. */
const SMALL_BYTES = 16 * 1024
/** The limit on the unfinished pages of all other reads. Their buffers may be twice as large. */
const BYTES_MAX = 8 * 1024 * 1024
/** The store is behind with its reads if this many are put off. */
const PUT_OFF_MAX = 4_096

interface PutOff {
  readonly read: object
  readonly bytes: number
  /** Must not call this class. */
  readonly begin: () => void
}

/**
 * Limits the memory of range reads that wait for the disk. A read beyond the limit is put off: it
 * drops its page, and begins again when others have ended. It is never put off a second time.
 */
export class LargeReads {
  private readonly sizes = new Map<object, number>()
  private readonly repeated = new Set<object>()
  private readonly line: PutOff[] = []
  private bytes = 0

  get isBehind(): boolean {
    return this.line.length >= PUT_OFF_MAX
  }

  /** Whether a read may hold this many bytes. If not, the caller must put it off. */
  admits(read: object, bytes: number): boolean {
    const held = this.sizes.get(read) ?? 0
    if (bytes <= Math.max(held, SMALL_BYTES)) return true
    const others = this.bytes - held
    const isShort = others + bytes > BYTES_MAX || (held === 0 && this.line.length > 0)
    if (isShort && others > 0 && !this.repeated.has(read)) return false
    this.sizes.set(read, bytes)
    this.bytes = others + bytes
    return true
  }

  /** @param callerBytes A read comes first if its caller holds much memory meanwhile. */
  putOff(entry: PutOff, callerBytes: number): void {
    if (callerBytes > SMALL_BYTES) this.line.unshift(entry)
    else this.line.push(entry)
    this.release(entry.read)
  }

  release(read: object): void {
    if (this.bytes === 0) return
    this.bytes -= this.sizes.get(read) ?? 0
    this.sizes.delete(read)
    this.repeated.delete(read)
    while (this.line[0] && (this.bytes === 0 || this.bytes + this.line[0].bytes <= BYTES_MAX)) {
      const next = this.line.shift()!
      this.repeated.add(next.read)
      this.admits(next.read, Math.min(next.bytes, BYTES_MAX))
      next.begin()
    }
  }
}
