import { LuaHeap, LuaType, VALUE_BYTES } from './lua-heap'
import {
  addFunction,
  apiOf,
  type Exports,
  instantiate,
  type LuaApi,
  type WasmModule,
} from './wasm-host'

const REGISTRY = -10_000
const GLOBALS = -10_002
/**
 * The pseudo-index of upvalue 2, in Lua's C API. Each JavaScript function that Lua can call (a
 * *host function*) has two fixed upvalues: its index in `LuaMachine.functions`, and the `tag` given
 * to `pushFunction`. The function's own upvalues follow these two.
 */
const SECOND_UPVALUE = GLOBALS - 2
const COUNT_HOOK = 8
const GC_COUNT_KIB = 3
const ALL_RESULTS = -1
/** The first byte of Lua bytecode. */
const BYTECODE_SIGNATURE = 27
const REASON_CHARS_MAX = 1_000
/** Lua calls our hook after this many instructions. The hook checks the `LuaLimits`. */
const HOOK_EVERY = 1_000
/** Strings up to this size are passed to Lua through a scratch buffer that is allocated once. */
const SCRATCH_BYTES = 16 * 1024
/** Up to this length, a loop copies a string faster than `Buffer.set` does. */
const SHORT_CHARS = 32
/** Offsets in `lua_State` of the stack's top and of the running function's stack base. */
const TOP_AT = 8
const BASE_AT = 12
/** Offsets of `lua_State.ci`, of `CallInfo.func`, and of the first upvalue in a `CClosure`. */
const CALL_AT = 20
const FUNCTION_AT = 4
const UPVALUES_AT = 24

export interface LuaLimits {
  readonly memoryBytesMax: number
  /** Counts instructions of the Lua interpreter, not of the processor. */
  readonly instructionsMax: number
  /** Time is limited too, because one instruction, such as a concatenation, may take long. */
  readonly msMax: number
}

/** Ends a script that has exceeded a limit. The script cannot catch it. */
export class ScriptStopped extends Error {}

/** If a host function throws this, Lua raises its text, prefixed with the calling line. */
export class LuaError extends Error {}

/** If a host function throws this, Lua raises the table `{ err = text }`, as in Redis. */
export class LuaErrorReply extends Error {}

/**
 * A JavaScript function that Lua can call. Its arguments are on the Lua stack.
 *
 * @param tag The number that was given to `pushFunction`.
 * @returns how many results the function has pushed.
 * @throws errors that Lua then raises.
 */
export type HostFunction = (lua: LuaMachine, tag: number) => number

export type Library = Readonly<Record<string, HostFunction>>

/** A Lua interpreter with one state. All values are passed through the state's stack. */
export class LuaMachine {
  readonly api: LuaApi
  readonly heap: LuaHeap
  /** The address of the running coroutine's `lua_State`. */
  state: number
  private instructions = 0
  private beganMs = 0
  private readonly functions: HostFunction[] = []
  private readonly numbers = new Map<HostFunction, number>()
  private readonly exports: Exports
  /** The C function pointer to `serve`, through which Lua calls every host function. */
  private readonly serveAt: number
  private readonly scratch: number
  private readonly initialBytes: number
  /** An error that a host function threw and that scripts must not see. It ends the script. */
  private fault: unknown

  constructor(
    module: WasmModule,
    private readonly limits: LuaLimits,
    private readonly monotonicMs: () => number,
  ) {
    this.exports = instantiate(module, limits.memoryBytesMax)
    this.initialBytes = this.exports.memory.buffer.byteLength
    this.api = apiOf(this.exports)
    this.heap = new LuaHeap(this.exports.memory)
    this.scratch = this.api.malloc(SCRATCH_BYTES)
    this.serveAt = addFunction(this.exports, 1, true, (state) => this.serve(state!))
    const hookAt = addFunction(this.exports, 2, false, () => {
      this.spend(HOOK_EVERY)
      return 0
    })
    this.state = this.api.luaL_newstate()
    this.api.luaL_openlibs(this.state)
    this.api.lua_sethook(this.state, hookAt, COUNT_HOOK, HOOK_EVERY)
  }

