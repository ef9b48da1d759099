import type { Library, LuaMachine } from '../interpreter/lua-machine'

/**
 * Replaces built-in Lua functions by versions with 64-bit integers, as Redis has. The built-in
 * functions of our WebAssembly build have 32-bit integers, so they turn a larger number into 0 or
 * into the lowest integer.
 */

const ULONG_MAX = 2 ** 64

export const WIDE_STRING_LIBRARY: Library = Object.freeze({
  sub: (lua) => {
    lua.checkText(1)
    const length = lua.heap.length(lua.at(1))
    const first = Math.max(fromStart(lua.argInteger(2), length), 1)
    const last = Math.min(fromStart(lua.argInteger(3, -1), length), length)
    lua.pushSlice(lua.heap.stringStart(lua.at(1)) + first - 1, Math.max(0, last - first + 1))
    return 1
  },
  byte: (lua) => {
    lua.checkText(1)
    const { heap } = lua
    const length = heap.length(lua.at(1))
    const from = fromStart(lua.argInteger(2, 1), length)
    const last = Math.min(fromStart(lua.argInteger(3, from), length), length)
    const first = Math.max(from, 1)
    if (first > last) return 0
    lua.reserve(last - first + 1, 'stack overflow (string slice too long)')
    const start = heap.stringStart(lua.at(1)) - 1
    for (let index = first; index <= last; index += 1) lua.pushNumber(heap.bytes[start + index]!)
    return last - first + 1
  },
})

export const WIDE_LIBRARY: Library = Object.freeze({
  tonumber: (lua) => {
    const base = lua.argInteger(2, 10)
    if (base === 10) {
      if (lua.top === 0) lua.argError(1, 'value expected')
      if (lua.isNumber(1)) lua.pushNumber(lua.number(1))
      else lua.pushNil()
      return 1
    }
    lua.checkText(1)
    if (base < 2 || base > 36) lua.argError(2, 'base out of range')
    const number = parse(lua, base)
    if (number === undefined) lua.pushNil()
    else lua.pushNumber(number)
    return 1
  },
})

/** Converts a negative position, which counts from the end, to a position from the start. */
function fromStart(position: number, length: number): number {
  return position < 0 ? Math.max(0, position + length + 1) : position
}

/** Parses an integer like C's `strtoul`, but permits only white space after it. */
function parse(lua: LuaMachine, base: number): number | undefined {
  const text = lua.bytes(1).toString('latin1').split('\0', 1)[0]!
  const [, sign, rest] = /^[\t-\r ]*([+-]?)(.*?)[\t-\r ]*$/s.exec(text)!
  const digits = base === 16 ? rest!.replace(/^0x(?=[0-9a-f])/i, '') : rest!
  if (digits === '') return undefined
  let value = 0n
  for (const digit of digits) {
    const size = /[0-9a-z]/i.test(digit) ? Number.parseInt(digit, 36) : base
    if (size >= base) return undefined
    value = value * BigInt(base) + BigInt(size)
    if (value >= ULONG_MAX) value = BigInt(ULONG_MAX)
  }
  if (value >= ULONG_MAX) return Number(ULONG_MAX)
  return Number(sign === '-' ? BigInt.asUintN(64, -value) : value)
}
