/** The usual size of a page. Larger requests get a page of the next power of two. */
export const PAGE_BYTES: number = 64 * 1024
/** The pool keeps at most this many bytes of free pages. The rest is garbage-collected. */
const FREE_BYTES_MAX = 8 * 1024 * 1024

/** A piece of memory, kept for as long as its content is needed. */
export class MemoryPage {
  /** The number of users that need the content, plus 1 while the page is being filled. */
  private users = 1

  constructor(
    readonly buffer: Buffer,
    private readonly onFree: (page: MemoryPage) => void,
  ) {}

  /** Whether no user needs the page's content any more. */
  get isUnused(): boolean {
    return this.users === 1
  }

  retain(): void {
    this.users += 1
  }

  release(): void {
    this.users -= 1
    if (this.users > 0) return
    this.users = 1
    this.onFree(this)
  }
}

/**
 * A pool of pages for cells and answers that are needed for a while. The pages are reused, because
 * allocating and garbage-collecting buffers costs more than all other work on those buffers. Pure.
 */
export class MemoryPages {
  /** The page that holds the latest reservation. The next call of `reserve` may change it. */
  page: MemoryPage
  /** The offset in `page` of the next reservation, if that reservation still fits. */
  at = 0
  /** Free pages, by size. */
  private readonly free = new Map<number, MemoryPage[]>()
  private freeBytes = 0

  constructor() {
    this.page = new MemoryPage(Buffer.alloc(0), () => {})
  }

  /**
   * @returns the offset in `page.buffer` at which `bytes` bytes are reserved. To keep them, call
   * `page.retain`.
   */
  reserve(bytes: number): number {
    if (this.at + bytes > this.page.buffer.length) this.begin(bytes)
    const { at } = this
    this.at += bytes
    return at
  }

  /**
   * If no user needs the current page, makes the next reservation begin at the page's start. That
   * memory is still in the processor's cache.
   */
  rewind(): void {
    if (this.page.isUnused) this.at = 0
  }

  /** Returns a page of at least this size that only the caller uses, until it calls `release`. */
  take(bytes: number): MemoryPage {
    const size = bytes <= PAGE_BYTES ? PAGE_BYTES : 2 ** Math.ceil(Math.log2(bytes))
    const found = this.free.get(size)?.pop()
    if (found !== undefined) this.freeBytes -= size
    return found ?? new MemoryPage(Buffer.allocUnsafeSlow(size), this.keep)
  }

  private begin(bytes: number): void {
    this.page.release()
    this.at = 0
    this.page = this.take(bytes)
  }

  private readonly keep = (page: MemoryPage): void => {
    const size = page.buffer.length
    if (this.freeBytes + size > FREE_BYTES_MAX) return
    this.freeBytes += size
    const pages = this.free.get(size)
    if (pages === undefined) this.free.set(size, [page])
    else pages.push(page)
  }
}