  /** The interpreter starts with 16 MiB of addresses, which take memory only once Lua uses them. */
  get memoryBytes(): number {
    const { byteLength } = this.exports.memory.buffer
    if (byteLength > this.initialBytes) return byteLength
    return this.api.lua_gc(this.state, GC_COUNT_KIB, 0) * 1024
  }

  /** Resets the counters of time and instructions. */
  begin(): void {
    this.instructions = 0
    this.beganMs = this.monotonicMs()
  }

  /**
   * Charges a host function's work to the script.
   * @throws ScriptStopped if the script has exceeded a limit.
   */
  spend(instructions: number): void {
    this.instructions += instructions
    const { instructionsMax, msMax } = this.limits
    const isLate = this.monotonicMs() - this.beganMs > msMax
    if (isLate || this.instructions > instructionsMax) throw new ScriptStopped()
  }

  get top(): number {
    const { heap, state } = this
    return (heap.word(state + TOP_AT) - heap.word(state + BASE_AT)) / VALUE_BYTES
  }

  set top(count: number) {
    this.api.lua_settop(this.state, count)
  }

  /** Returns the address of a value on the stack. */
  at(index: number): number {
    const { heap, state } = this
    return index > 0
      ? heap.word(state + BASE_AT) + (index - 1) * VALUE_BYTES
      : heap.word(state + TOP_AT) + index * VALUE_BYTES
  }

  typeOf(index: number): number {
    return index > this.top ? LuaType.none : this.heap.type(this.at(index))
  }

  /** Returns a stack value as a number. Strings are converted, and anything else yields 0. */
  number(index: number): number {
    const at = this.at(index)
    if (this.heap.type(at) === LuaType.number) return this.heap.number(at)
    return this.api.lua_tonumber(this.state, index)
  }

  /** Returns a copy of a string's bytes. Numbers are converted to strings. */
  bytes(index: number): Buffer {
    const at = this.at(index)
    const type = this.heap.type(at)
    if (type === LuaType.string) return this.heap.string(at)
    if (type !== LuaType.number) return Buffer.alloc(0)
    this.toText(index)
    return this.heap.string(this.at(index))
  }

  /** Whether the value is a number, or a string that can be converted to a number. */
  isNumber(index: number): boolean {
    return this.api.lua_isnumber(this.state, index) !== 0
  }

  /** Returns an argument as a number. Raises a Lua error if it cannot be converted. */
  argNumber(index: number): number {
    if (index <= this.top) {
      const at = this.at(index)
      if (this.heap.type(at) === LuaType.number) return this.heap.number(at)
    }
    return this.api.luaL_checknumber(this.state, index)
  }

  /**
   * Returns an argument as an integer, truncated as in C.
   * @param missing The default if there is no argument.
   */
  argInteger(index: number, missing?: number): number {
    if (missing !== undefined && this.typeOf(index) <= LuaType.nil) return missing
    const number = Math.trunc(this.argNumber(index))
    return Number.isNaN(number) || Math.abs(number) >= 2 ** 63 ? -(2 ** 63) : number
  }

  /** Ensures that an argument is a string. Converts a number; other types raise a Lua error. */
  checkText(index: number): void {
    if (this.typeOf(index) !== LuaType.string) {
      this.api.luaL_checklstring(this.state, index, 0)
    }
  }

  /** Raises Lua's error for wrong arguments. */
  argError(index: number, reason: string): never {
    // Lua copies the reason into its own message before the buffer is used again.
    const text = Buffer.from(`${reason.slice(0, REASON_CHARS_MAX)}\0`, 'latin1')
    this.heap.bytes.set(text, this.scratch)
    this.api.luaL_argerror(this.state, index, this.scratch)
    throw new Error('Lua has not raised an error')
  }

  /** Pushes a new string, made of `length` bytes at the address `start` in Lua's memory. */
  pushSlice(start: number, length: number): void {
    this.api.lua_pushlstring(this.state, start, length)
  }

  /** Puts a copy of a value on top of the stack. */
  copy(index: number): void {
    this.api.lua_pushvalue(this.state, index)
  }

  pushNil(): void {
    this.api.lua_pushnil(this.state)
  }

