import { formatNumber } from '@cassiopeia/protocol'
import type { ByteOutput } from '../interpreter/byte-output'
import { type LuaHeap, LuaType } from '../interpreter/lua-heap'
import { LuaError } from '../interpreter/lua-machine'
import type { JsonSettings } from './json-settings'

const SHORT_ESCAPES: Readonly<Record<number, string>> = Object.freeze({
  8: '\\b',
  9: '\\t',
  10: '\\n',
  12: '\\f',
  13: '\\r',
  34: '\\"',
  47: '\\/',
  92: '\\\\',
})
const ESCAPES: readonly (string | undefined)[] = Array.from({ length: 256 }, (_, code) => {
  if (code >= 32 && code !== 127) return SHORT_ESCAPES[code]
  return SHORT_ESCAPES[code] ?? `\\u${code.toString(16).padStart(4, '0')}`
})
/** Deeper nesting is refused whatever the settings are, because each level needs stack memory. */
const DEPTH_MAX = 2_000
const INT_MAX = 2 ** 31 - 1
const INT_MIN = -(2 ** 31)
/** Writing one value is charged to the script as this many instructions. */
const INSTRUCTIONS_EACH = 10
const TYPE_NAMES = [
  ...['nil', 'boolean', 'userdata', 'number', 'string', 'table'],
  ...['function', 'userdata', 'thread'],
]

/**
 * Encodes Lua values as JSON, with exactly the same bytes as `cjson`: `/` is escaped, bytes above
 * 127 are not, and fields have the order of Lua's `next`.
 */
export class JsonEncoder {
  constructor(
    private readonly heap: LuaHeap,
    private readonly output: ByteOutput,
    private readonly settings: JsonSettings,
    /** Charges work to the script. It throws if the script has exceeded a limit. */
    private readonly spend: (instructions: number) => void,
  ) {}

  /**
   * @param at The value's address in Lua's heap.
   * @throws LuaError if the value cannot be expressed in JSON.
   */
  write(at: number, depth = 0): void {
    const { heap, output } = this
    switch (heap.type(at)) {
      case LuaType.nil:
        output.text('null')
        return
      case LuaType.boolean:
        output.text(heap.boolean(at) ? 'true' : 'false')
        return
      case LuaType.number:
        this.writeNumber(heap.number(at))
        return
      case LuaType.string:
        this.writeText(at)
        return
      case LuaType.table:
        this.writeTable(at, depth + 1)
        return
      case LuaType.lightUserdata:
        output.text('null')
        return
      default:
        throw encodeError(heap, at, 'type not supported')
    }
  }

  private writeNumber(number: number): void {
    const { encodeInvalid, digits } = this.settings
    if (!Number.isFinite(number)) {
      if (encodeInvalid === 'off') {
        throw new LuaError('Cannot serialise number: must not be NaN or Inf')
      }
      this.output.text(invalidText(number, encodeInvalid === 'null'))
    } else this.output.text(formatNumber(number, digits))
  }

  private writeText(at: number): void {
    const { heap, output } = this
    const start = heap.stringStart(at)
    const end = start + heap.length(at)
    const { bytes } = heap
    output.byte(34)
    let from = start
    for (let i = start; i < end; i += 1) {
      const escaped = ESCAPES[bytes[i]!]
      if (escaped === undefined) continue
      output.copy(bytes, from, i)
      output.text(escaped)
      from = i + 1
    }
    output.copy(bytes, from, end)
    output.byte(34)
  }

  private writeTable(at: number, depth: number): void {
    if (depth > Math.min(this.settings.encodeDepth, DEPTH_MAX)) {
      throw new LuaError(`Cannot serialise, excessive nesting (${depth})`)
    }
    const length = this.lengthOf(at)
    this.spend(INSTRUCTIONS_EACH * Math.max(length, this.heap.slotCount(at)))
    if (length > 0) this.writeList(at, length, depth)
    else this.writeObject(at, depth)
  }

  /** Returns the highest integer key of a table that is a list; 0 or less for other tables. */
  private lengthOf(at: number): number {
    const { heap } = this
    const slots = heap.slotCount(at)
    let [length, count] = [0, 0]
    for (let slot = 0; slot < slots; slot += 1) {
      if (heap.type(heap.valueAt(at, slot)) === LuaType.nil) continue
      const key = heap.keyAt(at, slot)
      if (key !== 0 && heap.type(key) !== LuaType.number) return 0
      const number = key === 0 ? slot + 1 : heap.number(key)
      if (number < 1 || Math.floor(number) !== number) return 0
      // An index beyond 32 bits makes the table an object, regardless of the sparse settings.
      if (number > length) length = number > INT_MAX ? INT_MIN : number
      count += 1
    }
    const { sparseConvert, sparseRatio, sparseSafe } = this.settings
    if (sparseRatio === 0 || length <= count * sparseRatio || length <= sparseSafe) return length
    if (sparseConvert) return 0
    throw new LuaError('Cannot serialise table: excessively sparse array')
  }

  private writeList(at: number, length: number, depth: number): void {
    const { heap, output } = this
    output.byte(91)
    for (let index = 1; index <= length; index += 1) {
      if (index > 1) output.byte(44)
      const item = heap.item(at, index)
      if (item === 0) output.text('null')
      else this.write(item, depth)
    }
    output.byte(93)
  }

  private writeObject(at: number, depth: number): void {
    const { heap, output } = this
    const slots = heap.slotCount(at)
    let isFirst = true
    output.byte(123)
    for (let slot = 0; slot < slots; slot += 1) {
      const value = heap.valueAt(at, slot)
      if (heap.type(value) === LuaType.nil) continue
      if (!isFirst) output.byte(44)
      isFirst = false
      this.writeKey(heap.keyAt(at, slot), slot + 1)
      output.byte(58)
      this.write(value, depth)
    }
    output.byte(125)
  }

  private writeKey(key: number, arrayIndex: number): void {
    const { heap, output } = this
    const type = key === 0 ? LuaType.number : heap.type(key)
    if (type === LuaType.string) this.writeText(key)
    else if (type === LuaType.number) {
      output.byte(34)
      this.writeNumber(key === 0 ? arrayIndex : heap.number(key))
      output.byte(34)
    } else throw encodeError(heap, key, 'table key must be a number or string')
  }
}

function invalidText(number: number, isNull: boolean): string {
  if (isNull) return 'null'
  if (Number.isNaN(number)) return 'nan'
  return number > 0 ? 'inf' : '-inf'
}

function encodeError(heap: LuaHeap, at: number, reason: string): LuaError {
  return new LuaError(`Cannot serialise ${TYPE_NAMES[heap.type(at)]}: ${reason}`)
}
