import { type MemoryPage, MemoryPages } from '@cassiopeia/kv'
import { copyBytes } from '@cassiopeia/protocol'

const EMPTY = Buffer.alloc(0)
const CRLF = Buffer.from('\r\n')
/** `takeCopied` copies only byte ranges below this size, which is a quarter of a page. */
const COPIED_BYTES_MAX = 16 * 1024
const CR = 13
const LF = 10
const DOLLAR = 36
const ZERO = 48

/** The pages to which all connections of a node append their replies. */
export class ReplyPages extends MemoryPages {
  /** The `ReplyBuffer` that is appending to the current page. Its replies end at `at`. */
  writer: ReplyBuffer | undefined
}

/**
 * The replies that one connection has yet to send. They are kept as runs (ranges of bytes) in pages
 * that all connections share, so an idle connection holds no memory. The owner takes the replies at
 * the end of a turn of the event loop, or earlier if there are many.
 */
export class ReplyBuffer {
  /** The page into which the last call of `reserve` points. Valid until the next call. */
  buffer: Buffer = EMPTY
  private runs: Buffer[] | undefined
  private runsBytes = 0
  private from = 0
  /** The pages that this buffer has used since the last `release`, including taken runs. */
  private readonly used: MemoryPage[] = []

  constructor(private readonly pages: ReplyPages) {}

  /** How many bytes are waiting for `take`. */
  get pendingBytes(): number {
    const { pages } = this
    return this.runsBytes + (pages.writer === this ? pages.at - this.from : 0)
  }

  /**
   * Reserves space for `bytes` bytes.
   * @returns their offset in `buffer`. The caller must fill all of them.
   */
  reserve(bytes: number): number {
    const { pages } = this
    if (pages.writer !== this || pages.at + bytes > this.buffer.length) this.begin(bytes)
    return pages.reserve(bytes)
  }

  write(bytes: Buffer): void {
    const at = this.reserve(bytes.length)
    this.buffer.set(bytes, at)
  }

  /** Like `writeBulk`, but without a copy: `source` must not change until `release`. */
  writeBulkInPlace(source: Buffer, from: number, to: number): void {
    this.write(Buffer.from(`$${to - from}\r\n`))
    this.writeInPlace(source.subarray(from, to))
    this.write(CRLF)
  }

  /** Like `write`, but without a copy: `bytes` must not change until `release`. */
  writeInPlace(bytes: Buffer): void {
    if (this.pages.writer === this) this.endRun()
    this.addRun(bytes)
  }

  /** Writes `source[from..to)` as a bulk string. */
  writeBulk(source: Buffer, from: number, to: number): void {
    const length = to - from
    const digits = length < 10 ? 1 : length < 100 ? 2 : length < 1000 ? 3 : String(length).length
    let at = this.reserve(digits + length + 5)
    const { buffer } = this
    buffer[at] = DOLLAR
    let rest = length
    for (let i = at + digits; i > at; i -= 1) {
      buffer[i] = ZERO + (rest % 10)
      rest = Math.floor(rest / 10)
    }
    at += digits + 1
    buffer[at] = CR
    buffer[at + 1] = LF
    copyBytes(source, from, to, buffer, at + 2)
    at += length + 2
    buffer[at] = CR
    buffer[at + 1] = LF
  }

  /**
   * Returns all bytes written since the last call, in order. Their memory does not change until
   * `release`.
   */
  take(): Buffer[] {
    if (this.pages.writer === this) this.endRun()
    const taken = this.runs ?? []
    // An idle connection must not keep a page from being freed.
    this.buffer = EMPTY
    this.runs = undefined
    this.runsBytes = 0
    return taken
  }

  /**
   * Like `take`, for a client that reads slowly. Short runs are copied, because a short run would
   * otherwise pin a whole page until it is sent.
   */
  takeCopied(): Buffer[] {
    return this.take().map((run) => {
      if (run.length * 4 >= run.buffer.byteLength || run.length >= COPIED_BYTES_MAX) return run
      const copy = Buffer.allocUnsafeSlow(run.length)
      copy.set(run)
      return copy
    })
  }

  /**
   * Makes the pages available for reuse. Call this when the bytes from all `take` calls are no
   * longer needed, and before anything else is written.
   */
  release(): void {
    const { used } = this
    // Setting the length would call into V8's runtime, and the next `push` would allocate.
    while (used.length > 0) used.pop()!.release()
  }

  /**
   * Call this instead of `release` if the caller will never learn when the taken bytes have been
   * sent. Their memory is left to the garbage collector.
   */
  abandon(): void {
    this.used.length = 0
  }

  private begin(bytes: number): void {
    const { pages } = this
    pages.writer?.endRun()
    pages.rewind()
    // Reserve, then undo. The only effect is a new page, if the current one is too full.
    pages.reserve(bytes)
    pages.at -= bytes
    pages.writer = this
    this.buffer = pages.page.buffer
    this.from = pages.at
  }

  private endRun(): void {
    const { pages } = this
    pages.writer = undefined
    if (pages.at === this.from) return
    pages.page.retain()
    this.used.push(pages.page)
    this.addRun(pages.page.buffer.subarray(this.from, pages.at))
  }

  private addRun(run: Buffer): void {
    // Most flushes have one run, and a push to an empty array would allocate space for 17.
    if (this.runs === undefined) this.runs = [run]
    else this.runs.push(run)
    this.runsBytes += run.length
  }
}
