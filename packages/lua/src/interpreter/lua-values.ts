import {
  BigNumber,
  BooleanReply,
  Double,
  formatNumber,
  formatScore,
  NO_ARRAY,
  NodeRefusal,
  Pairs,
  ReplyError,
  type RespReply,
  type RespVersion,
  Status,
  Verbatim,
} from '@cassiopeia/protocol'
import { SCRIPT_BYTES_MAX } from './byte-output'
import { signed64 } from './integers'
import { type LuaHeap, LuaType, VALUE_BYTES } from './lua-heap'
import type { LuaMachine } from './lua-machine'

/**
 * Converts between Redis replies and Lua values.
 *
 * @see https://redis.io/docs/latest/develop/interact/programmability/lua-api/#data-type-conversion
 */

/** The deepest nesting of tables that a script's result may have. */
const DEPTH_MAX = 1_000
/** The memory that is counted for each value of a reply, besides the bytes of a string. */
const REPLY_VALUE_BYTES = 64
/** Numbers in commands are formatted with this many digits, enough to tell all doubles apart. */
const NUMBER_DIGITS = 17

/**
 * The fields that give a table a special meaning. `ScriptState` keeps these names on the Lua stack,
 * in this order, so that `readReply` can find each by its offset from the first.
 */
export const REPLY_NAMES: readonly string[] = Object.freeze([
  ...['err', 'ok', 'double', 'big_number', 'verbatim_string', 'map', 'set'],
  ...['format', 'string', 'source', 'line'],
])
const nameAt = (name: string): number => REPLY_NAMES.indexOf(name) * VALUE_BYTES
const [ERR, OK, DOUBLE, BIG_NUMBER, VERBATIM, MAP, SET, FORMAT, STRING, SOURCE, LINE] =
  REPLY_NAMES.map(nameAt) as [
    ...[number, number, number, number, number, number, number],
    ...[number, number, number, number],
  ]

/**
 * Pushes a Redis reply as a Lua value.
 * @param version With RESP3, doubles, maps, sets and verbatim strings become tables with one field.
 */
export function pushReply(lua: LuaMachine, reply: RespReply, version: RespVersion = 2): void {
  if (reply instanceof Buffer) lua.pushBytes(reply)
  else if (typeof reply === 'number' && Number.isInteger(reply)) lua.pushNumber(reply)
  else if (reply === undefined || reply === null || reply === NO_ARRAY) pushNull(lua, version)
  else if (typeof reply === 'bigint') lua.pushNumber(Number(reply))
  else if (typeof reply === 'string') lua.pushText(reply)
  else if (Array.isArray(reply)) pushList(lua, reply, version)
  else if (typeof reply === 'number') pushDouble(lua, reply, version)
  else if (reply instanceof Double) pushDouble(lua, reply.value, version)
  else if (reply instanceof Status) pushField(lua, 'ok', reply.text)
  else if (reply instanceof ReplyError) pushField(lua, 'err', reply.message)
  else if (reply instanceof Verbatim) pushVerbatim(lua, reply, version)
  else if (version === 3 && reply instanceof Map) pushMap(lua, reply)
  else if (version === 3 && reply instanceof Set) pushSet(lua, reply)
  else if (reply instanceof Pairs) pushPairs(lua, reply, version)
  else if (reply instanceof Map) pushList(lua, [...reply].flat(), version)
  else pushList(lua, [...(reply as Iterable<RespReply>)], version)
}

function pushNull(lua: LuaMachine, version: RespVersion): void {
  if (version === 3) lua.pushNil()
  else lua.pushBoolean(false)
}

function pushDouble(lua: LuaMachine, value: number, version: RespVersion): void {
  if (version === 2) lua.pushText(formatScore(value))
  else {
    lua.pushTable()
    lua.pushNumber(value)
    lua.setField('double')
  }
}

