import { NodeRefusal, ReplyError, type RespReply, sha1Of } from '@cassiopeia/protocol'
import { SCRIPT_BYTES_MAX } from '../interpreter/byte-output'
import { LuaType } from '../interpreter/lua-heap'
import {
  type HostFunction,
  type Library,
  LuaErrorReply,
  type LuaMachine,
} from '../interpreter/lua-machine'
import { pushReply, readArgument } from '../interpreter/lua-values'

const REPLICATION_FLAGS = 3
const LOG_LEVEL_MAX = 3

export interface ScriptHost {
  readonly call: {
    (words: readonly Buffer[]): RespReply
    readonly isAllowed?: (words: readonly Buffer[]) => boolean
  }
  /** The RESP version that the script has selected with `redis.setresp`. */
  version: 2 | 3
}

/** The Lua library `redis`, through which a script runs commands. */
export function redisLibrary(host: ScriptHost): Library {
  const ask = (lua: LuaMachine): RespReply => {
    const words = readWords(lua)
    return words instanceof ReplyError ? words : host.call(words)
  }
  return {
    call: (lua) => {
      const reply = ask(lua)
      if (reply instanceof ReplyError) throw new LuaErrorReply(reply.message)
      pushReply(lua, reply, host.version)
      return 1
    },
    pcall: (lua) => {
      pushReply(lua, ask(lua), host.version)
      return 1
    },
    setresp: (lua) => {
      if (lua.top !== 1) throw errorReply('redis.setresp() requires one argument.')
      const version = Math.trunc(lua.number(1))
      if (version !== 2 && version !== 3) throw errorReply('RESP version must be 2 or 3.')
      host.version = version
      return 0
    },
    sha1hex: (lua) => {
      if (lua.top !== 1) throw errorReply('wrong number of arguments')
      lua.pushText(sha1Of(lua.bytes(1)))
      return 1
    },
    status_reply: reply((text) => ['ok', text]),
    error_reply: reply((text) => ['err', errorText(text)]),
    // `set_repl` and `log` only check their arguments: a script cannot choose how nodes replicate,
    // and scripts have no log.
    set_repl: (lua) => {
      if (lua.top !== 1) throw errorReply('redis.set_repl() requires two arguments.')
      if ((lua.number(1) & ~REPLICATION_FLAGS) === 0) return 0
      throw errorReply(
        'Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.',
      )
    },
    log: (lua) => {
      if (lua.top < 2) throw errorReply('redis.log() requires two arguments or more.')
      if (!lua.isNumber(1)) throw errorReply('First argument must be a number (log level).')
      if (lua.number(1) >= 0 && lua.number(1) <= LOG_LEVEL_MAX) return 0
      throw errorReply('Invalid debug level.')
    },
    acl_check_cmd: (lua) => {
      const words = readWords(lua)
      if (words instanceof ReplyError) throw new LuaErrorReply(words.message)
      lua.pushBoolean(host.call.isAllowed?.(words) ?? true)
      return 1
    },
    replicate_commands: alwaysReturning(true),
    breakpoint: alwaysReturning(false),
    debug: () => 0,
  }
}

function errorReply(message: string): LuaErrorReply {
  return new LuaErrorReply(`ERR ${message}`)
}

/** Formats an error as Redis does. The first word is the code; a one-word text gets ERR. */
function errorText(text: string): string {
  // Cut at the first zero byte, as Redis does with its C strings.
  const whole = text.replace(/^-/, '').split('\0', 1)[0]!
  const end = whole.indexOf(' ')
  const message = whole.slice(end + 1).replace(/^[\r\n]+|[\r\n]+$/g, '')
  return `${end < 0 ? 'ERR' : whole.slice(0, end)} ${message}`
}

function alwaysReturning(value: boolean): HostFunction {
  return (lua) => {
    lua.pushBoolean(value)
    return 1
  }
}

function readWords(lua: LuaMachine): Buffer[] | ReplyError {
  const { top } = lua
  if (top === 0) {
    return new ReplyError('ERR Please specify at least one argument for this redis lib call')
  }
  const words: Buffer[] = []
  let bytes = 0
  for (let index = 1; index <= top; index += 1) {
    const word = readArgument(lua, index)
    bytes += word?.length ?? 0
    if (bytes > SCRIPT_BYTES_MAX) throw new NodeRefusal('ERR not enough memory')
    if (word === undefined) {
      return new ReplyError('ERR Lua redis lib command arguments must be strings or integers')
    }
    words.push(word)
  }
  return words
}

/** Creates a function that returns a table with one text field. */
function reply(make: (text: string) => [field: string, text: string]): HostFunction {
  return (lua) => {
    const isText = lua.top === 1 && lua.typeOf(1) === LuaType.string
    const [field, text] = isText
      ? make(lua.bytes(1).toString('latin1'))
      : (['err', 'ERR wrong number or type of arguments'] as const)
    lua.pushTable()
    lua.pushBytes(Buffer.from(text, 'latin1'))
    lua.setField(field)
    return 1
  }
}
