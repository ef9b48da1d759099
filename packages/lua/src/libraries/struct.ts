import { ByteOutput } from '../interpreter/byte-output'
import { unsigned64 } from '../interpreter/integers'
import { LuaType } from '../interpreter/lua-heap'
import { type Library, LuaError, type LuaMachine } from '../interpreter/lua-machine'

/**
 * The library `struct`: packs numbers and strings like C structs on a 64-bit machine.
 *
 * @see http://www.inf.puc-rio.br/~roberto/struct/
 */

const INTEGER_BYTES_MAX = 32
const INT_MAX = 2 ** 31 - 1
const DEFAULT_ALIGNMENT = 8
const INTEGER = /[bhli]/i
/** The size in bytes of fields with a fixed size. */
const SIZES: Readonly<Record<string, number>> = Object.freeze({
  b: 1,
  B: 1,
  h: 2,
  H: 2,
  l: 8,
  L: 8,
  f: 4,
  d: 8,
  x: 1,
})

/** Parses a format, field by field. */
class Format {
  option = ''
  size = 0
  isBig = false
  private alignment = 1
  private at = 0
  private readonly text: string

  constructor(private readonly lua: LuaMachine) {
    lua.checkText(1)
    this.text = lua.bytes(1).toString('latin1').split('\0', 1)[0]!
  }

  /**
   * Reads the next field.
   * @param position How many bytes come before the field.
   * @returns how many bytes of padding the field needs; undefined at the end of the format.
   */
  next(position: number): number | undefined {
    const option = this.text[this.at]
    if (option === undefined) return undefined
    this.at += 1
    this.option = option
    this.size = this.sizeOf(option)
    if (this.size === 0 || option === 'c') return 0
    const unit = Math.min(this.size, this.alignment)
    return (unit - (position & (unit - 1))) & (unit - 1)
  }

  /** Applies a format option that is not a field: it sets the byte order or the alignment. */
  control(): void {
    const { option } = this
    if (option === '<') this.isBig = false
    else if (option === '>') this.isBig = true
    else if (option === '!') {
      const alignment = this.number(DEFAULT_ALIGNMENT)
      if (alignment < 1 || (alignment & (alignment - 1)) !== 0) {
        throw new LuaError(`alignment ${alignment} is not a power of 2`)
      }
      this.alignment = alignment
    } else if (option !== ' ') this.lua.argError(1, `invalid format option '${option}'`)
  }

  private sizeOf(option: string): number {
    if (option === 'c') return this.number(1)
    if (option !== 'i' && option !== 'I') return SIZES[option] ?? 0
    const size = this.number(4)
    if (size <= INTEGER_BYTES_MAX) return size
    throw new LuaError(`integral size ${size} is larger than limit of ${INTEGER_BYTES_MAX}`)
  }

  private number(fallback: number): number {
    const [digits] = /^\d*/.exec(this.text.slice(this.at, this.at + 20))!
    this.at += digits.length
    if (Number(digits) > INT_MAX) throw new LuaError('integral size overflow')
    return digits === '' ? fallback : Number(digits)
  }
}

export function structLibrary(): Library {
  const output = new ByteOutput()
  return {
    pack: (lua) => pack(lua, output.begin()),
    unpack,
    size: (lua) => {
      const format = new Format(lua)
      let size = 0
      for (let padding = format.next(0); padding !== undefined; padding = format.next(size)) {
        const { option } = format
        if (option === 's' || (option === 'c' && format.size === 0)) {
          lua.argError(1, `option '${option === 's' ? 's' : 'c0'}' has no fixed size`)
        }
        if (/[^a-z0-9]/i.test(option)) format.control()
        size += padding + format.size
      }
      lua.pushNumber(size)
      return 1
    },
  }
}

