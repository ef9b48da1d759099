/**
 * `Map` and `Set` for texts that users choose and that may be long: keys, fields and members.
 *
 * V8 hashes a text of more than 16,383 characters by its length alone. In a plain `Map`, long keys
 * of one length then share a bucket, and each lookup compares its key with all the others. These
 * classes file a long text under its SHA-256 instead, and otherwise behave like the plain ones.
 */
import { sha256Hex } from './checksum'

/** V8's `String::kMaxHashCalcLength`. */
export const HASHED_LENGTH_MAX = 16_383
/** The prefix of each SHA-256 key. It is a lone surrogate, which decoded text never contains. */
const DIGEST_MARK = '\udc00'

function isLong(key: unknown): key is string {
  return typeof key === 'string' && key.length > HASHED_LENGTH_MAX
}

function slotOf<Key>(key: Key): Key {
  return isLong(key) ? ((DIGEST_MARK + sha256Hex(Buffer.from(key, 'utf16le'))) as Key) : key
}

export class KeyMap<Value, Key = string> extends Map<Key, Value> {
  /** The long keys, by their digests. */
  #long: Map<Key, Key> | undefined

  constructor(entries?: Iterable<readonly [Key, Value]>) {
    super()
    if (entries !== undefined) for (const [key, value] of entries) this.set(key, value)
  }

  override get(key: Key): Value | undefined {
    return super.get(slotOf(key))
  }

  override has(key: Key): boolean {
    return super.has(slotOf(key))
  }

  override set(key: Key, value: Value): this {
    if (!isLong(key)) return super.set(key, value)
    const slot = slotOf(key)
    this.#long ??= new Map()
    this.#long.set(slot, key)
    return super.set(slot, value)
  }

  override delete(key: Key): boolean {
    const slot = slotOf(key)
    this.#long?.delete(slot)
    return super.delete(slot)
  }

  override clear(): void {
    this.#long = undefined
    super.clear()
  }

  override *keys(): MapIterator<Key> {
    for (const slot of super.keys()) yield this.#long?.get(slot) ?? slot
  }

  override *entries(): MapIterator<[Key, Value]> {
    for (const entry of super.entries()) {
      entry[0] = this.#long?.get(entry[0]) ?? entry[0]
      yield entry
    }
  }

  override [Symbol.iterator](): MapIterator<[Key, Value]> {
    return this.entries()
  }

  override forEach(visit: (value: Value, key: Key, map: Map<Key, Value>) => void): void {
    for (const [key, value] of this) visit(value, key, this)
  }
}

export class KeySet<Key = string> extends Set<Key> {
  /** The long keys, by their digests. */
  #long: Map<Key, Key> | undefined

  constructor(keys?: Iterable<Key>) {
    super()
    if (keys !== undefined) for (const key of keys) this.add(key)
  }

  override has(key: Key): boolean {
    return super.has(slotOf(key))
  }

  override add(key: Key): this {
    if (!isLong(key)) return super.add(key)
    const slot = slotOf(key)
    this.#long ??= new Map()
    this.#long.set(slot, key)
    return super.add(slot)
  }

  override delete(key: Key): boolean {
    const slot = slotOf(key)
    this.#long?.delete(slot)
    return super.delete(slot)
  }

  override clear(): void {
    this.#long = undefined
    super.clear()
  }

  override *values(): SetIterator<Key> {
    for (const slot of super.values()) yield this.#long?.get(slot) ?? slot
  }

  override keys(): SetIterator<Key> {
    return this.values()
  }

  override [Symbol.iterator](): SetIterator<Key> {
    return this.values()
  }

  override *entries(): SetIterator<[Key, Key]> {
    for (const key of this) yield [key, key]
  }

  override forEach(visit: (key: Key, same: Key, set: Set<Key>) => void): void {
    for (const key of this) visit(key, key, this)
  }
}