  pushNumber(number: number): void {
    this.api.lua_pushnumber(this.state, number)
  }

  pushBoolean(value: boolean): void {
    this.api.lua_pushboolean(this.state, Number(value))
  }

  /** Pushes JSON's null: a light userdata, which is neither false nor a string. */
  pushJsonNull(): void {
    this.api.lua_pushlightuserdata(this.state, 0)
  }

  pushBytes(bytes: Uint8Array): void {
    const { length } = bytes
    if (length > SCRATCH_BYTES) {
      const at = this.write(bytes)
      this.api.lua_pushlstring(this.state, at, length)
      this.api.free(at)
      return
    }
    const { scratch } = this
    const memory = this.heap.bytes
    if (length > SHORT_CHARS) memory.set(bytes, scratch)
    else for (let i = 0; i < length; i += 1) memory[scratch + i] = bytes[i]!
    this.api.lua_pushlstring(this.state, scratch, length)
  }

  pushText(text: string): void {
    const { length } = text
    const memory = this.heap.bytes
    let at = 0
    for (; at < length && at < SHORT_CHARS; at += 1) {
      const code = text.charCodeAt(at)
      if (code > 127) break
      memory[this.scratch + at] = code
    }
    if (at === length) this.api.lua_pushlstring(this.state, this.scratch, length)
    else this.pushBytes(Buffer.from(text))
  }

  /** @param items The array size to preallocate. */
  pushTable(items = 0): void {
    this.api.lua_createtable(this.state, items, 0)
  }

  /** @param tag A number that is passed to `run` on each call. */
  pushFunction(run: HostFunction, tag = 0): void {
    this.pushClosure(run, 0, tag)
  }

  /** Creates a closure. The `count` values on top of the stack become its upvalues. */
  pushClosure(run: HostFunction, count: number, tag = 0): void {
    const number = this.numbers.get(run) ?? this.functions.push(run) - 1
    this.numbers.set(run, number)
    this.pushNumber(number)
    this.pushNumber(tag)
    for (let i = 0; i < count; i += 1) this.copy(-2 - count)
    this.api.lua_pushcclosure(this.state, this.serveAt, 2 + count)
  }

  /** Puts an upvalue of the running function on top of the stack. `index` counts from 1. */
  pushUpvalue(index: number): void {
    this.copy(SECOND_UPVALUE - index)
  }

  /** Removes the value on top of the stack and stores it as an upvalue of the running function. */
  setUpvalue(index: number): void {
    this.api.lua_replace(this.state, SECOND_UPVALUE - index)
  }

  /** Adds functions to the table on top of the stack. */
  setFunctions(library: Library, tag = 0): void {
    for (const [name, run] of Object.entries(library)) {
      this.pushFunction(run, tag)
      this.setField(name)
    }
  }

  /** Pops a value, and stores it under the integer key `index` in the table below it. */
  setIndex(index: number): void {
    this.api.lua_rawseti(this.state, -2, index)
  }

  /** Removes the key and the value on top of the stack and stores them in the table at `index`. */
  setPair(index = -3): void {
    this.api.lua_rawset(this.state, index)
  }

  setField(name: string): void {
    this.pushText(name)
    this.api.lua_insert(this.state, -2)
    this.setPair()
  }

  /**
   * Ensures that the stack has space for `count` more values.
   * @throws LuaError
   */
  reserve(count: number, problem = 'stack overflow'): void {
    if (this.api.lua_checkstack(this.state, count) === 0) throw new LuaError(problem)
  }

  /** Puts a field of a global library on top of the stack. */
  copyGlobal(library: string, name: string): void {
    this.pushText(library)
    this.api.lua_rawget(this.state, GLOBALS)
    this.pushText(name)
    this.api.lua_rawget(this.state, -2)
    this.insert(-2)
    this.top -= 1
  }

  /** Calls a function. Push it first, and then its `count` arguments. Catches no Lua error. */
  call(count: number, results: number): void {
    this.api.lua_call(this.state, count, results)
  }

  /** Replaces the key on top of the stack by its value in the table at `index`. Uses metatables. */
  lookUp(index: number): void {
    this.api.lua_gettable(this.state, index)
  }

