import { ByteOutput } from '../interpreter/byte-output'
import { signed64, unsigned64 } from '../interpreter/integers'
import { type HostFunction, LuaError, type LuaMachine } from '../interpreter/lua-machine'

const PERCENT = 37
const FLAGS_MAX = 5
const INT_MAX = 2 ** 31 - 1
/** Without a precision, `%s` copies a string of at least this length exactly as it is. */
const LONG_TEXT = 100
const FLOAT_CONVERSIONS: ReadonlySet<string> = new Set(['e', 'E', 'f', 'g', 'G'])
const BASES: Readonly<Record<string, number>> = Object.freeze({
  d: 10,
  i: 10,
  u: 10,
  o: 8,
  x: 16,
  X: 16,
})

/** A format specification: the part between `%` and the conversion letter. */
interface Spec {
  readonly text: string
  readonly flags: string
  readonly width: number
  readonly precision: number | undefined
}
const PLAIN: Spec = { text: '', flags: '', width: 0, precision: undefined }

/**
 * `string.format` with 64-bit integers. In the WebAssembly build, the built-in function has only
 * 32-bit integers, too small for a time in milliseconds.
 *
 * @param pushBuiltIn Pushes the built-in `string.format`, which still formats floating-point numbers.
 */
export function formatFunction(pushBuiltIn: (lua: LuaMachine) => void): HostFunction {
  const output = new ByteOutput()
  return (lua) => {
    lua.checkText(1)
    const { top } = lua
    const format = lua.bytes(1)
    output.begin()
    let [index, from] = [1, 0]
    for (let at = format.indexOf(PERCENT); at >= 0; at = format.indexOf(PERCENT, from)) {
      output.copy(format, from, at)
      from = at + 2
      if (format[at + 1] === PERCENT) {
        output.byte(PERCENT)
        continue
      }
      index += 1
      if (index > top) lua.argError(index, 'no value')
      const spec = readSpec(format, at + 1)
      from += spec.text.length
      const option = String.fromCharCode(format[from - 1] ?? 0)
      if (FLOAT_CONVERSIONS.has(option)) {
        const number = lua.argNumber(index)
        pushBuiltIn(lua)
        lua.pushText(`%${spec.text}${option}`)
        lua.pushNumber(number)
        lua.call(2, 1)
        output.text(lua.bytes(-1).toString('latin1'))
        lua.top = top
      } else write(lua, output, index, spec, option)
    }
    output.copy(format, from, format.length)
    lua.pushBytes(output.take())
    return 1
  }
}

function readSpec(format: Buffer, at: number): Spec {
  if (format[at]! >= 97) return PLAIN
  const text = format.toString('latin1', at, at + 16)
  const [flags] = /^[-+ #0]*/.exec(text)!
  if (flags.length > FLAGS_MAX) throw new LuaError('invalid format (repeated flags)')
  const [size, width, , precision] = /^(\d{0,2})(\.(\d{0,2}))?/.exec(text.slice(flags.length))!
  const whole = flags + size
  if (/^\d/.test(text.slice(whole.length))) {
    throw new LuaError('invalid format (width or precision too long)')
  }
  const digits = precision === undefined ? undefined : Number(precision)
  return { text: whole, flags, width: Number(width), precision: digits }
}

function write(
  lua: LuaMachine,
  output: ByteOutput,
  index: number,
  spec: Spec,
  option: string,
): void {
  const base = BASES[option]
  if (base !== undefined) output.text(integer(lua.argNumber(index), base, spec, option))
  else if (option === 'c') {
    const number = lua.argInteger(index)
    const byte = Math.abs(number) > INT_MAX ? 0 : number & 0xff
    // Cut at the first zero byte, as Lua does with its C strings.
    const text = pad(String.fromCharCode(byte), spec)
    output.text(text.split('\0', 1)[0]!)
  } else if (option === 's') {
    lua.checkText(index)
    const text = lua.bytes(index)
    const isLong = text.length >= LONG_TEXT && spec.precision === undefined
    if (isLong || (spec === PLAIN && !text.includes(0))) output.copy(text, 0, text.length)
    else {
      const shown = text.toString('latin1').split('\0', 1)[0]!
      output.text(pad(shown.slice(0, spec.precision), spec))
    }
  } else if (option === 'q') {
    lua.checkText(index)
    output.text(quoted(lua.bytes(index).toString('latin1')))
  } else {
    const shown = option === '\0' ? '' : option
    throw new LuaError(`invalid option '%${shown}' to 'format'`)
  }
}

function integer(number: number, base: number, spec: Spec, option: string): string {
  const isSigned = option === 'd' || option === 'i'
  const whole = Math.trunc(number)
  if (isSigned && spec === PLAIN && Number.isSafeInteger(whole)) return String(whole + 0)
  const { flags, width, precision } = spec
  const value = isSigned ? signed64(number) : unsigned64(number)
  const isNegative = value < 0n
  let digits = (isNegative ? -value : value).toString(base)
  if (option === 'X') digits = digits.toUpperCase()
  if (precision === 0 && value === 0n) digits = ''
  digits = digits.padStart(precision ?? 0, '0')
  let sign = ''
  if (isNegative) sign = '-'
  else if (isSigned && /[+ ]/.test(flags)) sign = flags.includes('+') ? '+' : ' '
  else if (flags.includes('#') && base === 16 && value !== 0n) sign = `0${option}`
  else if (flags.includes('#') && base === 8 && !digits.startsWith('0')) digits = `0${digits}`
  const isFilled = flags.includes('0') && !flags.includes('-') && precision === undefined
  if (isFilled) digits = digits.padStart(width - sign.length, '0')
  return pad(sign + digits, { flags, width })
}

function pad(text: string, { flags, width }: Pick<Spec, 'flags' | 'width'>): string {
  return flags.includes('-') ? text.padEnd(width) : text.padStart(width)
}

/** Quotes a text so that Lua can read it back. */
function quoted(text: string): string {
  const safe = text
    .replace(/["\\\n]/g, '\\$&')
    .replace(/\r/g, '\\r')
    .replace(/\0/g, '\\000')
  return `"${safe}"`
}