function pushVerbatim(lua: LuaMachine, { text, format }: Verbatim, version: RespVersion): void {
  if (version === 2) lua.pushBytes(Buffer.from(text as string))
  else {
    lua.reserve(4)
    lua.pushTable()
    pushField(lua, 'string', text)
    lua.pushText(format)
    lua.setField('format')
    lua.setField('verbatim_string')
  }
}

function pushMap(lua: LuaMachine, map: ReadonlyMap<RespReply, RespReply>): void {
  lua.reserve(5)
  lua.pushTable()
  lua.pushTable()
  for (const [key, value] of map) {
    pushReply(lua, key, 3)
    pushReply(lua, value, 3)
    lua.setPair()
  }
  lua.setField('map')
}

function pushSet(lua: LuaMachine, set: ReadonlySet<RespReply>): void {
  lua.reserve(5)
  lua.pushTable()
  lua.pushTable()
  for (const item of set) {
    pushReply(lua, item, 3)
    lua.pushBoolean(true)
    lua.setPair()
  }
  lua.setField('set')
}

function pushPairs(lua: LuaMachine, { pairs }: Pairs, version: RespVersion): void {
  pushList(lua, version === 3 ? (pairs as readonly RespReply[]) : pairs.flat(), version)
}

function pushList(lua: LuaMachine, replies: readonly RespReply[], version: RespVersion): void {
  lua.reserve(4)
  // Preallocate the power of two to which the table would have grown. Not for RESP3: its replies
  // can contain nil, and the length of a table with nil items depends on how the table was
  // allocated.
  const { length } = replies
  lua.pushTable(version === 2 && length > 0 ? 2 ** (32 - Math.clz32(length - 1)) : 0)
  for (let i = 0; i < replies.length; i += 1) {
    pushReply(lua, replies[i], version)
    lua.setIndex(i + 1)
  }
}

function pushField(lua: LuaMachine, name: string, text: string | Buffer): void {
  lua.pushTable()
  lua.pushBytes(Buffer.from(text as string))
  lua.setField(name)
}

/** Returns an argument of a command; undefined if it is neither a string nor a number. */
export function readArgument(lua: LuaMachine, index: number): Buffer | undefined {
  const at = lua.at(index)
  const type = lua.heap.type(at)
  if (type === LuaType.string) return lua.heap.string(at)
  if (type !== LuaType.number) return undefined
  return Buffer.from(formatNumber(lua.heap.number(at), NUMBER_DIGITS))
}

/**
 * Converts the result of a script to a reply.
 *
 * @param at The address of the result.
 * @param names The address of the first of `REPLY_NAMES`.
 * @param version 3 if the script has selected RESP3, in which false does not become null.
 * @throws NodeRefusal if tables are nested too deeply, or if the reply is too large.
 */
export function readReply(
  heap: LuaHeap,
  at: number,
  names: number,
  version: RespVersion = 2,
): RespReply {
  return new ReplyReader(heap, names, version).read(at)
}

/**
 * Formats the error that ended a script, with the line at which the error was raised.
 * @param at The address of the value that was raised.
 */
export function readFailure(heap: LuaHeap, at: number, names: number, sha1: string): string {
  // If memory has run out, the error is a plain string, because Lua cannot create a table.
  if (heap.type(at) === LuaType.string) return `ERR ${heap.string(at)} script: ${sha1}`
  const [message, source, line] = [ERR, SOURCE, LINE].map((name) => textIn(heap, at, names + name))
  const position = source === undefined ? '' : `, on ${source}:${line}.`
  return `${message ?? 'ERR unknown error'} script: ${sha1}${position}`
}

/** Truncates a number to an integer of 64 bits, as C does. */
function integerOf(number: number): number | bigint {
  const whole = Math.trunc(number)
  return Number.isSafeInteger(whole) ? whole : signed64(number)
}

/** Returns a string or number field as text. `name` is the address of the field's name. */
function textIn(heap: LuaHeap, table: number, name: number): string | undefined {
  const field = heap.field(table, name)
  const type = field === 0 ? LuaType.nil : heap.type(field)
  if (type === LuaType.string) return heap.string(field).toString()
  return type === LuaType.number ? String(heap.number(field)) : undefined
}

