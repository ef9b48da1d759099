import { ByteOutput } from '../interpreter/byte-output'
import { LuaType } from '../interpreter/lua-heap'
import { type Library, LuaError, type LuaMachine } from '../interpreter/lua-machine'
import { PatternMatcher } from './pattern-matcher'

const CARET = 94
const PERCENT = 37
/** Characters with a special meaning in patterns. */
const SPECIAL = /[\^$*+?.([%-]/
/** A search may compare this many bytes before the time limit is checked again. */
const COMPARISONS_MAX = 2 ** 26

/**
 * `string.find`, `match`, `gmatch` and `gsub`. They work like Lua's built-in functions, but stop
 * when the script exceeds its time limit.
 */
export function searchLibrary(lua: LuaMachine): Library {
  const output = new ByteOutput()
  // A step of the matcher takes about as long as a Lua instruction.
  const newMatcher = () => new PatternMatcher(lua.heap, (steps) => lua.spend(steps))
  // The four functions share this matcher. Only a `gsub` that calls back into Lua gets a new
  // matcher, because the callback may search too.
  const matcher = newMatcher()
  return {
    find: () => find(lua, matcher, true),
    match: () => find(lua, matcher, false),
    gmatch: () => {
      lua.checkText(1)
      lua.checkText(2)
      lua.top = 2
      lua.pushNumber(0)
      lua.pushClosure(next, 3)
      return 1
    },
    gsub: () => {
      const isText = lua.typeOf(3) === LuaType.string || lua.typeOf(3) === LuaType.number
      return replace(lua, isText ? matcher : newMatcher(), isText ? output : new ByteOutput())
    },
  }
  function next(): number {
    return findNext(lua, matcher)
  }
}

function find(lua: LuaMachine, matcher: PatternMatcher, isFind: boolean): number {
  const { heap } = lua
  lua.checkText(1)
  lua.checkText(2)
  const length = heap.length(lua.at(1))
  const given = lua.argInteger(3, 1)
  const first = Math.min(Math.max(given < 0 ? given + length + 1 : given, 1), length + 1) - 1
  const begin = heap.stringStart(lua.at(1))
  let pattern = heap.stringStart(lua.at(2))
  if (isFind) {
    const isPlain = lua.top >= 4 && heap.boolean(lua.at(4))
    if (isPlain || !hasSpecials(lua, pattern)) return findPlain(lua, first)
  }
  matcher.setText(begin, begin + length)
  const isAnchored = heap.bytes[pattern] === CARET
  if (isAnchored) pattern += 1
  const last = isAnchored ? first : length
  for (let at = first; at <= last; at += 1) {
    const end = matcher.match(begin + at, pattern)
    if (end < 0) continue
    if (!isFind) return pushCaptures(lua, matcher, begin, begin + at, end)
    lua.pushNumber(at + 1)
    lua.pushNumber(end - begin)
    return matcher.level === 0 ? 2 : 2 + pushCaptures(lua, matcher, begin, 0, 0)
  }
  lua.pushNil()
  return 1
}

/** @param pattern The address of the pattern, which ends with a zero byte. */
function hasSpecials({ heap }: LuaMachine, pattern: number): boolean {
  const { bytes } = heap
  for (let at = pattern; bytes[at] !== 0; at += 1) if (IS_SPECIAL[bytes[at]!] === 1) return true
  return false
}

const IS_SPECIAL = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number(SPECIAL.test(String.fromCharCode(byte))),
)

function findPlain(lua: LuaMachine, first: number): number {
  const { heap } = lua
  const [text, sought] = [lua.at(1), lua.at(2)]
  const begin = heap.stringStart(text)
  const end = begin + heap.length(text)
  const length = heap.length(sought)
  const from = heap.stringStart(sought)
  const needle = heap.bytes.subarray(from, from + length)
  // Search in windows, and check the time limit after each. In the worst case, the text almost
  // matches at every position, and a single search could run far beyond the limit.
  const window = Math.max(1, Math.floor(COMPARISONS_MAX / Math.max(1, length)))
  for (let at = begin + first; at + length <= end; at += window) {
    const until = Math.min(end, at + window + length - 1)
    const found = length === 0 ? 0 : heap.bytes.subarray(at, until).indexOf(needle)
    if (found >= 0) {
      lua.pushNumber(at + found - begin + 1)
      lua.pushNumber(at + found - begin + length)
      return 2
    }
    lua.spend(0)
  }
  lua.pushNil()
  return 1
}

/** The iterator of `gmatch`. Its upvalues are the string, the pattern and the next position. */
function findNext(lua: LuaMachine, matcher: PatternMatcher): number {
  lua.top = 0
  for (let i = 1; i <= 3; i += 1) lua.pushUpvalue(i)
  const { heap } = lua
  const begin = heap.stringStart(lua.at(1))
  const length = heap.length(lua.at(1))
  const pattern = heap.stringStart(lua.at(2))
  matcher.setText(begin, begin + length)
  for (let at = lua.number(3); at <= length; at += 1) {
    const end = matcher.match(begin + at, pattern)
    if (end < 0) continue
    // After an empty match, the search continues at the next byte.
    lua.pushNumber(end - begin + Number(end === begin + at))
    lua.setUpvalue(3)
    return pushCaptures(lua, matcher, begin, begin + at, end)
  }
  return 0
}

/**
 * Pushes all captures, or the whole match if there are none.
 * @param from The address at which the whole match begins.
 * @returns how many values were pushed.
 */
function pushCaptures(
  lua: LuaMachine,
  matcher: PatternMatcher,
  begin: number,
  from: number,
  to: number,
): number {
  const count = Math.max(1, matcher.level)
  lua.reserve(count, 'stack overflow (too many captures)')
  for (let capture = 0; capture < count; capture += 1) {
    pushCapture(lua, matcher, capture, begin, from, to)
  }
  return count
}

function pushCapture(
  lua: LuaMachine,
  matcher: PatternMatcher,
  capture: number,
  begin: number,
  from: number,
  to: number,
): void {
  if (capture < matcher.level) {
    const start = matcher.start(capture)
    const length = matcher.length(capture)
    if (length === undefined) lua.pushNumber(start - begin + 1)
    else lua.pushSlice(start, length)
  } else if (capture === 0) lua.pushSlice(from, to - from)
  else throw new LuaError('invalid capture index')
}

function replace(lua: LuaMachine, matcher: PatternMatcher, output: ByteOutput): number {
  const { heap } = lua
  lua.checkText(1)
  lua.checkText(2)
  const type = lua.typeOf(3)
  const length = heap.length(lua.at(1))
  const countMax = lua.argInteger(4, length + 1)
  const isText = type === LuaType.string || type === LuaType.number
  if (!isText && type !== LuaType.table && type !== LuaType.function) {
    lua.argError(3, 'string/function/table expected')
  }
  if (isText) lua.checkText(3)
  lua.top = 3
  output.begin()
  const begin = heap.stringStart(lua.at(1))
  const end = begin + length
  let pattern = heap.stringStart(lua.at(2))
  const isAnchored = heap.bytes[pattern] === CARET
  if (isAnchored) pattern += 1
  matcher.setText(begin, end)
  let [at, copied, count] = [begin, begin, 0]
  while (count < countMax) {
    const to = matcher.match(at, pattern)
    if (to >= 0) {
      count += 1
      output.copy(heap.bytes, copied, at)
      if (isText) writeText(lua, output, matcher, begin, at, to)
      else writeValue(lua, output, matcher, begin, at, to)
      copied = to
    }
    if (to > at) at = to
    else if (at < end) at += 1
    else break
    if (isAnchored) break
  }
  if (count === 0) lua.copy(1)
  else {
    output.copy(heap.bytes, copied, end)
    lua.pushBytes(output.take())
  }
  lua.pushNumber(count)
  return 2
}

/** Appends `gsub`'s replacement string (argument 3), in which `%1` is the first capture. */
function writeText(
  lua: LuaMachine,
  output: ByteOutput,
  matcher: PatternMatcher,
  begin: number,
  from: number,
  to: number,
): void {
  const { bytes } = lua.heap
  const text = lua.heap.stringStart(lua.at(3))
  const end = text + lua.heap.length(lua.at(3))
  for (let at = text; at < end; at += 1) {
    const byte = bytes[at]!
    if (byte !== PERCENT) {
      output.byte(byte)
      continue
    }
    at += 1
    const capture = bytes[at]! - 49
    if (capture < -1 || capture > 8) output.byte(bytes[at]!)
    else if (capture === -1 || (capture === 0 && matcher.level === 0)) output.copy(bytes, from, to)
    else if (capture >= matcher.level) throw new LuaError('invalid capture index')
    else {
      const start = matcher.start(capture)
      const length = matcher.length(capture)
      if (length === undefined) output.text(String(start - begin + 1))
      else output.copy(bytes, start, start + length)
    }
  }
}

/**
 * Appends the replacement that `gsub`'s argument 3 yields for a match. A function is called with
 * all captures, and a table is indexed with the first capture.
 */
function writeValue(
  lua: LuaMachine,
  output: ByteOutput,
  matcher: PatternMatcher,
  begin: number,
  from: number,
  to: number,
): void {
  const { heap } = lua
  if (lua.typeOf(3) === LuaType.function) {
    lua.copy(3)
    lua.call(pushCaptures(lua, matcher, begin, from, to), 1)
  } else {
    pushCapture(lua, matcher, 0, begin, from, to)
    lua.lookUp(3)
  }
  const value = lua.at(-1)
  const type = heap.type(value)
  if (!heap.boolean(value)) output.copy(heap.bytes, from, to)
  else if (type === LuaType.string || type === LuaType.number) {
    lua.toText(-1)
    const start = heap.stringStart(lua.at(-1))
    output.copy(heap.bytes, start, start + heap.length(lua.at(-1)))
  } else throw new LuaError(`invalid replacement value (a ${lua.typeName(-1)})`)
  lua.top = 3
}
