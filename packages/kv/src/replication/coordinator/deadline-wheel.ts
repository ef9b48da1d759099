import { invariant } from '@cassiopeia/protocol'

const NONE = -1

/**
 * A hashed timing wheel: one coarse timer for many operations. The owner identifies each operation
 * by a small integer, its *slot*. Adding or removing a slot changes only a few words of memory.
 * Pure: the owner runs a single timer, and asks which slots are due.
 *
 * The wheel has one list of slots per tick. A slot is in at most one list: that of the tick at
 * which it is due. If that tick is more than one turn of the wheel away, the slot goes into the
 * furthest list, and is inserted again when that list is visited.
 *
 * @see Varghese and Lauck, "Hashed and Hierarchical Timing Wheels", SOSP 1987, scheme 6.
 */
export class DeadlineWheel {
  size = 0
  /** The first slot of each tick's list; NONE if it is empty. */
  private readonly heads: Int32Array
  /** By slot: its neighbours in its list, the list's number (or NONE), and its due tick. */
  private next = new Int32Array(0)
  private previous = new Int32Array(0)
  private lists = new Int32Array(0)
  private ticks = new Float64Array(0)
  /** The last tick whose list has been visited. */
  private tick: number

  /** @param turns How many ticks one turn of the wheel has, at least 2. */
  constructor(
    private readonly tickMs: number,
    private readonly turns: number,
    nowMs: number,
  ) {
    invariant(turns >= 2, 'a slot that is not due needs another list')
    this.heads = new Int32Array(turns).fill(NONE)
    this.tick = Math.floor(nowMs / tickMs)
  }

  /** Makes `slot` due at the first tick at or after `dueMs`. Replaces its previous time. */
  add(slot: number, dueMs: number): void {
    if (slot >= this.lists.length) this.grow(slot)
    if (this.lists[slot] !== NONE) this.remove(slot)
    this.insert(slot, Math.max(Math.ceil(dueMs / this.tickMs), this.tick + 1))
  }

  /** Removes `slot`, if it is in the wheel. */
  remove(slot: number): void {
    const list = this.lists[slot]
    if (list === undefined || list === NONE) return
    const next = this.next[slot]!
    const previous = this.previous[slot]!
    if (previous === NONE) this.heads[list] = next
    else this.next[previous] = next
    if (next !== NONE) this.previous[next] = previous
    this.lists[slot] = NONE
    this.size -= 1
  }

  /** Removes every slot that is due at `nowMs`, tick by tick, and calls `visit` with it. */
  advance(nowMs: number, visit: (slot: number) => void): void {
    const target = Math.floor(nowMs / this.tickMs)
    // After a long pause, each list is visited only once.
    if (target - this.tick > this.turns) this.tick = target - this.turns
    while (this.tick < target) {
      this.tick += 1
      const list = this.tick % this.turns
      // Slots that are added meanwhile go into later lists.
      while (this.heads[list] !== NONE) {
        const slot = this.heads[list]!
        this.remove(slot)
        if (this.ticks[slot]! > target) this.insert(slot, this.ticks[slot]!)
        else visit(slot)
      }
    }
  }

  private insert(slot: number, tick: number): void {
    invariant(tick > this.tick, 'a slot is due after the ticks that were visited')
    const list = Math.min(tick, this.tick + this.turns - 1) % this.turns
    const head = this.heads[list]!
    this.ticks[slot] = tick
    this.lists[slot] = list
    this.next[slot] = head
    this.previous[slot] = NONE
    if (head !== NONE) this.previous[head] = slot
    this.heads[list] = slot
    this.size += 1
  }

  private grow(slot: number): void {
    const length = Math.max(64, 2 ** Math.ceil(Math.log2(slot + 1)))
    this.next = grown(this.next, length)
    this.previous = grown(this.previous, length)
    this.lists = grown(this.lists, length)
    const ticks = new Float64Array(length)
    ticks.set(this.ticks)
    this.ticks = ticks
  }
}

function grown(words: Int32Array, length: number) {
  const copy = new Int32Array(length).fill(NONE)
  copy.set(words)
  return copy
}
