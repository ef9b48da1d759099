import { invariant } from './invariant'
import { KeyMap } from './key-map'

export interface Bounds<Value, Key> {
  readonly entriesMax?: number
  /** Limits the sum of the entries' weights. */
  readonly weightMax?: number
  /** Returns an entry's weight, usually in bytes. It must not change while the entry is stored. */
  readonly weigh?: (value: Value, key: Key) => number
  /** Whether the only remaining entry is kept even if it exceeds a bound. */
  readonly keepsOne?: boolean
  /** Called for each entry that is evicted. `delete`, `take` and `clear` do not call it. */
  readonly onEvict?: (value: Value) => void
}

/**
 * A map that evicts its oldest entries when it exceeds its bounds. Reads do not change the order.
 * To evict the least recently used entry, call `setNewest` at each use.
 */
export class BoundedMap<Value extends {}, Key = string> extends KeyMap<Value, Key> {
  /** The sum of the entries' weights. Only the map changes it. */
  weight = 0

  constructor(private readonly bounds: Bounds<Value, Key>) {
    super()
  }

  /** A key that is already stored keeps its position in the order of eviction. */
  override set(key: Key, value: Value): this {
    const { entriesMax = Infinity, weightMax = Infinity, weigh, keepsOne, onEvict } = this.bounds
    if (weigh !== undefined) {
      const before = this.get(key)
      this.weight += weigh(value, key) - (before === undefined ? 0 : weigh(before, key))
    }
    super.set(key, value)
    if (this.size <= entriesMax && this.weight <= weightMax) return this
    for (const [oldest, evicted] of this) {
      if (keepsOne === true && this.size === 1) break
      this.delete(oldest)
      onEvict?.(evicted)
      if (this.size <= entriesMax && this.weight <= weightMax) break
    }
    return this
  }

  /** Stores an entry as the last one to be evicted. */
  setNewest(key: Key, value: Value): void {
    this.delete(key)
    this.set(key, value)
  }

  /** Removes an entry and returns its value. */
  take(key: Key): Value | undefined {
    const value = this.get(key)
    if (value === undefined) return undefined
    super.delete(key)
    this.weight -= this.bounds.weigh?.(value, key) ?? 0
    invariant(this.size > 0 ? this.weight >= 0 : this.weight === 0, 'no weight has changed')
    return value
  }

  override delete(key: Key): boolean {
    return this.take(key) !== undefined
  }

  override clear(): void {
    super.clear()
    this.weight = 0
  }
}
