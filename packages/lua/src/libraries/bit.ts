import type { HostFunction, Library, LuaMachine } from '../interpreter/lua-machine'

/**
 * The library `bit`: operations on integers of 32 bits.
 *
 * @see https://bitop.luajit.org/semantics.html
 */

/** Adding this to a number rounds it, and leaves the integer in the low 32 bits of the double. */
const ROUNDING_BIAS = 2 ** 52 + 2 ** 51
const HEX_DIGITS = 8

const number = new Float64Array(1)
const words = new Int32Array(number.buffer)

function bitsOf(lua: LuaMachine, index: number): number {
  number[0] = lua.argNumber(index) + ROUNDING_BIAS
  return words[0]!
}

function fold(join: (a: number, b: number) => number): HostFunction {
  return (lua) => {
    const { top } = lua
    let bits = bitsOf(lua, 1)
    for (let index = 2; index <= top; index += 1) bits = join(bits, bitsOf(lua, index))
    lua.pushNumber(bits)
    return 1
  }
}

function unary(change: (bits: number) => number): HostFunction {
  return (lua) => {
    lua.pushNumber(change(bitsOf(lua, 1)) | 0)
    return 1
  }
}

function shift(by: (bits: number, count: number) => number): HostFunction {
  return (lua) => {
    lua.pushNumber(by(bitsOf(lua, 1), bitsOf(lua, 2) & 31) | 0)
    return 1
  }
}

export const BIT_LIBRARY: Library = Object.freeze({
  tobit: unary((bits) => bits),
  bnot: unary((bits) => ~bits),
  bswap: unary(
    (bits) => (bits >>> 24) | ((bits >>> 8) & 0xff00) | ((bits & 0xff00) << 8) | (bits << 24),
  ),
  band: fold((a, b) => a & b),
  bor: fold((a, b) => a | b),
  bxor: fold((a, b) => a ^ b),
  lshift: shift((bits, count) => bits << count),
  rshift: shift((bits, count) => bits >>> count),
  arshift: shift((bits, count) => bits >> count),
  rol: shift((bits, count) => (bits << count) | (bits >>> (32 - count))),
  ror: shift((bits, count) => (bits >>> count) | (bits << (32 - count))),
  tohex: (lua) => {
    const bits = bitsOf(lua, 1)
    const digits = lua.top < 2 ? HEX_DIGITS : bitsOf(lua, 2)
    const count = Math.min(Math.abs(digits), HEX_DIGITS)
    const text = (bits >>> 0).toString(16).padStart(HEX_DIGITS, '0')
    const shown = count === 0 ? '' : text.slice(-count)
    lua.pushText(digits < 0 ? shown.toUpperCase() : shown)
    return 1
  },
})
