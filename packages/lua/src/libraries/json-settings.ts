import { LuaType } from '../interpreter/lua-heap'
import type { HostFunction, Library, LuaMachine } from '../interpreter/lua-machine'

/** The `cjson` settings that a script can change. Each `cjson.new()` starts with the defaults. */
export interface JsonSettings {
  /** Whether an array with too many holes (too *sparse*) is written as an object, or refused. */
  sparseConvert: boolean
  /** Too sparse means: longer than `sparseRatio` times the item count. 0 disables the check. */
  sparseRatio: number
  /** Arrays up to this length are never too sparse. */
  sparseSafe: number
  encodeDepth: number
  decodeDepth: number
  digits: number
  keepBuffer: boolean
  /** How to write infinity and NaN: refuse them, or write them as text or as null. */
  encodeInvalid: 'off' | 'on' | 'null'
  /** Whether to accept numbers that JSON does not have, such as `nan` and `0x10`. */
  decodeInvalid: boolean
}

export function newJsonSettings(): JsonSettings {
  return {
    sparseConvert: false,
    sparseRatio: 2,
    sparseSafe: 10,
    encodeDepth: 1000,
    decodeDepth: 1000,
    digits: 14,
    keepBuffer: true,
    encodeInvalid: 'off',
    decodeInvalid: true,
  }
}

const INT_MAX = 2 ** 31 - 1
const SWITCH = ['off', 'on']

type KeyOf<Value> = {
  [Key in keyof JsonSettings]: JsonSettings[Key] extends Value ? Key : never
}[keyof JsonSettings]

/**
 * Returns the Lua functions that change settings. Each takes optional new values, and returns the
 * current values.
 * @param of Returns the settings of a `cjson` object, given the number (`tag`) that identifies it.
 */
export function settingFunctions(of: (tag: number) => JsonSettings): Library {
  const numberSetter = (key: KeyOf<number>, min: number, max: number): HostFunction => {
    return (lua, tag) => {
      checkCount(lua, 1)
      return setNumber(lua, 1, of(tag), { key, min, max })
    }
  }
  return {
    encode_sparse_array: (lua, tag) => {
      checkCount(lua, 3)
      const settings = of(tag)
      setSwitch(lua, 1, settings, 'sparseConvert')
      setNumber(lua, 2, settings, { key: 'sparseRatio', min: 0, max: INT_MAX })
      setNumber(lua, 3, settings, { key: 'sparseSafe', min: 0, max: INT_MAX })
      return 3
    },
    encode_max_depth: numberSetter('encodeDepth', 1, INT_MAX),
    decode_max_depth: numberSetter('decodeDepth', 1, INT_MAX),
    encode_number_precision: numberSetter('digits', 1, 14),
    encode_keep_buffer: (lua, tag) => {
      checkCount(lua, 1)
      return setSwitch(lua, 1, of(tag), 'keepBuffer')
    },
    decode_invalid_numbers: (lua, tag) => {
      checkCount(lua, 1)
      return setSwitch(lua, 1, of(tag), 'decodeInvalid')
    },
    encode_invalid_numbers: (lua, tag) => {
      checkCount(lua, 1)
      const settings = of(tag)
      const given = readOption(lua, 1, [...SWITCH, 'null'])
      if (given !== undefined) settings.encodeInvalid = given as JsonSettings['encodeInvalid']
      if (settings.encodeInvalid === 'null') lua.pushText('null')
      else lua.pushBoolean(settings.encodeInvalid === 'on')
      return 1
    },
  }
}

function checkCount(lua: LuaMachine, max: number): void {
  if (lua.top > max) lua.argError(max + 1, 'found too many arguments')
  // Pad missing arguments with nil, so that the results are pushed above all arguments.
  lua.top = max
}

function setNumber(
  lua: LuaMachine,
  index: number,
  settings: JsonSettings,
  { key, min, max }: { key: KeyOf<number>; min: number; max: number },
): number {
  if (lua.typeOf(index) !== LuaType.nil) {
    const given = lua.argInteger(index)
    if (given < min || given > max) lua.argError(1, `expected integer between ${min} and ${max}`)
    settings[key] = given
  }
  lua.pushNumber(settings[key])
  return 1
}

function setSwitch(
  lua: LuaMachine,
  index: number,
  settings: JsonSettings,
  key: KeyOf<boolean>,
): number {
  const given = readOption(lua, index, SWITCH)
  if (given !== undefined) settings[key] = given === 'on'
  lua.pushBoolean(settings[key])
  return 1
}

/** @returns undefined for nil. */
function readOption(
  lua: LuaMachine,
  index: number,
  options: readonly string[],
): string | undefined {
  const type = lua.typeOf(index)
  if (type === LuaType.nil) return undefined
  if (type === LuaType.boolean) return SWITCH[Number(lua.heap.boolean(lua.at(index)))]
  lua.checkText(index)
  const given = lua.bytes(index).toString('latin1')
  return options.includes(given) ? given : lua.argError(index, `invalid option '${given}'`)
}
