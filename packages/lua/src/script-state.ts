import { BoundedMap, NodeRefusal, ReplyError, type RespReply } from '@cassiopeia/protocol'
import { LuaType } from './interpreter/lua-heap'
import { type Library, type LuaLimits, LuaMachine } from './interpreter/lua-machine'
import { pushReply, REPLY_NAMES, readFailure, readReply } from './interpreter/lua-values'
import type { WasmModule } from './interpreter/wasm-host'
import { BIT_LIBRARY } from './libraries/bit'
import { CJson } from './libraries/cjson'
import { cmsgpackLibrary } from './libraries/cmsgpack'
import { Random48, randomLibrary } from './libraries/random'
import { redisLibrary, type ScriptHost } from './libraries/redis'
import { formatFunction } from './libraries/string-format'
import { searchLibrary } from './libraries/string-search'
import { structLibrary } from './libraries/struct'
import { WIDE_LIBRARY, WIDE_STRING_LIBRARY } from './libraries/wide-integers'
import { PRELUDE } from './prelude'
import { readShebang } from './shebang'

const PRELUDE_BYTES = Buffer.from(PRELUDE)
/**
 * At most this many scripts are kept compiled. Most applications have a few dozen. But some insert
 * values into the source text, so that each script is new and used only once.
 */
const COMPILED_MAX = 500
/** Limits the total source size of the cached scripts. Their bytecode is about as large. */
const COMPILED_BYTES_MAX = 1024 * 1024
/** A Lua state that uses more memory than this after a script is not reused. */
const KEPT_BYTES_MAX = 32 * 1024 * 1024

/**
 * Indexes of the values that stay on the Lua stack between scripts. The first four are returned by
 * `PRELUDE`, the Lua code that builds the sandbox: its error handler, the globals, a read-only
 * proxy for the globals, and the list of all such proxies. The strings of `REPLY_NAMES` follow,
 * from index `NAMES` to index `BASE`.
 */
const HANDLER = 1
const GLOBALS = 2
const GLOBALS_PROXY = 3
const PROXIES = 4
const NAMES = 5
const BASE = NAMES + REPLY_NAMES.length - 1

export interface Script {
  readonly source: Buffer
  readonly sha1: string
  readonly keys: readonly Buffer[]
  readonly args: readonly Buffer[]
  /** The seed of `math.random`, 32 bits. It stays the same when a script has to run again. */
  readonly seed: number
}

/**
 * Runs a command that a script calls.
 * @returns the reply, which is a ReplyError for errors that the script may catch.
 * @throws errors that end the script. `ScriptState.run` rethrows them.
 */
export interface ScriptCall {
  (words: readonly Buffer[]): RespReply
  /** Whether the script's user may run a command. Absent for the root user. */
  readonly isAllowed?: (words: readonly Buffer[]) => boolean
}

/** An error that a script has raised. An error that it returns is a plain ReplyError. */
export class ScriptFailure extends ReplyError {}

const NO_CALL: ScriptCall = () => null

interface Compiled {
  readonly reference: number
  readonly bytes: number
}

/**
 * A Lua state that runs scripts one after another. All scripts share the same read-only libraries,
 * but a script sees nothing that other scripts did. Compiled scripts are cached.
 */
export class ScriptState {
  private readonly lua: LuaMachine
  private readonly compiled = new BoundedMap<Compiled>({
    entriesMax: COMPILED_MAX,
    weightMax: COMPILED_BYTES_MAX,
    weigh: ({ bytes }) => bytes,
    onEvict: ({ reference }) => this.lua.unref(reference),
  })
  private isRunning = false
  private readonly random = new Random48()
  private readonly cjson = new CJson()
  private readonly host: { call: ScriptCall; version: ScriptHost['version'] } = {
    call: NO_CALL,
    version: 2,
  }