  /** Converts a number on the stack to a string, in place. */
  toText(index: number): void {
    if (this.typeOf(index) === LuaType.number) this.api.lua_tolstring(this.state, index, 0)
  }

  typeName(index: number): string {
    const at = this.api.lua_typename(this.state, this.typeOf(index))
    const { bytes } = this.heap
    return bytes.toString('latin1', at, bytes.indexOf(0, at))
  }

  /** Moves the value on top of the stack to `index`. The values from there on move up by one. */
  insert(index: number): void {
    this.api.lua_insert(this.state, index)
  }

  /** Pops a table, and makes it the environment of functions that are created later. */
  setGlobals(): void {
    this.api.lua_replace(this.state, GLOBALS)
  }

  /** Removes the table on top of the stack. It becomes the environment of the function below it. */
  setEnvironment(): void {
    this.api.lua_setfenv(this.state, -2)
  }

  /**
   * Removes the value on top of the stack and stores it in the registry.
   * @returns the reference with which `pushRef` finds it.
   */
  ref(): number {
    return this.api.luaL_ref(this.state, REGISTRY)
  }

  pushRef(reference: number): void {
    this.api.lua_rawgeti(this.state, REGISTRY, reference)
  }

  unref(reference: number): void {
    this.api.luaL_unref(this.state, REGISTRY, reference)
  }

  /** Compiles source code and pushes the function. Returns the error message if that fails. */
  load(text: Uint8Array, name: string): string | undefined {
    // Bytecode could read and write memory outside the script. So prepend a space, which makes Lua
    // parse the bytecode as source and fail.
    const source = text[0] === BYTECODE_SIGNATURE ? Buffer.concat([Buffer.from(' '), text]) : text
    const [at, nameAt] = [this.write(source), this.write(Buffer.from(`${name}\0`))]
    const status = this.api.luaL_loadbuffer(this.state, at, source.length, nameAt)
    this.api.free(at)
    this.api.free(nameAt)
    return status === 0 ? undefined : this.bytes(-1).toString()
  }

  /**
   * Like `call`, but catches Lua errors.
   * @returns whether the call succeeded. If not, the error is on top of the stack.
   */
  run(count: number, results = ALL_RESULTS, handler = 0): boolean {
    return this.api.lua_pcall(this.state, count, results, handler) === 0
  }

  /** Rethrows and clears `fault`, if a host function has set it. */
  throwFault(): void {
    const { fault } = this
    this.fault = undefined
    if (fault !== undefined) throw fault
  }

  private serve(state: number): number {
    const outer = this.state
    this.state = state
    try {
      // After a fault all host functions fail, so a script that caught the error cannot continue.
      if (this.fault === undefined) {
        const { heap } = this
        const running = heap.word(heap.word(heap.word(state + CALL_AT) + FUNCTION_AT))
        const run = this.functions[heap.number(running + UPVALUES_AT)]!
        return run(this, heap.number(running + UPVALUES_AT + VALUE_BYTES))
      }
      this.pushNil()
    } catch (error) {
      this.pushError(error)
    } finally {
      this.state = outer
    }
    // `lua_error` throws to unwind to the enclosing `pcall`. Our `try` must not catch that.
    return this.api.lua_error(state)
  }

  private pushError(error: unknown): void {
    if (error instanceof LuaErrorReply) {
      this.pushTable()
      this.pushText(error.message)
      this.setField('err')
    } else if (error instanceof LuaError) {
      this.api.luaL_where(this.state, 1)
      this.pushText(error.message)
      this.api.lua_concat(this.state, 2)
    } else if (error instanceof ScriptStopped || !isHostError(error)) throw error
    else {
      this.fault = error
      this.pushNil()
    }
  }

  private write(bytes: Uint8Array): number {
    const at = this.api.malloc(Math.max(1, bytes.length))
    if (at === 0) throw new LuaError('not enough memory')
    this.heap.bytes.set(bytes, at)
    return at
  }
}

/** Whether a host function threw the error. Other errors leave the interpreter unusable. */
function isHostError(error: unknown): boolean {
  return error instanceof Error && !(error instanceof RangeError) && error.name !== 'RuntimeError'
}