function pack(lua: LuaMachine, output: ByteOutput): number {
  const format = new Format(lua)
  lua.pushNil()
  let index = 2
  for (let padding = format.next(0); padding !== undefined; padding = format.next(output.length)) {
    const { option, size, isBig } = format
    const at = output.grow(padding + (option === 'c' ? 0 : size)) + padding
    output.bytes.fill(0, at - padding, output.length)
    if (option === 'f') {
      const number = lua.argNumber(index)
      if (isBig) output.bytes.writeFloatBE(number, at)
      else output.bytes.writeFloatLE(number, at)
      index += 1
    } else if (option === 'd') {
      const number = lua.argNumber(index)
      if (isBig) output.bytes.writeDoubleBE(number, at)
      else output.bytes.writeDoubleLE(number, at)
      index += 1
    } else if (option === 'c' || option === 's') {
      lua.checkText(index)
      const text = lua.bytes(index)
      index += 1
      if (text.length < size) lua.argError(index, 'string too short')
      output.copy(text, 0, size === 0 ? text.length : size)
      if (option === 's') output.byte(0)
    } else if (INTEGER.test(option)) {
      writeInteger(output.bytes, at, size, isBig, lua.argNumber(index))
      index += 1
    } else if (option !== 'x') format.control()
  }
  lua.pushBytes(output.take())
  return 1
}

function unpack(lua: LuaMachine): number {
  const format = new Format(lua)
  lua.checkText(2)
  const data = lua.bytes(2)
  const first = lua.argInteger(3, 1)
  if (first === 0) lua.argError(3, 'offset must be 1 or greater')
  lua.top = 2
  let position = first - 1
  const check = (size: number): void => {
    if (position < 0 || position + size > data.length) lua.argError(2, 'data string too short')
  }
  for (
    let padding = format.next(position);
    padding !== undefined;
    padding = format.next(position)
  ) {
    const { option, isBig } = format
    let { size } = format
    position += padding
    check(size)
    lua.reserve(2, 'stack overflow (too many results)')
    if (option === 'f') {
      lua.pushNumber(isBig ? data.readFloatBE(position) : data.readFloatLE(position))
    } else if (option === 'd') {
      lua.pushNumber(isBig ? data.readDoubleBE(position) : data.readDoubleLE(position))
    } else if (option === 's') {
      const end = data.indexOf(0, position)
      if (end < 0) throw new LuaError('unfinished string in data')
      lua.pushBytes(data.subarray(position, end))
      size = end - position + 1
    } else if (option === 'c') {
      if (size === 0) {
        size = takeSize(lua)
        check(size)
      }
      lua.pushBytes(data.subarray(position, position + size))
    } else if (INTEGER.test(option)) {
      const isSigned = option === option.toLowerCase()
      lua.pushNumber(readInteger(data, position, size, isBig, isSigned))
    } else if (option !== 'x') format.control()
    position += size
  }
  lua.pushNumber(position + 1)
  return lua.top - 2
}

/** Pops and returns the previous result, which gives the length of a `c0` string. */
function takeSize(lua: LuaMachine): number {
  const size = lua.top === 2 ? undefined : sizeIn(lua)
  if (size === undefined) throw new LuaError("format 'c0' needs a previous size")
  lua.top -= 1
  return Number(unsigned64(size))
}

function sizeIn(lua: LuaMachine): number | undefined {
  const at = lua.at(-1)
  if (lua.heap.type(at) === LuaType.number) return lua.heap.number(at)
  const text = lua.heap.string(at).toString('latin1').trim()
  return text === '' || Number.isNaN(Number(text)) ? undefined : Number(text)
}

function writeInteger(
  bytes: Buffer,
  at: number,
  size: number,
  isBig: boolean,
  number: number,
): void {
  let rest = unsigned64(number)
  for (let i = 0; i < size; i += 1) {
    bytes[isBig ? at + size - 1 - i : at + i] = Number(rest & 0xffn)
    rest >>= 8n
  }
}

function readInteger(
  bytes: Buffer,
  at: number,
  size: number,
  isBig: boolean,
  isSigned: boolean,
): number {
  let word = 0n
  for (let i = 0; i < size; i += 1) {
    const byte = bytes[isBig ? at + i : at + size - 1 - i]!
    word = BigInt.asUintN(64, (word << 8n) | BigInt(byte))
  }
  if (!isSigned) return Number(word)
  // Of an integer with more than 8 bytes, only the low 8 are kept. The position of the sign bit is
  // then taken modulo 64, as in the C library.
  const sign = BigInt.asUintN(64, -1n << BigInt((size * 8 + 63) & 63))
  return Number(BigInt.asIntN(64, (word & sign) === 0n ? word : word | sign))
}
