import { MinHeap } from '@cassiopeia/env'
import { KeyMap } from '@cassiopeia/protocol'

export interface UpcomingExpiry {
  readonly key: Buffer
  readonly expiryMs: number
}

/** The memory limit for all keys. Each key counts with its length plus `OVERHEAD_BYTES`. */
const BYTES_MAX = 32 * 1024 * 1024
const OVERHEAD_BYTES = 200

/**
 * The keys that expire next, the earliest first, as many as fit in memory. Keys that expire at
 * `horizonMs` or later are left out, so the caller must search for them before that time. Pure.
 */
export class UpcomingExpiries {
  horizonMs = Number.POSITIVE_INFINITY
  /** Some entries may be outdated: `times` has the current expiry of each key. */
  private readonly heap = new MinHeap<UpcomingExpiry>((a, b) => a.expiryMs < b.expiryMs)
  private readonly times = new KeyMap<number>()
  bytes = 0

  constructor(private readonly bytesMax = BYTES_MAX) {}

  get size(): number {
    return this.times.size
  }

  get nextMs(): number | undefined {
    return this.heap.peek()?.expiryMs
  }

  /** Adds a key, or changes its expiry. The key is copied. @returns its former expiry, if known. */
  add(key: Buffer, expiryMs: number): number | undefined {
    const name = key.toString('latin1')
    const formerMs = this.times.get(name)
    if (formerMs === expiryMs) return formerMs
    if (expiryMs >= this.horizonMs) {
      this.times.delete(name)
      return formerMs
    }
    this.times.set(name, expiryMs)
    this.push({ key: Buffer.from(key), expiryMs })
    if (this.bytes > this.bytesMax) this.keepHalf()
    return formerMs
  }

  /** Removes and returns up to `count` keys that have expired by now. */
  takeDue(nowMs: number, count: number): UpcomingExpiry[] {
    const due: UpcomingExpiry[] = []
    while (due.length < count && this.heap.size > 0 && this.heap.peek()!.expiryMs <= nowMs) {
      const first = this.heap.pop()!
      this.bytes -= first.key.length + OVERHEAD_BYTES
      const name = first.key.toString('latin1')
      if (this.times.get(name) !== first.expiryMs) continue
      this.times.delete(name)
      due.push(first)
    }
    return due
  }

  clear(): void {
    this.heap.clear()
    this.times.clear()
    this.bytes = 0
    this.horizonMs = Number.POSITIVE_INFINITY
  }

  /** Removes outdated entries, and then the latest ones until half of the memory is free. */
  private keepHalf(): void {
    const all = this.heap.items
      .filter(({ key, expiryMs }) => this.times.get(key.toString('latin1')) === expiryMs)
      .sort((a, b) => a.expiryMs - b.expiryMs)
    const { horizonMs } = this
    this.clear()
    const kept = fitting(all, this.bytesMax / 2)
    this.horizonMs = kept.horizonMs ?? horizonMs
    for (const entry of all.slice(0, kept.count)) {
      this.times.set(entry.key.toString('latin1'), entry.expiryMs)
      this.push(entry)
    }
  }

  private push(entry: UpcomingExpiry): void {
    this.bytes += entry.key.length + OVERHEAD_BYTES
    this.heap.push(entry)
  }
}

/**
 * @returns how many of the first keys to keep. If some keys do not fit, `horizonMs` is the time
 * from which expiries are no longer known.
 */
function fitting(
  all: readonly UpcomingExpiry[],
  bytesMax: number,
): { readonly count: number; readonly horizonMs?: number } {
  let bytes = 0
  let count = 0
  while (count < all.length && bytes <= bytesMax) {
    bytes += all[count]!.key.length + OVERHEAD_BYTES
    count += 1
  }
  const dropped = all[count]?.expiryMs
  if (dropped === undefined) return { count }
  const before = all.findIndex(({ expiryMs }) => expiryMs === dropped)
  // If more keys expire in one millisecond than fit, the surplus keys are never reported: another
  // search would only find the same first keys again.
  return before === 0 ? { count, horizonMs: dropped + 1 } : { count: before, horizonMs: dropped }
}