  constructor(module: WasmModule, limits: LuaLimits, monotonicMs: () => number) {
    const lua = new LuaMachine(module, limits, monotonicMs)
    this.lua = lua
    lua.begin()
    const fault = lua.load(PRELUDE_BYTES, '=prelude')
    this.pushLibraries()
    if (fault !== undefined || !lua.run(1)) throw new Error(`scripts cannot run: ${lua.bytes(-1)}`)
    lua.copy(GLOBALS_PROXY)
    lua.setGlobals()
    for (const name of REPLY_NAMES) lua.pushText(name)
  }

  get memoryBytes(): number {
    return this.lua.memoryBytes
  }

  get isReusable(): boolean {
    const { lua } = this
    if (this.isRunning || lua.memoryBytes > KEPT_BYTES_MAX) return false
    const proxies = lua.at(PROXIES)
    for (let index = 1; ; index += 1) {
      const proxy = lua.heap.item(proxies, index)
      if (proxy === 0 || lua.heap.type(proxy) !== LuaType.table) return true
      if (!lua.heap.isEmptyTable(proxy)) return false
    }
  }

  /**
   * Runs a script.
   * @throws NodeRefusal if the result cannot be converted.
   * @throws whatever `call` throws. After any other error the state is unusable.
   */
  run(script: Script, call: ScriptCall): RespReply {
    const { lua } = this
    this.host.call = call
    this.host.version = 2
    this.random.seed(script.seed)
    this.cjson.reset()
    const error = this.compile(script)
    if (error !== undefined) return error
    this.isRunning = true
    this.setGlobal('KEYS', script.keys)
    this.setGlobal('ARGV', script.args)
    const isDone = lua.run(0, 1, HANDLER)
    this.isRunning = false
    this.host.call = NO_CALL
    lua.throwFault()
    const [result, names] = [lua.at(-1), lua.at(NAMES)]
    if (isDone) return readReply(lua.heap, result, names, this.host.version)
    const failure = readFailure(lua.heap, result, names, script.sha1)
    // Lua errors have no codes, so only the end of the message shows that memory ran out.
    return failure.includes('not enough memory script: ')
      ? new NodeRefusal(failure)
      : new ScriptFailure(failure)
  }

  /**
   * Puts a script on top of the stack, ready to be called.
   * @returns the syntax error; undefined if it compiled.
   */
  compile({ source, sha1 }: Pick<Script, 'source' | 'sha1'>): ReplyError | undefined {
    const { lua, compiled } = this
    lua.top = BASE
    lua.begin()
    const known = compiled.get(sha1)
    if (known !== undefined) lua.pushRef(known.reference)
    else {
      const { length } = readShebang(source)
      this.isRunning = true
      const error = lua.load(source.subarray(length), '@user_script')
      this.isRunning = false
      if (error !== undefined) {
        return new ScriptFailure(`ERR Error compiling script (new function): ${error}`)
      }
      lua.copy(-1)
      compiled.set(sha1, { reference: lua.ref(), bytes: source.length })
    }
    // An earlier run of the script may have replaced its globals.
    lua.copy(GLOBALS_PROXY)
    lua.setEnvironment()
    return undefined
  }

  private setGlobal(name: string, texts: readonly Buffer[]): void {
    const { lua } = this
    lua.pushText(name)
    pushReply(lua, texts)
    lua.setPair(GLOBALS)
  }

  /** Puts a table with all functions that the server implements on top of the stack. */
  private pushLibraries(): void {
    const { lua } = this
    lua.copyGlobal('string', 'format')
    const format = lua.ref()
    const libraries: Readonly<Record<string, Library>> = {
      bit: BIT_LIBRARY,
      cmsgpack: cmsgpackLibrary(),
      redis: redisLibrary(this.host),
      string: {
        ...searchLibrary(lua),
        ...WIDE_STRING_LIBRARY,
        format: formatFunction(() => lua.pushRef(format)),
      },
      struct: structLibrary(),
      base: WIDE_LIBRARY,
      math: randomLibrary(this.random),
    }
    lua.pushTable()
    for (const [name, library] of Object.entries(libraries)) {
      lua.pushTable()
      lua.setFunctions(library)
      lua.setField(name)
    }
    this.cjson.push(lua, 0)
    lua.setField('cjson')
  }
}