class ReplyReader {
  private depth = 0
  /**
   * The size of the reply so far. It is limited because a small table can become a huge reply if it
   * contains the same table many times.
   */
  private bytes = 0

  constructor(
    private readonly heap: LuaHeap,
    private readonly names: number,
    private readonly version: RespVersion,
  ) {}

  read(at: number): RespReply {
    const { heap, version } = this
    const type = heap.type(at)
    this.bytes += REPLY_VALUE_BYTES + (type === LuaType.string ? heap.length(at) : 0)
    if (this.bytes > SCRIPT_BYTES_MAX) throw new NodeRefusal('ERR the reply is too large')
    if (type === LuaType.string) return heap.string(at)
    if (type === LuaType.number) return integerOf(heap.number(at))
    if (type === LuaType.boolean) {
      if (version === 3) return new BooleanReply(heap.boolean(at))
      return heap.boolean(at) ? 1 : null
    }
    if (type !== LuaType.table) return null
    if (this.depth > DEPTH_MAX) throw new NodeRefusal('ERR reached lua stack limit')
    this.depth += 1
    const reply = this.readTable(at)
    this.depth -= 1
    return reply
  }

  /**
   * The first field with a special meaning determines the reply. Without one, the table is a list.
   */
  private readTable(at: number): RespReply {
    const { heap } = this
    if (!heap.hasFields(at)) return this.list(at)
    const error = this.text(at, ERR)
    if (error !== undefined) return new ReplyError(error.toString())
    const ok = this.text(at, OK)
    if (ok !== undefined) return new Status(oneLine(ok))
    const double = this.field(at, DOUBLE, LuaType.number)
    if (double !== 0) return new Double(heap.number(double))
    const digits = this.text(at, BIG_NUMBER)
    if (digits !== undefined) return new BigNumber(oneLine(digits))
    const verbatim = this.field(at, VERBATIM, LuaType.table)
    if (verbatim !== 0) {
      const [format, text] = [this.text(verbatim, FORMAT), this.text(verbatim, STRING)]
      if (format !== undefined && text !== undefined) {
        return new Verbatim(text, format.toString('latin1', 0, 3).padEnd(3))
      }
    }
    const map = this.field(at, MAP, LuaType.table)
    if (map !== 0) return new Map(this.entries(map)) as ReadonlyMap<string, RespReply>
    const set = this.field(at, SET, LuaType.table)
    if (set !== 0) return new Set(this.entries(set).map(([key]) => key))
    return this.list(at)
  }

  private field(at: number, name: number, type: number): number {
    const field = this.heap.field(at, this.names + name)
    return field !== 0 && this.heap.type(field) === type ? field : 0
  }

  private text(at: number, name: number): Buffer | undefined {
    const field = this.field(at, name, LuaType.string)
    return field === 0 ? undefined : this.heap.string(field)
  }

  private list(at: number): RespReply[] {
    const { heap } = this
    const found: RespReply[] = []
    for (let index = 1; ; index += 1) {
      const item = heap.item(at, index)
      if (item === 0 || heap.type(item) === LuaType.nil) return found
      found.push(this.read(item))
    }
  }

  private entries(at: number): (readonly [RespReply, RespReply])[] {
    const { heap } = this
    const found: (readonly [RespReply, RespReply])[] = []
    const slots = heap.slotCount(at)
    for (let slot = 0; slot < slots; slot += 1) {
      const value = heap.valueAt(at, slot)
      if (heap.type(value) === LuaType.nil) continue
      const key = heap.keyAt(at, slot)
      found.push([key === 0 ? slot + 1 : this.read(key), this.read(value)])
    }
    return found
  }
}

function oneLine(text: Buffer): string {
  return text.toString().replace(/[\r\n]/g, ' ')
}
