/** Reads may take this share of libuv's thread pool. The rest stays free for the commit log. */
const READ_SHARE = 3 / 4
/** A running read takes one *slot*, plus one per this many bytes. Slots thus bound memory. */
const BYTES_PER_SLOT = 512 * 1024
/** A read is quick if it ends within this time, including its wait in the pool's queue. */
const QUICK_MS = 10
/** After a slow read, the limit on slots stays at `READ_SHARE` of the pool for this long. */
const CAUTION_MS = 1_000
/** Quick reads may raise the limit up to this many slots, however small the pool is. */
const SLOTS_MAX = 48

interface Waiter {
  readonly cost: number
  readonly isUrgent: boolean
  readonly begin: () => void
  next: Waiter | undefined
}

/**
 * Keeps reads from taking all threads of libuv's pool. The pool has one queue, so the commit log's
 * sync would wait behind every read that came before it. Reads above a limit wait here instead, in
 * a FIFO queue whose length the callers must bound.
 *
 * When a read ends, a waiting read starts only in the event loop's next turn. With a pool of four
 * threads, that delay would throttle a fast disk. Quick reads hold up no write for long, so each
 * quick read raises the limit by one. A slow read resets the limit. The class does no I/O.
 */
export class ThreadShare {
  private running = 0
  private extra = 0
  private cautiousUntilMs = Number.NEGATIVE_INFINITY
  private share: number | undefined
  private first: Waiter | undefined
  private last: Waiter | undefined
  /** The oldest waiting read, if urgent work has overtaken it. It is not overtaken again. */
  private passed: Waiter | undefined

  /** @param poolSize Called once, when a second read arrives while one runs. */
  constructor(private readonly poolSize: () => number) {}

  static costOf(bytes: number): number {
    return 1 + Math.floor(bytes / BYTES_PER_SLOT)
  }

  /**
   * Takes `cost` slots. Call `leave` with the same cost afterwards.
   * @param isUrgent Whether the work goes ahead of the waiting reads.
   * @returns undefined if the work may begin now; otherwise a promise that resolves when it may.
   */
  enter(cost: number, isUrgent = false): Promise<void> | undefined {
    if (this.first === undefined && this.fits(cost)) {
      this.running += cost
      return undefined
    }
    return new Promise((begin) => {
      const before = isUrgent ? this.passed : this.last
      if (isUrgent) this.passed ??= this.oldestRead()
      const waiter: Waiter = { cost, isUrgent, begin, next: before ? before.next : this.first }
      if (before === undefined) this.first = waiter
      else before.next = waiter
      if (waiter.next === undefined) this.last = waiter
    })
  }

  /** @param startedMs When the work began, after its wait. */
  leave(cost: number, startedMs: number, nowMs: number): void {
    this.running -= cost
    if (nowMs - startedMs > QUICK_MS) {
      this.extra = 0
      this.cautiousUntilMs = nowMs + CAUTION_MS
    } else if (this.first !== undefined && nowMs >= this.cautiousUntilMs) {
      if (this.limit < SLOTS_MAX) this.extra += 1
    }
    for (let waiter = this.first; waiter && this.fits(waiter.cost); waiter = this.first) {
      this.first = waiter.next
      if (this.first === undefined) this.last = undefined
      if (waiter === this.passed) this.passed = undefined
      this.running += waiter.cost
      waiter.begin()
    }
  }

  private oldestRead(): Waiter | undefined {
    let waiter = this.first
    while (waiter?.isUrgent) waiter = waiter.next
    return waiter
  }

  private fits(cost: number): boolean {
    return this.running === 0 || this.running + cost <= this.limit
  }

  private get limit(): number {
    this.share ??= Math.max(1, Math.floor(this.poolSize() * READ_SHARE))
    return this.share + this.extra
  }
}
