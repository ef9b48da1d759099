/** The size of `PurgeTimes`: 128 KiB, with about 1 % false positives after 1,000 purges. */
export const PURGE_SLOTS = 16_384

/**
 * For each key, an upper bound on the stamps of its purged tombstones, in milliseconds. This is a
 * count-min sketch that keeps maxima instead of sums: a purge raises the key's two slots, and the
 * lower slot is the key's bound. Other keys can make a bound too high, but never too low.
 */
export class PurgeTimes {
  constructor(readonly slots: Float64Array = new Float64Array(PURGE_SLOTS)) {}

  /** @param hash `keyHash` of the tombstone's key. */
  note(hash: number, ms: number): void {
    this.raise(firstSlot(hash), ms)
    this.raise(secondSlot(hash), ms)
  }

  /** @returns the key's bound. A result of 0 means that no tombstone of the key was purged. */
  of(hash: number): number {
    return Math.min(this.slots[firstSlot(hash)]!, this.slots[secondSlot(hash)]!)
  }

  add(other: PurgeTimes): void {
    for (let slot = 0; slot < PURGE_SLOTS; slot += 1) this.raise(slot, other.slots[slot]!)
  }

  private raise(slot: number, ms: number): void {
    if (ms > this.slots[slot]!) this.slots[slot] = ms
  }
}

function firstSlot(hash: number): number {
  return hash % PURGE_SLOTS
}

function secondSlot(hash: number): number {
  return Math.floor(hash / PURGE_SLOTS) % PURGE_SLOTS
}
