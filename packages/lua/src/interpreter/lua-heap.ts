import type { WasmMemory } from './wasm-host'

/** The types of Lua values. See Lua's manual, section 3. */
export const LuaType = Object.freeze({
  none: -1,
  nil: 0,
  boolean: 1,
  lightUserdata: 2,
  number: 3,
  string: 4,
  table: 5,
  function: 6,
})

/** The size of a value: 8 bytes for the number or address, 4 for the type, and 4 unused ones. */
export const VALUE_BYTES = 16
const TYPE_AT = 8

/** Offsets in Lua 5.1's structs for strings, tables and hash nodes. Addresses take 4 bytes. */
const STRING_HASH_AT = 8
const STRING_LENGTH_AT = 12
const STRING_BYTES_AT = 16
const TABLE_NODES_LOG2_AT = 7
const TABLE_ARRAY_AT = 12
const TABLE_NODES_AT = 16
const TABLE_ARRAY_LENGTH_AT = 28
const NODE_BYTES = 32
const NODE_KEY_AT = 16
const NODE_NEXT_AT = 28

/** Longer strings are copied with `Buffer.copy`, which is then faster than a loop. */
const LOOP_COPY_BYTES_MAX = 32

/**
 * Reads Lua values directly from the interpreter's memory. It never calls the interpreter, so it
 * cannot fail, run a metamethod or trigger garbage collection. Each parameter named `at` is the
 * address of a value. Such an address is valid only until Lua is called again.
 */
export class LuaHeap {
  private words = new Uint32Array(0)
  private doubles = new Float64Array(0)
  private view = Buffer.alloc(0)

  constructor(private readonly memory: WasmMemory) {}

  get bytes(): Buffer {
    if (this.view.length === 0) this.look()
    return this.view
  }

  /** Reads an unsigned integer of 4 bytes. */
  word(at: number): number {
    if (this.words.length === 0) this.look()
    return this.words[at >>> 2]!
  }

  type(at: number): number {
    return this.word(at + TYPE_AT)
  }

  number(at: number): number {
    if (this.doubles.length === 0) this.look()
    return this.doubles[at >>> 3]!
  }

  /** Whether Lua treats the value as true: everything except nil and false. */
  boolean(at: number): boolean {
    const type = this.type(at)
    return type === LuaType.boolean ? this.word(at) !== 0 : type !== LuaType.nil
  }

  length(at: number): number {
    return this.word(this.word(at) + STRING_LENGTH_AT)
  }

  /** Returns a copy of a string's bytes. */
  string(at: number): Buffer {
    const from = this.word(at) + STRING_BYTES_AT
    const length = this.length(at)
    const copy = Buffer.allocUnsafe(length)
    const { bytes } = this
    if (length > LOOP_COPY_BYTES_MAX) bytes.copy(copy, 0, from, from + length)
    else for (let i = 0; i < length; i += 1) copy[i] = bytes[from + i]!
    return copy
  }

  /** Returns the offset in `bytes` at which a string begins. */
  stringStart(at: number): number {
    return this.word(at) + STRING_BYTES_AT
  }

  /**
   * Looks up a string key in the table at `at`.
   * @param name The address of the key, a Lua string.
   * @returns the value's address, or 0 if there is no such field.
   */
  field(at: number, name: number): number {
    const table = this.word(at)
    const text = this.word(name)
    const mask = (1 << this.bytes[table + TABLE_NODES_LOG2_AT]!) - 1
    const first = this.word(text + STRING_HASH_AT) & mask
    let node = this.word(table + TABLE_NODES_AT) + first * NODE_BYTES
    for (; node !== 0; node = this.word(node + NODE_NEXT_AT)) {
      const key = node + NODE_KEY_AT
      // Lua stores equal strings only once, so comparing addresses is enough.
      if (this.type(key) === LuaType.string && this.word(key) === text) return node
    }
    return 0
  }

  /** Returns the address of the value for the integer key `index` (from 1), or 0 if absent. */
  item(at: number, index: number): number {
    const table = this.word(at)
    if (index <= this.word(table + TABLE_ARRAY_LENGTH_AT)) {
      return this.word(table + TABLE_ARRAY_AT) + (index - 1) * VALUE_BYTES
    }
    const size = 1 << this.bytes[table + TABLE_NODES_LOG2_AT]!
    const nodes = this.word(table + TABLE_NODES_AT)
    let node = nodes + (hashOf(index) % ((size - 1) | 1)) * NODE_BYTES
    for (; node !== 0; node = this.word(node + NODE_NEXT_AT)) {
      const key = node + NODE_KEY_AT
      if (this.type(key) === LuaType.number && this.number(key) === index) return node
    }
    return 0
  }

  /**
   * Returns the number of a table's slots, empty slots included. Slots are numbered in the order of
   * Lua's `next`: first the array part, then the hash part.
   */
  slotCount(at: number): number {
    const table = this.word(at)
    return (
      this.word(table + TABLE_ARRAY_LENGTH_AT) + (1 << this.bytes[table + TABLE_NODES_LOG2_AT]!)
    )
  }

  /** Returns the address of the value in a slot, counted from 0. The value may be nil. */
  valueAt(at: number, slot: number): number {
    const table = this.word(at)
    const listed = this.word(table + TABLE_ARRAY_LENGTH_AT)
    return slot < listed
      ? this.word(table + TABLE_ARRAY_AT) + slot * VALUE_BYTES
      : this.word(table + TABLE_NODES_AT) + (slot - listed) * NODE_BYTES
  }

  /** Returns the address of a slot's key, or 0 in the array part, where the key is `slot + 1`. */
  keyAt(at: number, slot: number): number {
    const isListed = slot < this.word(this.word(at) + TABLE_ARRAY_LENGTH_AT)
    return isListed ? 0 : this.valueAt(at, slot) + NODE_KEY_AT
  }

  /** Whether a table may have keys outside its array part. */
  hasFields(at: number): boolean {
    const table = this.word(at)
    if (this.bytes[table + TABLE_NODES_LOG2_AT]! > 0) return true
    return this.type(this.word(table + TABLE_NODES_AT) + NODE_KEY_AT) !== LuaType.nil
  }

  /** Whether a table has no slots at all. */
  isEmptyTable(at: number): boolean {
    return !this.hasFields(at) && this.word(this.word(at) + TABLE_ARRAY_LENGTH_AT) === 0
  }

  /** Recreates the typed arrays, which become empty when the WebAssembly memory grows. */
  private look(): void {
    const { buffer } = this.memory
    this.words = new Uint32Array(buffer)
    this.doubles = new Float64Array(buffer)
    this.view = Buffer.from(buffer)
  }
}

const hashed = new Float64Array(1)
const halves = new Uint32Array(hashed.buffer)

function hashOf(number: number): number {
  hashed[0] = number
  return (halves[0]! + halves[1]!) >>> 0
}
