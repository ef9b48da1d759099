import { ByteOutput } from '../interpreter/byte-output'
import {
  type HostFunction,
  type Library,
  LuaError,
  type LuaMachine,
} from '../interpreter/lua-machine'
import { JsonEncoder } from './json-encoder'
import { type JsonSettings, newJsonSettings, settingFunctions } from './json-settings'
import { type JsonToken, JsonTokens } from './json-tokens'

/** Deeper nesting is refused whatever the settings are, because each level needs stack memory. */
const DEPTH_MAX = 2_000

/**
 * The library `cjson`. Its output, the inputs that it accepts and its error messages are the same
 * as in Redis.
 *
 * @see https://www.kyne.com.au/~mark/software/lua-cjson-manual.html
 */
export class CJson {
  private readonly output = new ByteOutput()
  private settings: JsonSettings[] = []
  private readonly library: Library

  constructor() {
    const settingsOf = (tag: number): JsonSettings => this.settings[tag]!
    this.library = {
      encode: (lua, tag) => {
        checkCount(lua)
        const output = this.output.begin()
        const spend = (instructions: number) => lua.spend(instructions)
        new JsonEncoder(lua.heap, output, settingsOf(tag), spend).write(lua.at(1))
        lua.pushBytes(output.take())
        return 1
      },
      decode: (lua, tag) => {
        checkCount(lua)
        lua.checkText(1)
        new Decoder(lua, this.output, settingsOf(tag)).read()
        return 1
      },
      ...settingFunctions(settingsOf),
      new: this.push,
    }
  }

  /** Restores the default settings, and drops those of objects made by `cjson.new()`. */
  reset(): void {
    this.settings = [newJsonSettings()]
  }

  /** Pushes a new `cjson` object, with all functions and its own settings. */
  readonly push: HostFunction = (lua) => {
    lua.pushTable()
    const tag = this.settings.push(newJsonSettings()) - 1
    lua.setFunctions(this.library, tag)
    lua.pushJsonNull()
    lua.setField('null')
    lua.pushText('cjson')
    lua.setField('_NAME')
    lua.pushText('2.1.0')
    lua.setField('_VERSION')
    return 1
  }
}

function checkCount(lua: LuaMachine): void {
  if (lua.top !== 1) lua.argError(1, 'expected 1 argument')
}

/** Parses JSON. Each value is pushed onto the Lua stack as it is read. */
class Decoder {
  private readonly tokens: JsonTokens
  private readonly start: number
  private depth = 0

  constructor(
    private readonly lua: LuaMachine,
    output: ByteOutput,
    private readonly settings: JsonSettings,
  ) {
    this.start = lua.heap.stringStart(lua.at(1))
    this.tokens = new JsonTokens(lua.heap, output, settings.decodeInvalid, this.start)
  }

  read(): void {
    const { start, tokens } = this
    const { bytes } = this.lua.heap
    const length = this.lua.heap.length(this.lua.at(1))
    if (length >= 2 && (bytes[start] === 0 || bytes[start + 1] === 0)) {
      throw new LuaError('JSON parser does not support UTF-16 or UTF-32')
    }
    this.push(tokens.next())
    const rest = tokens.next()
    if (rest !== 'T_END') throw this.unexpected('the end', rest)
  }

  private push(token: JsonToken): void {
    const { lua, tokens } = this
    if (token === 'T_STRING') this.pushString()
    else if (token === 'T_NUMBER') lua.pushNumber(tokens.number)
    else if (token === 'T_OBJ_BEGIN') this.pushObject()
    else if (token === 'T_ARR_BEGIN') this.pushList()
    else if (token === 'T_BOOLEAN') lua.pushBoolean(tokens.number === 1)
    else if (token === 'T_NULL') lua.pushJsonNull()
    else throw this.unexpected('value', token)
  }

  private pushString(): void {
    const { from, length, output } = this.tokens
    if (from === 0) this.lua.pushBytes(output.take())
    else this.lua.pushSlice(from, length)
  }

  private pushObject(): void {
    const { lua, tokens } = this
    this.descend()
    let token = tokens.next()
    while (token !== 'T_OBJ_END') {
      if (token !== 'T_STRING') throw this.unexpected('object key string', token)
      this.pushString()
      const colon = tokens.next()
      if (colon !== 'T_COLON') throw this.unexpected('colon', colon)
      this.push(tokens.next())
      lua.setPair()
      token = tokens.next()
      if (token === 'T_OBJ_END') break
      if (token !== 'T_COMMA') throw this.unexpected('comma or object end', token)
      token = tokens.next()
      if (token === 'T_OBJ_END') throw this.unexpected('object key string', token)
    }
    this.depth -= 1
  }

  private pushList(): void {
    const { lua, tokens } = this
    this.descend()
    let token = tokens.next()
    for (let index = 1; token !== 'T_ARR_END'; index += 1) {
      this.push(token)
      lua.setIndex(index)
      token = tokens.next()
      if (token === 'T_ARR_END') break
      if (token !== 'T_COMMA') throw this.unexpected('comma or array end', token)
      token = tokens.next()
      if (token === 'T_ARR_END') throw this.unexpected('value', token)
    }
    this.depth -= 1
  }

  private descend(): void {
    this.depth += 1
    if (this.depth > Math.min(this.settings.decodeDepth, DEPTH_MAX)) {
      const character = this.tokens.position - this.start
      const most = `Found too many nested data structures (${this.depth})`
      throw new LuaError(`${most} at character ${character}`)
    }
    this.lua.reserve(3)
    this.lua.pushTable()
  }

  private unexpected(expected: string, token: JsonToken): LuaError {
    const { problem, index } = this.tokens
    const found = token === 'T_ERROR' ? problem : token
    const character = index - this.start + 1
    return new LuaError(`Expected ${expected} but found ${found} at character ${character}`)
  }
}
