/** The initial number of slots, a power of two. The table doubles when half of them are taken. */
const SLOTS_MIN = 64

/**
 * The requests that await an answer on one connection, by the id that the answer will have.
 *
 * Ids rise by one and wrap after 2^32. So an id is not reused for hours, and a late answer to a
 * forgotten request finds nothing. The low bits of an id are its slot; ids whose slot is still
 * taken are skipped. Pure.
 */
export class RequestTable<T> {
  private ids = new Uint32Array(SLOTS_MIN)
  private entries: (T | undefined)[] = new Array(SLOTS_MIN).fill(undefined)
  private mask = SLOTS_MIN - 1
  private count = 0

  /** @param lastId The id before the first one. Only tests set it. */
  constructor(private lastId = 0) {}

  get size(): number {
    return this.count
  }

  /** @returns the entry's id, 0 to 2^32 - 1. */
  add(entry: T): number {
    if (this.count * 2 >= this.entries.length) this.grow()
    let id = this.lastId
    let slot: number
    do {
      id = (id + 1) >>> 0
      slot = id & this.mask
    } while (this.entries[slot] !== undefined)
    this.lastId = id
    this.ids[slot] = id
    this.entries[slot] = entry
    this.count += 1
    return id
  }

  get(id: number): T | undefined {
    const slot = id & this.mask
    return this.ids[slot] === id ? this.entries[slot] : undefined
  }

  /** Removes and returns an entry; undefined when nothing awaits this id. */
  take(id: number): T | undefined {
    const slot = id & this.mask
    const entry = this.entries[slot]
    if (entry === undefined || this.ids[slot] !== id) return undefined
    this.entries[slot] = undefined
    this.count -= 1
    return entry
  }

  /** Removes and returns all entries, in no particular order. */
  takeAll(): T[] {
    const taken = this.entries.filter((entry) => entry !== undefined)
    this.entries.fill(undefined)
    this.count = 0
    return taken
  }

  /**
   * Doubles the table. Entries cannot collide in it: ids that differ in their low bits still differ
   * with one bit more.
   */
  private grow(): void {
    const { ids, entries } = this
    const slots = entries.length * 2
    this.ids = new Uint32Array(slots)
    this.entries = new Array(slots).fill(undefined)
    this.mask = slots - 1
    for (let slot = 0; slot < entries.length; slot += 1) {
      if (entries[slot] === undefined) continue
      const id = ids[slot]!
      this.ids[id & this.mask] = id
      this.entries[id & this.mask] = entries[slot]
    }
  }
}
