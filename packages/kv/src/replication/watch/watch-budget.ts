import { CassioError, invariant } from '@cassiopeia/protocol'

/** A watcher takes this much memory, besides the copies of its filter (its key or prefixes). */
const WATCHER_BYTES = 1024
/** About this many copies of a filter exist: in its feed, its session and members' journals. */
const FILTER_COPIES = 8
/** A watcher's last answer is kept for resending. Up to this size, it may exceed the budget. */
const SMALL_ANSWER_BYTES = 256

/**
 * Limits the memory of a node's watchers, apart from their waiting events, which `Backlogs` limits.
 * Half of the budget is for the watchers themselves, and half for answers that may have to be sent
 * again. Pure.
 */
export class WatchBudget<Watcher> {
  private readonly held = new Map<Watcher, { readonly ownBytes: number; answerBytes: number }>()
  private ownBytes = 0
  private answerBytes = 0

  /** @param option The name of the option that raises `bytesMax`, for error messages. */
  constructor(
    private readonly bytesMax: number,
    private readonly option = 'memoryBytesMax',
  ) {}

  get bytes(): number {
    return this.ownBytes + this.answerBytes
  }

  /** @throws CassioError CASSIO_OVERLOADED if there is no memory for one more such watcher. */
  check(filterName: string): void {
    const bytesMax = Math.floor(this.bytesMax / 2)
    if (this.ownBytes + bytesOf(filterName) <= bytesMax) return
    const message = `the ${this.held.size} watches through this node take ${bytesMax} bytes already`
    const advice = `Watch a prefix instead of many keys, or raise the node's ${this.option}.`
    throw new CassioError('CASSIO_OVERLOADED', message, { advice })
  }

  add(watcher: Watcher, filterName: string): void {
    const ownBytes = bytesOf(filterName)
    this.held.set(watcher, { ownBytes, answerBytes: 0 })
    this.ownBytes += ownBytes
  }

  /** Counts a watcher's latest answer in place of the one before. @returns whether to keep it. */
  keepsAnswer(watcher: Watcher, bytes: number): boolean {
    const held = this.held.get(watcher)
    if (held === undefined) return false
    this.answerBytes -= held.answerBytes
    const fits = this.answerBytes + bytes <= this.bytesMax / 2
    held.answerBytes = fits ? bytes : 0
    this.answerBytes += held.answerBytes
    return fits || bytes <= SMALL_ANSWER_BYTES
  }

  /** Idempotent. */
  delete(watcher: Watcher): void {
    const held = this.held.get(watcher)
    if (held === undefined) return
    this.held.delete(watcher)
    this.ownBytes -= held.ownBytes
    this.answerBytes -= held.answerBytes
    invariant(this.ownBytes >= 0 && this.answerBytes >= 0, 'watchers return what they took')
  }
}

function bytesOf(filterName: string): number {
  return WATCHER_BYTES + FILTER_COPIES * filterName.length
}
